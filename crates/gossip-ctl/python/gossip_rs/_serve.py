"""Inside a worker process: answers the requests of `gossipctl work --persistent`."""

from __future__ import annotations

import contextlib
import io
import json
import sys
from collections.abc import Callable, Iterable, Mapping
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, BinaryIO, NamedTuple

from . import _values
from ._errors import Error, NoRetry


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

    def files(self, state: tuple[Any, ...] = ()) -> list[io.IOBase]:
        """The files that the function probably writes to: global variables, and the value from `setup`."""
        values = [*getattr(self.function, "__globals__", {}).values(), *state]
        return [value for value in values if issubclass(type(value), io.IOBase)]

    def call(self, state: tuple[Any, ...], request: dict[str, Any]) -> str | None:
        """Runs the function, and returns the output to store."""
        items = _values.of_request(request, self.kind)
        count = len(items)
        returned = self.function(*state, items if self.is_batch else items[0])
        # These have not done their work yet.
        if isinstance(returned, CoroutineType):
            import asyncio

            returned = asyncio.run(returned)
        if isinstance(returned, AsyncGeneratorType):
            raise TypeError("a worker function cannot be an asynchronous generator")
        if isinstance(returned, (GeneratorType, map, filter)):
            returned = list(returned)
        if not self.stores_results:
            return None
        if not self.is_batch:
            return _values.to_lines([returned])
        if isinstance(returned, (str, bytes, set, Mapping)) or not hasattr(returned, "__len__"):
            raise TypeError(f"the function must return a list with a result per item, not {type(returned).__name__}")
        results = list(returned.tolist() if hasattr(returned, "tolist") else returned)
        if len(results) != count:
            raise ValueError(f"the function returned {len(results)} results for {count} items")
        return _values.to_lines(results)


def describe_exception() -> str:
    """The traceback of the exception that is being handled, as valid Unicode."""
    import traceback

    return traceback.format_exc().encode(errors="backslashreplace").decode()


def serve(handler: Handler, state: tuple[Any, ...], requests: BinaryIO, answers: BinaryIO) -> None:
    """Returns at the end of the requests. `state` has the value from `setup`, if there is one."""
    global _task
    files = handler.files(state)
    for line in requests:
        request = json.loads(line)
        _task = Task(request["fence"], request["shard"])
        try:
            answer = {"id": request["id"], "ok": True, "output": handler.call(state, request)}
        except Exception as error:  # noqa: BLE001
            retry = not isinstance(error, NoRetry)
            answer = {"id": request["id"], "ok": False, "error": describe_exception(), "retry": retry}
        _task = None
        # What the function has written must not be lost once its items count as done.
        flush(files)
        answers.write(json.dumps(answer).encode() + b"\n")
        answers.flush()


def flush(files: Iterable[io.IOBase] = ()) -> None:
    """Flushes these files, stdout and stderr."""
    for file in (*files, sys.stdout, sys.stderr):
        # The file may be closed, or replaced by None.
        with contextlib.suppress(ValueError, AttributeError):
            file.flush()
