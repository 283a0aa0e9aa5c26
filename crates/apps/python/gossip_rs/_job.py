"""Jobs, and the functions that work on them."""

import contextlib
import json
import math
import numbers
import os
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Any, Literal

from . import _identity, _items, _plain, _program, _records
from ._errors import Error, Incomplete, print_warning
from ._processes import Pool
from ._serve import Handler


class Job:
    """A job in the cluster. `Job(name)` refers to one that exists, and `Job.create` makes one.

    `results` is a folder in which the return values of the worker function are stored. All machines must share it.
    `endpoints` replaces GOSSIP_ENDPOINTS. The other variables of `gossipctl` select the tenant and the credentials.
    The object stays in the first cluster that answers it.
    """

    def __init__(self, name: str, *, results: str | os.PathLike[str] | None = None, endpoints: str | None = None):
        self.name = name
        self._results = None if results is None else os.path.abspath(results)
        self._endpoints = endpoints
        self._definition: dict[str, Any] | None = None
        self._cluster: str | None = None

    @classmethod
    def create(
        cls,
        name: str,
        items: Iterable[Any],
        *,
        results: str | os.PathLike[str] | None = None,
        endpoints: str | None = None,
        retain: float | None = None,
    ) -> Job:
        """Creates and starts a job. If it exists with the same items, it continues; other items are an error.

        Items are strings, paths, other JSON values, or a range. The function gets a path as a string.
        With `retain`, the cluster deletes the job that many seconds after it has ended.
        """
        job = cls(name, results=results, endpoints=endpoints)
        flags, stdin, count = _items.to_input(items)
        job._load(["run", "create", *flags, *_retention_flags(retain), "--", name], stdin)
        if job._defined("items") != count:
            raise Error(f"{name} was stored with {job._defined('items')} of its {count} items; delete it")
        return job

    def worker[Function: Callable[..., Any]](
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
        start: Literal["fork", "spawn"] = "fork",
        reseed: bool | None = None,
        version: str | int | None = None,
    ) -> Callable[[Function], Worker[Function]]:
        """Makes a function the job's worker. An item is done when the function returns, and fails when it raises.

        The function gets one item, or with `batch` a list of up to that many. `setup` runs once in each process, and
        its value becomes the function's first argument. With `start="spawn"`, each process is a fresh interpreter
        instead of a fork. `reseed` says whether random generators get a new seed in each process; if it is unset, they
        do, with a warning. `version` replaces the checksum that tells a changed function from an unchanged one. The
        other options are those of `gossipctl work`, in seconds.
        """
        if start not in ("fork", "spawn"):
            raise ValueError(f'start must be "fork" or "spawn", not {start!r}')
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
        return lambda function: Worker(
            self, function, setup, batch is not None, flags, processes, start, reseed, version
        )

    def results(self, *, partial: bool = False, string_keys: bool = False, offline: bool = False) -> list[Any]:
        """The return value for each item, in input order. An array becomes a list, and a skipped item has None.

        Raises `Incomplete` if any other result is missing. With `partial`, such an item has None too. With
        `string_keys`, the keys of dictionaries become strings, as in JSON. With `offline`, only the folder is read, so
        results that a reset has discarded may be returned.
        """
        convert_keys: _records.ConvertKeys = _plain.with_string_keys if string_keys else dict
        with self._open_results(partial, offline) as (total, stream):
            values: list[Any] = [None] * total
            for position, batch in _batches(stream, arrays=False, convert_keys=convert_keys):
                values[position : position + len(batch)] = batch
        return values

    def iter_results(self, *, partial: bool = False, offline: bool = False) -> Iterator[tuple[int, Any]]:
        """Yields the position and the value of each stored result, in input order. An array is a NumPy array.

        After the last one, raises `Incomplete` as `results` does, unless `partial` is set.
        """
        with self._open_results(partial, offline) as (_, stream):
            for position, batch in _batches(stream, arrays=True):
                yield from enumerate(batch, position)

    def failed(self) -> list[dict[str, Any]]:
        """The items that were set aside, each with its `item`, `tries` and `stderr`."""
        failed: list[dict[str, Any]] = self._call(["run", "failed", "--", self.name])["failed"]
        return failed

    def retry(self) -> None:
        """Makes the failed items run again in the next `Worker.run`."""
        self._call(["run", "retry", "--", self.name])

    def reset(self, *, keep_results: bool = False) -> None:
        """Makes all items run again, or with `keep_results` those without a stored result. Stop all workers first."""
        flags = [f"--keep-results={self._results_folder()}"] if keep_results else []
        self._call(["run", "reset", *flags, "--", self.name])

    def delete(self) -> None:
        """Cancels the job if it has not ended, and removes it from the cluster. Its stored results stay readable."""
        self._load(["run", "get", "--", self.name])
        # This is refused if the job has ended. If it fails for another reason, so does the deletion.
        with contextlib.suppress(Error):
            self._call(["run", "cancel", "--", self.name])
        self._call(["run", "delete", "--", self.name])
        self._definition = None

    def _call(self, arguments: list[str], stdin: bytes = b"") -> dict[str, Any]:
        output = _program.call(self._endpoints, [*self._cluster_flags(), *arguments], stdin)
        response: dict[str, Any] = json.loads(output)
        self._cluster = response.get("cluster_identity") or self._cluster
        return response

    def _cluster_flags(self) -> list[str]:
        """Each `gossipctl` process is a new client, so it must be told the cluster."""
        return [] if self._cluster is None else [f"--cluster-identity={self._cluster}"]

    def _results_folder(self) -> str:
        if self._results is None:
            raise Error(f"{self.name} stores no results; give the job a folder with results=")
        return self._results

    @contextlib.contextmanager
    def _open_results(self, partial: bool, offline: bool = False) -> Iterator[tuple[int, IO[bytes]]]:
        """Gives the number of items and the stream of their results."""
        flags = ["--offline"] if offline else []
        arguments = ["run", "results", "--raw", *flags, f"--results={self._results_folder()}", "--", self.name]
        try:
            with _program.stream(self._endpoints, [*self._cluster_flags(), *arguments]) as stream:
                yield int(stream.readline() or 0), stream
        except Incomplete:
            if not partial:
                raise

    def _load(self, arguments: list[str], stdin: bytes = b"") -> dict[str, Any]:
        response = self._call(arguments, stdin)
        for warning in response.get("warnings", []):
            print_warning(warning.replace("with --retain", "with Job.create(..., retain=SECONDS)"))

        metadata = response["metadata"]
        if metadata.startswith("0x"):
            metadata = bytes.fromhex(metadata[2:]).decode(errors="replace")
        if not metadata.startswith('{"gossip_job":'):
            raise Error(f"{self.name} is not a job")
        definition: dict[str, Any] = json.loads(metadata)
        self._definition = definition
        return definition

    def _defined(self, key: str) -> Any:
        return (self._definition or self._load(["run", "get", "--", self.name]))[key]


