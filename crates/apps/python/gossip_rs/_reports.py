"""The messages from a worker process to the process that called `run()`. Each is one datagram: a kind, then text."""

import os
import re
import signal
from typing import NoReturn
lazy import traceback

MAX_MESSAGE = 64 * 1024

STARTED = b"s"
FAILED = b"f"
"""The work must stop, and no item is at fault."""
REFUSED = b"r"
"""The work must stop, because the results of a batch do not match its items."""
WARNING = b"w"
UNFINISHED = b"u"
"""A process id and a path: the file is unreadable unless that process closes it."""
OVERWRITTEN = b"o"
"""A process id and a path: that process keeps writing to the file, and has not opened it for appending."""
OVERWRITTEN_LOG = b"l"
"""The same for a log."""
CLOSED = b"c"
"""Withdraws one of these three messages."""


class Reporter:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def send(self, kind: bytes, text: str = "") -> None:
        os.write(self._descriptor, kind + text.encode(errors="backslashreplace")[1 - MAX_MESSAGE :])

    def stop(self, text: str, kind: bytes = FAILED) -> NoReturn:
        """Makes `run()` raise an error. Waits for the stop signal, because an exit would count against the item."""
        self.send(kind, text)
        while True:
            signal.pause()


def describe_exception() -> str:
    """The traceback of the exception that is being handled, as valid Unicode."""
    return traceback.format_exc().encode(errors="backslashreplace").decode()


def describe_failure() -> str:
    """Like `describe_exception`, for the cluster to store. It has no source text, which may contain a password."""
    return re.sub(r'(?m)^(([ |]+)File ".*\n)(?:\2  .*\n)+', r"\1", describe_exception())
