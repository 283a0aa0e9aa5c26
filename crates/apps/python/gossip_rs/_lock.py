"""Locks. A `gossipctl lock --until-eof` process renews each one, so a busy interpreter does not lose it."""

import contextlib
import math
import os
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterator

from . import _program
from ._errors import Error

# The exit codes of `gossipctl lock`.
_HELD = 252
_LOST = 253

_POLL_SECONDS = 0.05


class LockHeld(Error):
    """Someone else still held the lock at the end of the wait."""


class LockLost(Error):
    """The lock was lost, so someone else may have held it before the block ended."""


class HeldLock:
    """A lock, inside its `with` block. Pass `fence`, which rises with each holder, to the storage that you write to."""

    def __init__(self, name: str, fence: int, holder: _Holder) -> None:
        self.name = name
        self.fence = fence
        self._holder = holder

    @property
    def lost(self) -> bool:
        """Whether the work must stop. This becomes true before anyone else can get the lock, and stays true."""
        return self._holder.is_lost()

    def check(self) -> None:
        """Raises `LockLost` if the lock is lost."""
        if self.lost:
            raise LockLost(f"lost the lock {self.name}")

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Sleeps until the lock is lost or released, or for `timeout` seconds. Returns `lost`."""
        end = math.inf if timeout is None else time.monotonic() + timeout
        while not self.lost and time.monotonic() < end:
            time.sleep(max(0.0, min(_POLL_SECONDS, end - time.monotonic())))
        return self.lost


@contextlib.contextmanager
def lock(
    name: str,
    *,
    wait: float | None = None,
    lease: float | None = None,
    hold_at_least: float | None = None,
    endpoints: str | None = None,
) -> Iterator[HeldLock]:
    """Holds a lock for a `with` block. The options are those of `gossipctl lock`, in seconds.

    Entering waits forever, or raises `LockHeld` after `wait`. Leaving raises `LockLost` if the lock was lost, unless
    the block has raised an exception of its own.
    """
    if name.startswith("-"):
        raise Error(f"a lock's name cannot start with a hyphen: {name!r}")
    times = {"wait": wait, "lease": lease, "hold-at-least": hold_at_least}
    flags = [f"--{flag}={math.ceil(seconds * 1000)}ms" for flag, seconds in times.items() if seconds is not None]
    holder = _Holder([*_program.command(endpoints), "lock", name, "--until-eof", "--print-deadlines", *flags])
    try:
        fence = holder.acquire()
    except BaseException:
        holder.cancel()
        raise
    if fence is None:
        code, message = holder.close()
        error = {_HELD: LockHeld, _LOST: LockLost}.get(code, Error)
        raise error(message or f"gossipctl exited with {code}")
    try:
        yield HeldLock(name, fence, holder)
    finally:
        # A forked child that leaves the block must not release its parent's lock.
        was_lost = holder.is_ours() and holder.is_lost()
        code, message = holder.close() if holder.is_ours() else (0, "")
    if was_lost or code != 0:
        raise LockLost(message or f"lost the lock {name}: gossipctl was paused or killed")


class _Holder:
    """The `gossipctl` process. It prints the fence, and then a deadline after each renewal."""

    def __init__(self, command: list[str]) -> None:
        # Unlike a pipe, a socket can be ended while forked children still have it open.
        self._socket, theirs = socket.socketpair()
        # Undo `socket.setdefaulttimeout`.
        self._socket.setblocking(True)
        theirs.setblocking(True)
        with theirs:
            try:
                # In a session of its own, it keeps the lock while this program handles Ctrl-C.
                self._process = subprocess.Popen(
                    command,
                    stdin=theirs.fileno(),
                    stdout=theirs.fileno(),
                    stderr=subprocess.PIPE,
                    start_new_session=True,
                )
            except OSError as error:
                self._socket.close()
                raise _program.not_started(error) from error
        self._owner = os.getpid()
        self._mutex = threading.Lock()
        self._unparsed = b""
        self._deadline = 0
        self._ended = threading.Event()

    def acquire(self) -> int | None:
        """Waits for the fence and the first deadline. Returns None if the process has exited instead."""
        while self._unparsed.count(b"\n") < 2:
            chunk = self._socket.recv(4096)
            if not chunk:
                return None
            self._unparsed += chunk
        fence, self._unparsed = self._unparsed.split(b"\n", 1)
        threading.Thread(target=self._keep_reading, name="gossip-lock", daemon=True).start()
        return int(fence)

    def is_ours(self) -> bool:
        return os.getpid() == self._owner

    def is_lost(self) -> bool:
        """Reads the clock itself, because the process reports nothing while it is paused."""
        if not self.is_ours():
            raise Error("only the process that took a lock can check it")
        with self._mutex:
            now = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
            if not self._ended.is_set() and now >= self._read_deadline():
                self._ended.set()
            return self._ended.is_set()

    def cancel(self) -> None:
        self._process.terminate()
        self.close()

    def close(self) -> tuple[int, str]:
        """Releases the lock. Returns the exit code and the message of the process."""
        with self._mutex:
            self._ended.set()
        with self._socket:
            self._socket.shutdown(socket.SHUT_WR)
            # A stopped process would never exit.
            self._process.send_signal(signal.SIGCONT)
            _, message = self._process.communicate()
        return self._process.returncode, message.decode(errors="replace").strip().removeprefix("gossipctl: ")

    def _keep_reading(self) -> None:
        """Keeps the socket from filling up with old deadlines."""
        while not self._ended.wait(1):
            self.is_lost()

    def _read_deadline(self) -> int:
        """The newest deadline, or 0 if the process has exited."""
        try:
            while chunk := self._socket.recv(4096, socket.MSG_DONTWAIT):
                self._unparsed += chunk
        except BlockingIOError:
            *lines, self._unparsed = self._unparsed.split(b"\n")
            if lines:
                self._deadline = int(lines[-1])
            return self._deadline
        return 0
