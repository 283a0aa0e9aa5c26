"""Runs `gossipctl work`, and forks a worker process for each of its slots.

A fork has the function and everything that it refers to, so nothing is pickled and the main script does not run again.
But it is not a descendant of the supervisor that must kill it when a lease is lost. So the supervisor starts a small
proxy, which hands over its pipes. The worker process joins the proxy's process group, which the supervisor signals.

A *lifeline* is a pipe that makes the kernel send a signal when its writer exits. It needs no thread, so it also works
while the GIL is held. One lifeline kills the process group when the proxy exits. Another stops `gossipctl` when this
process dies.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Sequence
from typing import NamedTuple, NoReturn

from . import _program
from ._errors import Error
from ._serve import Handler, describe_exception, flush, open_writers, refuse_compressed_writers, serve

_POLL_MS = 50
_PROXY_EXIT_MS = 5_000
_MAX_MESSAGE = 64 * 1024


class _Pipes(NamedTuple):
    """The file descriptors from a proxy."""

    requests: int
    stderr: int
    answers: int
    exit_code: int
    lifeline: int


def _arm(lifeline: int, owner: int, number: int) -> None:
    """`owner` is a process id, or the negated id of a process group."""
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, owner)
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, number)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)


def _inheritable_copy(descriptor: int) -> int:
    """A copy that does not collide with file descriptor 3, which the supervisor takes."""
    return fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, 10)


class Pool:
    """The processes of one `Worker.run`."""

    def __init__(self, handler: Handler) -> None:
        self._handler = handler
        self._workers: dict[int, _Pipes] = {}
        self._setup_error: str | None = None

    def run(self, command: Sequence[str]) -> int:
        """Runs `gossipctl work` with the proxy as its command. Returns its exit code when all processes have exited."""
        refuse_compressed_writers()
        self._inbox, self._outbox = socket.socketpair(type=socket.SOCK_DGRAM)
        lifeline, self._lifeline_writer = os.pipe()
        inherited = [_inheritable_copy(self._outbox.fileno()), _inheritable_copy(lifeline)]
        with contextlib.ExitStack() as stack:
            for descriptor in (lifeline, self._lifeline_writer, *inherited):
                stack.callback(os.close, descriptor)
            stack.enter_context(self._inbox)
            stack.enter_context(self._outbox)
            proxy = [sys.executable, "-I", "-S", os.path.join(os.path.dirname(__file__), "_proxy.py")]
            line = [*command, "--", *proxy, str(inherited[0]), self._handler.describe()]
            try:
                work = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, pass_fds=inherited)
            except OSError as error:
                raise _program.not_started(error) from error
            self._work = stack.enter_context(work)
            _arm(lifeline, work.pid, signal.SIGTERM)
            try:
                self._serve_proxies()
            except BaseException:
                # The worker releases its shards, so that their items can run elsewhere at once.
                work.terminate()
                self._serve_proxies()
                raise
            finally:
                work.wait()
                self._reap(wait=True)
        if self._setup_error is not None:
            raise Error(f"setup has failed:\n{self._setup_error}")
        return work.returncode

    def _serve_proxies(self) -> None:
        """Returns when `gossipctl` has exited, which closes its stdout."""
        assert self._work.stdout is not None
        stdout = self._work.stdout.fileno()
        poll = select.poll()
        poll.register(self._inbox, select.POLLIN)
        poll.register(stdout, select.POLLIN)
        while True:
            for descriptor, _ in poll.poll(_POLL_MS):
                if descriptor != stdout:
                    self._receive()
                elif not os.read(stdout, _MAX_MESSAGE):
                    return
            self._reap(wait=False)

    def _receive(self) -> None:
        """A proxy sends its pipes, and a worker process sends only the error of its `setup`."""
        message, descriptors, _, _ = socket.recv_fds(self._inbox, _MAX_MESSAGE, len(_Pipes._fields))
        if not descriptors:
            self._setup_error = self._setup_error or message.decode(errors="replace")
            self._work.terminate()
            return
        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        pipes = _Pipes(*descriptors)
        try:
            # Otherwise each fork would write the buffered data again.
            flush(open_writers())
            pid = os.fork()
        except BaseException:
            os.close(pipes.exit_code)
            os.close(pipes.lifeline)
            raise
        else:
            if pid == 0:
                self._become_worker(message, pipes)
            self._workers[pid] = pipes
        finally:
            for descriptor in (pipes.requests, pipes.stderr, pipes.answers):
                os.close(descriptor)

    def _reap(self, wait: bool) -> None:
        """Passes the exit code of each ended worker process to its proxy. `wait` first kills those that still run."""
        for pid, pipes in list(self._workers.items()):
            try:
                if wait:
                    os.kill(pid, signal.SIGKILL)
                ended, status = os.waitpid(pid, 0 if wait else os.WNOHANG)
            except (ChildProcessError, ProcessLookupError):
                # The application reaps its children itself.
                ended, status = pid, 1 << 8
            if ended:
                del self._workers[pid]
                code = os.waitstatus_to_exitcode(status)
                if not _has_exited(pipes.lifeline, 0):
                    with contextlib.suppress(BrokenPipeError):
                        os.write(pipes.exit_code, bytes([code if code >= 0 else 128 - code]))
                    # While the lifeline is open, the proxy's exit kills the children of a process that has crashed.
                    _has_exited(pipes.lifeline, _PROXY_EXIT_MS)
                os.close(pipes.exit_code)
                os.close(pipes.lifeline)

    def _become_worker(self, message: bytes, pipes: _Pipes) -> NoReturn:
        code = 1
        try:
            proxy, *variables = message.split(b"\0")
            self._join_proxy(int(proxy), pipes)
            for variable in variables:
                name, _, value = variable.partition(b"=")
                os.environb[name] = value
            state = self._set_up()
            with open(pipes.requests, "rb") as requests, open(pipes.answers, "wb", closefd=False) as answers:
                serve(self._handler, state, requests, answers)
            # This closes what `setup` has opened. `os._exit` would not.
            del state
            # All items are answered, so the remaining children are left alone.
            fcntl.fcntl(pipes.lifeline, fcntl.F_SETFL, 0)
            os.write(pipes.exit_code, b"\0")
            code = 0
        except SystemExit as error:
            code = error.code if isinstance(error.code, int) else int(error.code is not None)
        except KeyboardInterrupt:
            code = 128 + signal.SIGINT
        except _ProxyExited:
            pass
        except BaseException:  # noqa: BLE001
            os.write(2, describe_exception().encode())
        finally:
            # Never return into the caller's code.
            try:
                flush()
            finally:
                os._exit(code)

    def _join_proxy(self, proxy: int, pipes: _Pipes) -> None:
        os.close(self._lifeline_writer)
        self._inbox.close()
        for other in self._workers.values():
            os.close(other.exit_code)
            os.close(other.lifeline)
        signal.set_wakeup_fd(-1)
        for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT):
            signal.signal(number, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.default_int_handler)
        try:
            os.setpgid(0, proxy)
            _arm(pipes.lifeline, -proxy, signal.SIGKILL)
            # This returns only if the proxy has exited before the lifeline was armed.
            os.read(pipes.lifeline, 1)
            raise _ProxyExited
        except (PermissionError, ProcessLookupError):
            raise _ProxyExited from None
        except BlockingIOError:
            pass
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(pipes.stderr, 2)
        # A notebook's streams need threads that a fork does not have.
        if "ipykernel" in sys.modules:
            sys.stdout = sys.stderr = os.fdopen(2, "w", buffering=1, errors="backslashreplace", closefd=False)

    def _set_up(self) -> tuple[object, ...]:
        if self._handler.setup is None:
            return ()
        try:
            return (self._handler.setup(),)
        except Exception:  # noqa: BLE001
            self._outbox.send(describe_exception().encode()[-_MAX_MESSAGE:])
        # Wait for the stop signal. Exiting now would count against the first item.
        while True:
            signal.pause()


class _ProxyExited(Exception):
    pass


def _has_exited(lifeline: int, timeout_ms: int) -> bool:
    """Waits for the lifeline's writer to exit."""
    poll = select.poll()
    poll.register(lifeline, select.POLLIN)
    return bool(poll.poll(timeout_ms))
