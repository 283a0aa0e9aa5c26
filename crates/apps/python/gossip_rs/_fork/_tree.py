"""Watches and stops the descendants of this process."""

import contextlib
import os
import signal
import time
from collections.abc import Callable

_LINGER_SECONDS = 1.0
_POLL_SECONDS = 0.005

_FUTEX_CALLS = {"x86_64": "202", "aarch64": "98"}
_FUTEX_PRIVATE_FLAG = 128


def _read(path: str) -> str:
    with open(path, encoding="ascii", errors="replace") as file:
        return file.read()


def _descendants() -> list[int]:
    children: dict[int, list[int]] = {}
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            parent = _read(f"/proc/{name}/stat").rpartition(")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(name))
    found = []
    parents = [os.getpid()]
    while parents:
        parents = [child for parent in parents for child in children.pop(parent, [])]
        found += parents
    return found


def _signal_descendants(number: int) -> bool:
    """Returns whether any process got the signal."""
    was_sent = False
    for pid in _descendants():
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)
            was_sent = True
    return was_sent


def reap() -> tuple[dict[int, int], bool]:
    """Returns the exit codes of the ended children, as a shell reports them, and whether any child is left."""
    codes: dict[int, int] = {}
    while True:
        try:
            pid, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return codes, False
        if pid == 0:
            return codes, True
        code = os.waitstatus_to_exitcode(status)
        codes[pid] = code if code >= 0 else 128 - code


def _has_children() -> bool:
    return reap()[1]


def stop_descendants(is_urgent: Callable[[], bool]) -> None:
    """Sends SIGTERM, and SIGKILL a moment later or as soon as it is urgent. This process must be a subreaper."""
    deadline = time.monotonic() + _LINGER_SECONDS
    if _has_children() and not is_urgent():
        _signal_descendants(signal.SIGTERM)
    while _has_children():
        if (is_urgent() or time.monotonic() > deadline) and not _signal_descendants(signal.SIGKILL):
            return
        time.sleep(_POLL_SECONDS)


def waiting_threads(pid: int) -> dict[int, str | None]:
    """For each thread, None unless it waits without a timeout for another thread of the process.

    The text of a waiting thread changes whenever it runs. The result is empty if the kernel does not tell.
    """
    try:
        return {int(name): _wait_state(f"/proc/{pid}/task/{name}") for name in os.listdir(f"/proc/{pid}/task")}
    except OSError:
        return {}


def _wait_state(thread: str) -> str | None:
    call, *arguments = _read(f"{thread}/syscall").split()
    if call != _FUTEX_CALLS.get(os.uname().machine):
        return None
    _, operation, _, timeout = (int(argument, 16) for argument in arguments[:4])
    status = _read(f"{thread}/status")
    is_waiting = operation & _FUTEX_PRIVATE_FLAG and timeout == 0 and "State:\tS" in status
    return "".join(line for line in status.splitlines() if "ctxt_switches" in line) if is_waiting else None
