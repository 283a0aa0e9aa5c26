"""Runs `gossipctl work`, and receives the messages of its worker processes."""

import contextlib
import fcntl
import os
import select
import signal
import socket
import subprocess
from collections.abc import Sequence
from typing import TYPE_CHECKING

from . import _files, _lifeline, _program, _reports
from ._errors import Error, Incomplete, once, print_warning
from ._serve import Handler

if TYPE_CHECKING:
    from ._fork import Forks

_MAX_DESCRIPTORS = 5

is_loading = False
"""Whether this is a new worker process that is importing the modules of its function."""


class Pool:
    """The processes of one `Worker.run`."""

    def __init__(self, handler: Handler, processes: int, start: str) -> None:
        if is_loading:
            raise Error('run() was called while a module was imported. Call it under `if __name__ == "__main__":`')
        self.has_started_any = False
        self._handler = handler
        self._error: Error | None = None
        self._unfinished: set[tuple[str, str]] = set()
        self._writers: dict[str, set[str]] = {}
        self._logs: set[str] = set()
        self._warn = once(print_warning)
        self._environment: dict[str, str] | None = None
        self._stack = contextlib.ExitStack()
        self._passed: list[int] = []
        self._forks: Forks | None = None
        if start == "fork":
            from . import _fork

            self._forks = _fork.Forks(handler, processes)
        else:
            from . import _spawn

            self._environment = _spawn.environment(processes)

    def run(self, command: Sequence[str]) -> int:
        """Runs this `gossipctl work` with the worker processes. Returns its exit code when all of them have exited."""
        with self._stack:
            work = self._start(command)
            try:
                self._receive_until_exit(work)
            except BaseException:
                # The worker releases its shards, so that their items can run elsewhere at once.
                work.terminate()
                self._receive_until_exit(work)
                raise
            finally:
                work.wait()
                if self._forks:
                    self._forks.reap()
        if self._error:
            raise self._error
        self._check_abandoned_files()
        return work.returncode

    def _check_abandoned_files(self) -> None:
        unfinished = [path for _, path in self._unfinished]
        overwritten = [path for path, writers in self._writers.items() if len(writers) > 1]
        for path in self._logs.intersection(overwritten):
            self._warn(f'the processes have overwritten lines of the log {path}. Open it with mode "a"')
            overwritten.remove(path)
        if unfinished:
            cause = f"a process ended without closing the archive or compressed file {unfinished[0]}"
        elif overwritten:
            cause = f"after one process had written results, another one has overwritten its file {overwritten[0]}"
        else:
            return
        raise Error(
            f"{cause}, so finished items may be missing there. Use results=, or one file for each call, and start "
            "over with Job.reset()"
        )

    def _start(self, command: Sequence[str]) -> subprocess.Popen[bytes]:
        self._inbox, outbox = map(self._stack.enter_context, socket.socketpair(type=socket.SOCK_DGRAM))
        # The application may have set a default timeout.
        outbox.setblocking(True)
        self._reporter = _reports.Reporter(outbox.fileno())
        lifeline, self._lifeline_writer = map(self._own, os.pipe())
        self._pass_on(lifeline)
        line = [*command, "--", *self._worker_command(self._pass_on(outbox.fileno()))]
        try:
            work = subprocess.Popen(
                line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, pass_fds=self._passed, env=self._environment
            )
        except OSError as error:
            raise _program.not_started(error) from error
        self._stack.enter_context(work)
        _lifeline.arm(lifeline, work.pid, signal.SIGTERM)
        return work

    def _worker_command(self, reports: int) -> list[str]:
        if self._forks:
            return self._forks.command(reports)
        from . import _spawn

        serialized = self._pass_on(self._stack.enter_context(_spawn.serialize(self._handler)).fileno())
        # What the script has printed comes first.
        _files.Writers().flush()
        return _spawn.command(reports, serialized, stdout=self._pass_on(1))

    def _own(self, descriptor: int) -> int:
        self._stack.callback(os.close, descriptor)
        return descriptor

    def _pass_on(self, descriptor: int) -> int:
        """Returns a copy for `gossipctl` to inherit. It is not descriptor 3, which the supervisor takes."""
        copy = self._own(fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, 10))
        self._passed.append(copy)
        return copy

    def _receive_until_exit(self, work: subprocess.Popen[bytes]) -> None:
        """Returns when no message is left and `gossipctl` has exited, which closes its stdout."""
        assert work.stdout is not None
        poll = select.poll()
        poll.register(self._inbox, select.POLLIN)
        poll.register(work.stdout, select.POLLIN)
        while True:
            if self._inbox.fileno() in dict(poll.poll()):
                self._receive(work)
            elif not os.read(work.stdout.fileno(), _reports.MAX_MESSAGE):
                return

    def _receive(self, work: subprocess.Popen[bytes]) -> None:
        message, descriptors, _, _ = socket.recv_fds(self._inbox, _reports.MAX_MESSAGE, _MAX_DESCRIPTORS)
        kind = message[:1]
        text = message[1:].decode(errors="replace")
        pid, _, path = text.partition(" ")
        if descriptors and self._forks:
            private = [self._lifeline_writer, self._inbox.fileno()]
            self._forks.start(message, descriptors, self._reporter, private)
        elif kind == _reports.STARTED:
            self.has_started_any = True
        elif kind == _reports.WARNING:
            self._warn(text)
        elif kind in (_reports.UNFINISHED, _reports.OVERWRITTEN, _reports.OVERWRITTEN_LOG):
            self._writers.setdefault(path, set()).add(pid)
            if kind == _reports.UNFINISHED:
                self._unfinished.add((pid, path))
            elif kind == _reports.OVERWRITTEN_LOG:
                self._logs.add(path)
        elif kind == _reports.CLOSED:
            self._unfinished.discard((pid, path))
        elif self._error is None:
            self._error = Incomplete(text) if kind == _reports.REFUSED else Error(text)
            work.terminate()
