"""Jobs, and the functions that work on them."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

from . import _program, _values
from ._errors import Error, Incomplete
from ._processes import Pool
from ._serve import Handler

Function = TypeVar("Function", bound=Callable[..., Any])


class Job:
    """A job in the cluster. `Job(name)` refers to one that exists, and `Job.create` makes one.

    `results` is a folder in which the return values of the worker function are stored. All machines must share it.
    `endpoints` replaces GOSSIP_ENDPOINTS. The other variables of `gossipctl` select the tenant and the credentials.
    """

    def __init__(self, name: str, *, results: str | os.PathLike[str] | None = None, endpoints: str | None = None):
        self.name = name
        self._results = None if results is None else os.path.abspath(results)
        self._endpoints = endpoints
        self._definition: dict[str, Any] | None = None

    @classmethod
    def create(
        cls,
        name: str,
        items: Iterable[Any],
        *,
        results: str | os.PathLike[str] | None = None,
        endpoints: str | None = None,
    ) -> Job:
        """Creates and starts a job. If it exists with the same items, it continues; other items are an error.

        Items are strings, paths, other JSON values, or a range. The function gets a path as a string.
        """
        job = cls(name, results=results, endpoints=endpoints)
        flags, stdin, count = _values.to_input(items)
        job._load(["run", "create", *flags, "--", name], stdin)
        if job._defined("items") != count:
            raise Error(f"{name} was stored with {job._defined('items')} of its {count} items; delete it")
        return job

    def worker(
        self,
        *,
        batch: int | None = None,
        processes: int = 1,
        setup: Callable[[], Any] | None = None,
        tries: int | None = None,
        max_failures: int | None = None,
        stall: float | None = None,
        lease: float | None = None,
        rate: str | None = None,
    ) -> Callable[[Function], Worker[Function]]:
        """Makes a function the job's worker. An item is done when the function returns, and fails when it raises.

        The function gets one item, or with `batch` a list of up to that many. `setup` runs once in each process, and
        its value becomes the function's first argument. The other options are those of `gossipctl work`, in seconds.
        """
        times = {"stall": stall, "lease": lease}
        options = {
            "jobs": processes,
            "batch": batch,
            "tries": tries,
            "max-failures": max_failures,
            "rate": rate,
            "results": self._results,
            **{name: f"{round(seconds * 1000)}ms" for name, seconds in times.items() if seconds is not None},
        }
        flags = [f"--{name}={value}" for name, value in options.items() if value is not None]
        return lambda function: Worker(self, function, setup, batch is not None, flags)

    def results(self) -> list[Any]:
        """The return value for each item, in input order. A skipped item has None.

        Raises `Incomplete` if any other result is missing.
        """
        return _values.of_results(self._read_results(keep_output=True), self._defined("items"))

    def failed(self) -> list[dict[str, Any]]:
        """The items that were set aside, each with its `item`, `tries` and `stderr`."""
        failed: list[dict[str, Any]] = json.loads(self._call(["run", "failed", "--", self.name]))["failed"]
        return failed

    def retry(self) -> None:
        """Makes the failed items run again in the next `Worker.run`."""
        self._call(["run", "retry", "--", self.name])

    def _call(self, arguments: list[str], stdin: bytes = b"", keep_output: bool = True) -> bytes:
        return _program.call(self._endpoints, arguments, stdin, keep_output)

    def _read_results(self, keep_output: bool) -> bytes:
        if self._results is None:
            raise Error(f"{self.name} stores no results; give the job a folder with results=")
        return self._call(["run", "results", f"--results={self._results}", "--", self.name], keep_output=keep_output)

    def _load(self, arguments: list[str], stdin: bytes = b"") -> dict[str, Any]:
        metadata = json.loads(self._call(arguments, stdin))["metadata"]
        if metadata.startswith("0x"):
            metadata = bytes.fromhex(metadata[2:]).decode(errors="replace")
        if not metadata.startswith('{"gossip_job":'):
            raise Error(f"{self.name} is not a job")
        definition: dict[str, Any] = json.loads(metadata)
        self._definition = definition
        return definition

    def _defined(self, key: str) -> Any:
        return (self._definition or self._load(["run", "get", "--", self.name]))[key]


class Worker(Generic[Function]):
    """A function that `Job.worker` has decorated."""

    def __init__(self, job: Job, function: Function, setup: Callable[[], Any] | None, is_batch: bool, flags: list[str]):
        self.job = job
        self.function = function
        """The undecorated function, for example for tests."""
        self._setup = setup
        self._is_batch = is_batch
        self._flags = flags

    def run(self) -> None:
        """Works until the job has ended, together with any other machines.

        Raises `Incomplete` unless every item is done or skipped, and has its result if the job stores results.
        """
        job = self.job
        stores_results = job._results is not None
        handler = Handler(self.function, self._setup, job._defined("kind"), self._is_batch, stores_results)
        code = Pool(handler).run([*_program.command(job._endpoints), "work", job.name, "--persistent", *self._flags])
        if code != 0:
            raise self._failure(code)
        if stores_results:
            job._read_results(keep_output=False)

    def _failure(self, code: int) -> Error:
        job = self.job
        error = _program.failure(code, f"{job.name} is not done: gossipctl exited with {code}; see its message above")
        failed = job.failed() if isinstance(error, Incomplete) else []
        if not failed:
            return error
        count = sum(entry["items"] for entry in failed)
        cause = (failed[0]["stderr"] or [failed[0]["cause"] or failed[0]["reason"]])[-1]
        first = f"{failed[0]['item']!r}: {cause}"
        return Incomplete(f"{job.name}: {count} failed, first {first}. See Job.failed() and Job.retry()")
