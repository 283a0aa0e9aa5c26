"""`start="fork"`: each worker process is a fork of the process that called `run()`.

A fork is not a descendant of the supervisor that must stop it when a lease is lost. So the supervisor starts a small
*proxy*, which hands over its pipes. The worker process joins the proxy's process group, which the supervisor signals.

Its parent is another fork, the *monitor*. That adopts the orphans which have left the group, and stops them when the
worker process fails or the proxy dies. It then passes the exit code to the proxy. It also detects deadlocks.
"""

import contextlib
import ctypes
import gc
import os
import select
import signal
import sys
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple

from .. import _lifeline, _reports
from .._serve import Handler, Server
from . import _shutdown, _tree
from ._inherited import Guard, Inheritance

_LIBC = ctypes.CDLL(None)
_PR_SET_CHILD_SUBREAPER = 36
_STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT)

_POLL_MS = 500
_DEADLOCK_SECONDS = 3
_WARNING_SECONDS = 30
_DEADLOCK_CAUSE = (
    "A fork lacks the threads that were started before run(), such as those of Polars, scikit-learn or a thread pool. "
    'Use start="spawn"'
)


class _Pipes(NamedTuple):
    """The file descriptors from a proxy."""

    requests: int
    stderr: int
    answers: int
    exit_code: int
    lifeline: int


class Forks:
    """The forks of one `Worker.run`."""

    def __init__(self, handler: Handler, processes: int) -> None:
        self._handler = handler
        self._inheritance = Inheritance(handler.function, handler.setup)
        self._is_shared = processes > 1
        self._monitors: list[int] = []

    def command(self, reports: int) -> list[str]:
        """The command of a proxy, which must inherit this descriptor."""
        return [sys.executable, "-I", "-S", os.path.join(os.path.dirname(__file__), "_proxy.py"), str(reports)]

    def start(
        self, message: bytes, descriptors: list[int], reporter: _reports.Reporter, private: Sequence[int]
    ) -> None:
        """Starts the worker process for a proxy. A fork must not keep the `private` descriptors open."""
        try:
            for descriptor in descriptors:
                os.set_inheritable(descriptor, False)
            # Otherwise each fork would write the buffered data again.
            self._inheritance.writers.flush()
            _LIBC.fflush(None)
            slot = _Slot(self._handler, self._inheritance, reporter, _Pipes(*descriptors), message, self._is_shared)
            has_threads = len(os.listdir("/proc/self/task")) > 1
            self._monitors.append(_fork(lambda: slot.monitor(private, has_threads)))
            self._is_shared = True
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        self.reap(os.WNOHANG)

    def reap(self, options: int = 0) -> None:
        for pid in list(self._monitors):
            # The application may reap its children itself.
            with contextlib.suppress(ChildProcessError):
                if os.waitpid(pid, options)[0] == 0:
                    continue
            self._monitors.remove(pid)


def _fork(main: Callable[[], None]) -> int:
    """Runs `main` in a new process, which never returns into the caller's code."""
    pid = os.fork()
    if pid != 0:
        return pid
    code = 1
    try:
        # The garbage collector would otherwise visit, and so copy, all of the parent's objects.
        gc.freeze()
        main()
        code = 0
    except SystemExit as error:
        code = error.code if isinstance(error.code, int) else int(error.code is not None)
    except KeyboardInterrupt:
        code = 128 + signal.SIGINT
    except BaseException:  # noqa: BLE001
        os.write(2, _reports.describe_exception().encode())
    finally:
        os._exit(code & 0xFF)


