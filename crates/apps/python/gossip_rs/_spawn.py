"""`start="spawn"`: each worker process is a fresh interpreter, and an ordinary persistent command of `gossipctl`."""

import contextlib
import os
import pickle
import signal
import sys
import tempfile
from collections.abc import Iterator
from typing import BinaryIO

from . import _files, _objects, _processes, _reports, _seeds
from ._errors import Error
from ._serve import Handler, Server

_MAIN = "import sys; sys.path[:] = sys.argv[4:]; from gossip_rs._spawn import main; main()"

# OpenBLAS, MKL, BLIS, NumExpr and PyTorch follow the first one, unless the user has set their own variables.
_THREAD_LIMITS = ("OMP_NUM_THREADS", "NUMBA_NUM_THREADS", "POLARS_MAX_THREADS")


@contextlib.contextmanager
def serialize(handler: Handler) -> Iterator[BinaryIO]:
    """Writes the function to a file, with everything that it uses. So the main script need not run again."""
    try:
        from . import _pickling
    except ImportError as error:
        raise Error('start="spawn" needs the package cloudpickle') from error

    with tempfile.TemporaryFile() as file:
        pickle.dump(sys.argv, file)
        try:
            _pickling.dump(handler, file)
        except Exception as error:
            raise Error(
                f"the function uses an object that cannot be sent to another process: {error}. Create it in `setup`"
            ) from error
        file.flush()
        yield file


def environment(processes: int) -> dict[str, str]:
    """Divides the cores among the processes, because a native library would start a thread per core in each."""
    if processes <= 1:
        return dict(os.environ)
    threads = max(1, len(os.sched_getaffinity(0)) // processes)
    return {**dict.fromkeys(_THREAD_LIMITS, str(threads)), **os.environ}


def command(reports: int, serialized: int, stdout: int) -> list[str]:
    """The command of a worker process, which must inherit these descriptors."""
    folders = [*map(str, sys.path), os.path.dirname(os.path.dirname(__file__))]
    options = ["-O"] * sys.flags.optimize + [f"-W{option}" for option in sys.warnoptions]
    return [sys.executable, *options, "-c", _MAIN, str(reports), str(serialized), str(stdout), *folders]


def main() -> None:
    reports, serialized, stdout = map(int, sys.argv[1:4])
    reporter = _reports.Reporter(reports)
    # Neither the function nor its children may read requests or write answers.
    requests = os.dup(0)
    answers = os.dup(3)
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(stdout, 1)
    os.close(3)
    for descriptor in (reports, serialized, stdout):
        os.set_inheritable(descriptor, False)
    writers = _files.Writers()
    writers.ignore_open_descriptors()
    try:
        handler = _load(serialized, reporter)
        generators = _seeds.generators_among(_objects.nearby([handler.function, handler.setup]))
        Server(handler, reporter, writers, generators).serve(requests, answers)
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


def _load(serialized: int, reporter: _reports.Reporter) -> Handler:
    from . import _pickling

    _processes.is_loading = True
    try:
        # Opening it again gives this process its own offset.
        with open(f"/proc/self/fd/{serialized}", "rb") as file:
            sys.argv = pickle.load(file)
            handler = _pickling.load(file)
    except Exception, SystemExit:  # noqa: BLE001
        reporter.stop(f"a new process cannot load the function:\n{_reports.describe_exception()}")
    _processes.is_loading = False
    return handler