def _retention_flags(seconds: float | None) -> list[str]:
    if seconds is None:
        return []
    is_number = isinstance(seconds, numbers.Real) and not isinstance(seconds, bool)
    if not is_number or not 1 <= seconds < math.inf:
        raise ValueError(f"retain must be a number of seconds, at least 1, not {seconds!r}")
    return [f"--retain={round(seconds * 1000)}ms"]


def _batches(
    stream: IO[bytes], arrays: bool, convert_keys: _records.ConvertKeys = dict
) -> Iterator[tuple[int, list[Any]]]:
    """The first position and the values of each record. If the stream breaks off, `gossipctl` reports why."""
    while (line := stream.readline()).endswith(b"\n"):
        position, count, length = map(int, line.split())
        output = stream.read(length)
        if len(output) < length:
            return
        try:
            values = _records.decode(output, arrays, convert_keys)
        except ValueError:
            values = []
        if len(values) != count:
            raise Error(f"the result at position {position} is not one line of JSON per item; another program wrote it")
        yield position, values


class Worker[Function: Callable[..., Any]]:
    """A function that `Job.worker` has decorated."""

    def __init__(
        self,
        job: Job,
        function: Function,
        setup: Callable[[], Any] | None,
        is_batch: bool,
        flags: list[str],
        processes: int = 1,
        start: str = "fork",
        reseed: bool | None = None,
        version: str | int | None = None,
    ):
        self.job = job
        self.function = function
        """The undecorated function, for example for tests."""
        self._setup = setup
        self._is_batch = is_batch
        self._flags = flags
        self._processes = processes
        self._start = start
        self._reseed = reseed
        self._version = None if version is None else str(version)

    def run(self) -> None:
        """Works until the job has ended, together with any other machines.

        Raises `Incomplete` unless every item is done or skipped, and has its result if the job stores results. Raises
        `Error` if a different function or version has finished items.
        """
        job = self.job
        stores_results = job._results is not None
        handler = Handler(
            self.function, self._setup, job._defined("kind"), self._is_batch, stores_results, self._reseed
        )
        labels, note = _identity.identify(self.function, self._setup, self._version)
        labels += [other["hash"] for other in self._finishers() if _identity.is_unknown(other["command"])]
        arguments = ["work", job.name, "--persistent", *[f"--label={label}" for label in labels], *self._flags]
        arguments.append(f"--label-note={note}")
        if stores_results:
            arguments.append("--shared-results")

        pool = Pool(handler, self._processes, self._start)
        code = pool.run([*_program.command(job._endpoints), *job._cluster_flags(), *arguments])
        # The other function may have started at the same time as this one.
        if code == _program.UNFINISHED and not (pool.has_started_any and job.failed()):
            self._check_finishers(labels)
        if code != 0:
            raise self._failure(code)

    def _finishers(self) -> list[dict[str, str]]:
        """The `command` or label, the `hash` and the `label_note` of each worker that has finished items."""
        finishers: list[dict[str, str]] = self.job._call(["run", "progress", "--", self.job.name])["finished_by"]
        return finishers

    def _check_finishers(self, labels: list[str]) -> None:
        finishers = self._finishers()
        others = [other["command"] for other in finishers if not _identity.accepts(labels, other)]
        if others:
            hashes = " ".join(finisher["hash"] for finisher in finishers)
            raise Error(
                f"{labels[0]} has stopped, because a different function has finished items of {self.job.name}: "
                f'{", ".join(others)}. Job.reset() makes all items run again. To accept them, use version="{hashes}"'
            )

    def _failure(self, code: int) -> Error:
        job = self.job
        error = _program.failure(code, f"{job.name} is not done: gossipctl exited with {code}; see its message above")
        failed = job.failed() if isinstance(error, Incomplete) else []
        if code == _program.UNFINISHED and not failed and job._results is not None:
            # This raises an error that says which results are missing.
            with job._open_results(partial=False):
                pass
        if not failed:
            return error
        count = sum(entry["items"] for entry in failed)
        cause = (failed[0]["stderr"] or [failed[0]["cause"] or failed[0]["reason"]])[-1]
        first = f"{failed[0]['item']!r}: {cause}"
        return Incomplete(f"{job.name}: {count} failed, first {first}. See Job.failed() and Job.retry()")
