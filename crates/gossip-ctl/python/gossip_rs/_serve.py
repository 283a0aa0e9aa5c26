"""Inside a worker process: answers the requests of `gossipctl work --persistent`."""

from __future__ import annotations

import contextlib
import gc
import io
import json
import sys
import zlib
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

_FILE_TYPES = frozenset([io.BufferedWriter, io.BufferedRandom, io.TextIOWrapper, io.BufferedIOBase])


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

    def describe(self) -> str:
        """The function's name and a checksum of its source, so that `gossipctl` warns when it changes."""
        import inspect

        try:
            source = inspect.getsource(self.function)
        except (OSError, TypeError):
            source = ""
        name = getattr(self.function, "__name__", type(self.function).__name__)
        return f"{name}-{zlib.crc32(source.encode(errors='replace')):08x}"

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
        if isinstance(returned, (GeneratorType, map, filter, zip, enumerate)):
            returned = list(returned)
        if "concurrent.futures" in sys.modules:
            returned = _await_futures(returned)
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


def _await_futures(returned: Any) -> Any:
    from concurrent.futures import Future

    def result(value: Any) -> Any:
        return value.result() if isinstance(value, Future) else value

    return [result(value) for value in returned] if type(returned) in (list, tuple) else result(returned)


def open_writers() -> list[io.IOBase]:
    """Every open file that may hold unwritten data. A worker process ends without closing them."""

    def is_writer(file: io.IOBase) -> bool:
        try:
            return not file.closed and file.writable()
        except (ValueError, AttributeError):
            return False

    # An `isinstance` check would call the hooks of proxy objects.
    files = [value for value in gc.get_objects() if _FILE_TYPES.intersection(type(value).__mro__)]
    return [file for file in files if is_writer(file)]


def refuse_compressed_writers() -> None:
    """A compressor's state does not survive a fork, so such a file would be damaged."""
    for file in open_writers():
        if type(file).__module__.split(".")[0] in ("gzip", "bz2", "lzma", "compression"):
            raise Error("a compressed file is open for writing. Close it before run(), or open one in `setup`")


def describe_exception() -> str:
    """The traceback of the exception that is being handled, as valid Unicode."""
    import traceback

    return traceback.format_exc().encode(errors="backslashreplace").decode()


def serve(handler: Handler, state: tuple[Any, ...], requests: BinaryIO, answers: BinaryIO) -> None:
    """Returns at the end of the requests. `state` has the value from `setup`, if there is one."""
    global _task
    files = open_writers()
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
