"""A *lifeline* is a pipe that makes the kernel send a signal when its writer exits.

It needs no thread, so it also works while the GIL is held.
"""

import fcntl
import os
import select


def arm(lifeline: int, owner: int, number: int) -> None:
    """`owner` gets the signal. It is a process id, or the negated id of a process group."""
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, owner)
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, number)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC | os.O_NONBLOCK)


def disarm(lifeline: int) -> None:
    fcntl.fcntl(lifeline, fcntl.F_SETFL, 0)


def is_armed(lifeline: int) -> bool:
    return bool(fcntl.fcntl(lifeline, fcntl.F_GETFL) & os.O_ASYNC)


def has_ended(lifeline: int) -> bool:
    poll = select.poll()
    poll.register(lifeline, select.POLLIN)
    return bool(poll.poll(0))
