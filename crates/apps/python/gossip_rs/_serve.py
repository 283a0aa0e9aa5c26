"""Inside a worker process: answers the requests of `gossipctl work --persistent`."""

import binascii
import json
import os
import sys
from collections.abc import Callable, Coroutine, Iterable
from typing import Any, NamedTuple

from . import _files, _items, _objects, _records, _reports
from ._errors import Error, NoRetry, Warn, once
from ._lazy import EventLoop, Finisher
from ._plain import labels, listed
from ._seeds import Seeds


class Task(NamedTuple):
    """The lease under which the worker function is running."""

    fence: int | None
    """Higher for every later holder of the same item."""
    shard: str


_task: Task | None = None


def current_task() -> Task:
    """Returns the task of the running worker function."""
    if _task is None:
        raise Error("no worker function is running")
    return _task


class Handler(NamedTuple):
    function: Callable[..., Any]
    setup: Callable[[], Any] | None
    kind: str
    is_batch: bool
    stores_results: bool
    reseed: bool | None


class WrongShape(TypeError):
    """The results of a batch cannot be matched with its items."""


class Server:
    """`check` runs after `setup` and after each call, and learns whether that has failed."""

    def __init__(
        self,
        handler: Handler,
        reporter: _reports.Reporter,
        writers: _files.Writers,
        generators: list[Any],
        check: Callable[[bool], None] = lambda _: None,
    ) -> None:
        self._handler = handler
        self._reporter = reporter
        self._writers = writers
        self._check = check
        self._loop = EventLoop()
        self._at_risk: dict[str, bytes] = {}
        self._warn = once(lambda text: reporter.send(_reports.WARNING, text))
        self._seeds = Seeds(generators, handler.reseed, self._warn)

    def serve(self, requests: int, answers: int) -> None:
        """Returns at the end of the requests."""
        self._reporter.send(_reports.STARTED)
        state = self._set_up()
        next_seed_check = 1
        with open(requests, "rb", closefd=False) as lines, open(answers, "wb", closefd=False) as out:
            for calls, line in enumerate(lines, 1):
                answer = self._answer(state, json.loads(line))
                # Reading the generators can take longer than a call, so the interval doubles.
                if calls == next_seed_check:
                    self._seeds.warn_if_used()
                    next_seed_check *= 2
                # What the function has written must not be lost once its items count as done.
                self._writers.update()
                self._writers.flush()
                self._report_files(self._writers.at_risk())
                out.write(answer)
                out.flush()
        self._seeds.warn_if_used()
        self._loop.close()
        self._report_files({})

    def _report_files(self, at_risk: dict[str, bytes]) -> None:
        for path in self._at_risk.keys() - at_risk.keys():
            self._reporter.send(_reports.CLOSED, f"{os.getpid()} {path}")
        for path in at_risk.keys() - self._at_risk.keys():
            self._reporter.send(at_risk[path], f"{os.getpid()} {path}")
        self._at_risk = at_risk

    def _set_up(self) -> tuple[Any, ...]:
        """Returns the function's first argument, if it has one."""
        # What `setup` creates may bind itself to the current loop.
        if "asyncio" in sys.modules:
            self._loop.open()
        if self._handler.setup is None:
            return ()
        try:
            state = self._handler.setup()
            if isinstance(state, Coroutine):
                state = self._loop.wait(state)
        except Exception:  # noqa: BLE001
            self._check(True)
            self._reporter.stop(f"setup has failed:\n{_reports.describe_exception()}")
        self._check(False)
        self._writers.add(_objects.nearby([state]))
        return (state,)

    def _answer(self, state: tuple[Any, ...], request: dict[str, Any]) -> bytes:
        global _task
        _task = Task(request["fence"], request["shard"])
        output = None
        answer = {"id": request["id"], "ok": True}
        try:
            output = self._call(state, request)
        except Exception as error:  # noqa: BLE001
            # A failed batch would be halved, and a smaller one might fit by accident.
            if isinstance(error, WrongShape) and len(request["items"]) > 1:
                first = request["items"][0]
                self._reporter.stop(f"the work has stopped at item {first!r:.200}: {error}", _reports.REFUSED)
            answer.update(ok=False, error=_reports.describe_failure(), retry=not isinstance(error, NoRetry))
        _task = None
        self._check(not answer["ok"])
        if isinstance(output, bytes):
            # Base64 needs no escapes, and `json` would take long to find that out.
            return b'{"id":%d,"ok":true,"base64":"%s"}\n' % (request["id"], binascii.b2a_base64(output, newline=False))
        return json.dumps({**answer, "output": output}).encode() + b"\n"

    def _call(self, state: tuple[Any, ...], request: dict[str, Any]) -> str | bytes | None:
        """Runs the function, and returns the output to store."""
        handler = self._handler
        items = _items.of_request(request, handler.kind)
        finisher = Finisher(self._loop, self._warn, is_discarded=not handler.stores_results)
        returned = finisher.wait(handler.function(*state, list(items) if handler.is_batch else items[0]))
        if not handler.stores_results:
            finisher.finish(returned)
            return None
        array = _records.as_numeric(returned) if handler.is_batch else None
        if array is not None and array.ndim > 1 and len(array) == len(items):
            return _records.encode_rows(array)
        results = finisher.elements(_one_per_item(returned, items, self._warn) if handler.is_batch else [returned])
        if len(results) != len(items):
            kind = type(returned).__name__
            raise WrongShape(f"the function returned a {kind} with {len(results)} results for {len(items)} items")
        return _records.encode(results, self._warn)


def _one_per_item(returned: Any, items: list[Any], warn: Warn) -> Any:
    if type(returned) is list:
        return returned
    kind = type(returned).__name__
    if not _items.is_sequence(returned):
        raise WrongShape(f"the function must return a list with a result per item, not {kind}")
    keys = list(returned.keys()) if hasattr(returned, "keys") else items
    if keys != items and len(keys) == len(items):
        remedy = "If its order is right, use tolist()"
        if _is_reordered(keys, items) or _is_reordered(keys, range(len(items))):
            raise WrongShape(f"the labels of the returned {kind} are not in the order of the items. {remedy}")
        if labels(returned) is not None:
            warn(f"the labels of the returned {kind} are not the items, so it is read by position. {remedy}")
    if hasattr(returned, "tolist") and labels(returned) is None:
        return listed(returned)
    return returned


def _is_reordered(keys: Iterable[Any], expected: Iterable[Any]) -> bool:
    """Compares texts, because the function may have turned its items into paths or numbers."""
    key_texts = list(map(str, keys))
    expected_texts = list(map(str, expected))
    return key_texts != expected_texts and sorted(key_texts) == sorted(expected_texts)
