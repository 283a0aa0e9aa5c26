"""Completes the work that a returned value has yet to do: iterators, coroutines and futures, at any depth."""

from collections import deque
from collections.abc import AsyncIterable, Awaitable, Iterable, Iterator
from typing import Any
lazy import asyncio

from ._errors import Warn
from ._plain import are_scalars


class EventLoop:
    """The one event loop of a process. It is made on demand, because importing `asyncio` is slow."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None

    def open(self) -> asyncio.AbstractEventLoop:
        if self._loop is None or self._loop.is_closed():
            self._loop = asyncio.new_event_loop()
            asyncio.set_event_loop(self._loop)
        return self._loop

    def wait(self, awaitable: Awaitable[Any]) -> Any:
        return self.open().run_until_complete(awaitable)

    def close(self) -> None:
        """Ends the loop as `asyncio.run` does."""
        if self._loop is None or self._loop.is_closed():
            return

        tasks = asyncio.all_tasks(self._loop)
        for task in tasks:
            task.cancel()
        if tasks:
            self.wait(asyncio.wait(tasks))
        self.wait(self._loop.shutdown_asyncgens())
        self._loop.close()


class Finisher:
    """Finishes the value of one call."""

    def __init__(self, loop: EventLoop, warn: Warn, is_discarded: bool) -> None:
        self._warn = warn
        self._loop = loop
        self._is_discarded = is_discarded
        # A discarded value may contain itself.
        self._seen: dict[int, Any] = {}
        # The number of iterators that are being consumed.
        self._iterators = 0

    def wait(self, value: Any) -> Any:
        """Waits for the value itself, and not for its elements."""
        while _is_pending(value):
            if isinstance(value, AsyncIterable):
                outcome = self._loop.wait(_collect(value))
            elif isinstance(value, Awaitable):
                outcome = self._loop.wait(value)
            else:
                outcome = value.result() if hasattr(value, "result") else value.get()
            # Awaiting a client of some libraries gives that client.
            if outcome is value:
                break
            value = outcome
        return value

    def finish(self, value: Any) -> Any:
        if self._is_discarded:
            if id(value) in self._seen or _is_handle(value):
                return None
            self._seen[id(value)] = value
        value = self.wait(value)
        if isinstance(value, (dict, frozendict)):
            return dict(zip(value, self.elements(list(value.values()))))
        if isinstance(value, (list, tuple, deque, Iterator)):
            return None if self._is_discarded and _is_handle(value) else self.elements(value)
        # Without an index, it computes its elements. They may not be all of its data, so they are not stored.
        if self._is_discarded and isinstance(value, Iterable) and not hasattr(value, "__getitem__"):
            return self.elements(self._remaining(value))
        # An iterator may fill the same array again.
        return _copy_of_array(value) if self._iterators and not self._is_discarded else value

    def _remaining(self, value: Iterable[Any]) -> Iterable[Any]:
        """A resource that the function has used up, such as an HTTP response, may refuse to start again."""
        try:
            return iter(value)
        except Exception as error:
            if not hasattr(value, "close"):
                raise
            kind = type(value).__name__
            self._warn(f"the returned {kind} cannot be iterated ({type(error).__name__}), and counts as finished")
            return ()

    def elements(self, values: Iterable[Any]) -> list[Any]:
        if isinstance(values, (list, tuple)) and are_scalars(values):
            return list(values)
        # An inner iterator may be valid only until the next element, but all futures start before any wait.
        is_iterator = isinstance(values, Iterator)
        self._iterators += is_iterator
        started = [value if _is_pending(value) else self.finish(value) for value in values]
        self._iterators -= is_iterator
        return [self.finish(value) if _is_pending(value) else value for value in started]


def _copy_of_array(value: Any) -> Any:
    """Any other value is returned as it is."""
    copy = hasattr(value, "tolist") and (getattr(value, "clone", None) or getattr(value, "__copy__", None))
    return copy() if copy else value


def _is_pending(value: Any) -> bool:
    kind = type(value)
    if kind not in _pending_types:
        is_future = hasattr(kind, "add_done_callback") and hasattr(kind, "result")
        is_pool_result = hasattr(kind, "successful") and hasattr(kind, "get")
        is_stream = issubclass(kind, AsyncIterable) and not _is_handle(value)
        _pending_types[kind] = is_future or is_pool_result or is_stream or issubclass(kind, Awaitable)
    return _pending_types[kind]


_pending_types: dict[type, bool] = {}


def _is_handle(value: Any) -> bool:
    """A file or a database cursor can be iterated, but its work is done, and reading it may be an error."""
    return hasattr(value, "read") or hasattr(value, "fetchone")


async def _collect(values: AsyncIterable[Any]) -> list[Any]:
    return [value async for value in values]