class _Slot(NamedTuple):
    handler: Handler
    inheritance: Inheritance
    reporter: _reports.Reporter
    pipes: _Pipes
    message: bytes
    is_shared: bool

    def monitor(self, private: Sequence[int], has_threads: bool) -> None:
        pipes = self.pipes
        # It must outlive a signal to the script's process group.
        os.setpgid(0, 0)
        signal.set_wakeup_fd(-1)
        for number in (*_STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, lambda *_: None)
        for descriptor in private:
            os.close(descriptor)
        _LIBC.prctl(_PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
        worker = _fork(self._work)
        for descriptor in (pipes.requests, pipes.answers):
            os.close(descriptor)

        code = self._watch(worker, has_threads)
        # A worker process that has answered all requests disarms the lifeline. Its children are then left alone.
        if code != 0 or _lifeline.is_armed(pipes.lifeline):
            _tree.stop_descendants(is_urgent=lambda: _lifeline.has_ended(pipes.lifeline))
        with contextlib.suppress(BrokenPipeError):
            os.write(pipes.exit_code, bytes([code]))

    def _watch(self, worker: int, has_threads: bool) -> int:
        """Returns the exit code of the worker process, or 1 if the proxy has exited first."""
        signals, signal_writer = os.pipe2(os.O_NONBLOCK)
        signal.set_wakeup_fd(signal_writer)
        poll = select.poll()
        for descriptor in (signals, self.pipes.lifeline):
            poll.register(descriptor, select.POLLIN)
        all_threads = _Standstill(_DEADLOCK_SECONDS)
        main_thread = _Standstill(_WARNING_SECONDS)
        while not _lifeline.has_ended(self.pipes.lifeline):
            codes, _ = _tree.reap()
            if worker in codes:
                return codes[worker]
            if signals in dict(poll.poll(_POLL_MS)):
                os.read(signals, 1024)
            threads = _tree.waiting_threads(worker) if has_threads else {}
            if all_threads.is_reached(threads if all(threads.values()) else None):
                self.reporter.send(_reports.FAILED, f"a worker process is deadlocked. {_DEADLOCK_CAUSE}")
            # Another thread still runs, and may yet end the wait.
            if main_thread.is_reached(threads.get(worker)):
                warning = f"gossip_rs: the function has waited {_WARNING_SECONDS} s for a thread, and may be deadlocked"
                with contextlib.suppress(BrokenPipeError):
                    os.write(self.pipes.stderr, f"{warning}. {_DEADLOCK_CAUSE}\n".encode())
        return 1

    def _work(self) -> None:
        pipes = self.pipes
        self._join_proxy()
        guard = Guard(self.inheritance, self.reporter, self.is_shared)
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(pipes.stderr, 2)
        # A notebook's streams need threads that a fork does not have.
        if "ipykernel" in sys.modules:
            sys.stdout = sys.stderr = os.fdopen(2, "w", buffering=1, errors="backslashreplace", closefd=False)
        _shutdown.forget_parent()
        writers = self.inheritance.writers
        writers.ignore_open_descriptors()
        try:
            server = Server(self.handler, self.reporter, writers, self.inheritance.generators, guard.check)
            server.serve(pipes.requests, pipes.answers)
            _shutdown.shut_down(writers)
        finally:
            writers.flush()
            _LIBC.fflush(None)
        _lifeline.disarm(pipes.lifeline)

    def _join_proxy(self) -> None:
        proxy, *variables = self.message.split(b"\0")
        for variable in variables:
            name, _, value = variable.partition(b"=")
            os.environb[name] = value
        # If the monitor is killed, the proxy then exits, and the lifeline kills its group.
        os.close(self.pipes.exit_code)
        for number in (*_STOP_SIGNALS, signal.SIGCHLD):
            signal.signal(number, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            os.setpgid(0, int(proxy))
            _lifeline.arm(self.pipes.lifeline, -int(proxy), signal.SIGKILL)
        except PermissionError, ProcessLookupError:
            sys.exit(1)
        if _lifeline.has_ended(self.pipes.lifeline):
            sys.exit(1)


class _Standstill:
    """Reports once that a state has not changed for some time."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._state: object = None
        self._since = 0.0
        self._was_reported = False

    def is_reached(self, state: object) -> bool:
        """An empty state never counts."""
        if not state or state != self._state:
            self._state = state
            self._since = time.monotonic()
            return False
        is_reached = not self._was_reported and time.monotonic() - self._since > self._seconds
        self._was_reported |= is_reached
        return is_reached
