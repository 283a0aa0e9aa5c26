"""The package's exceptions and warnings."""

import functools
import sys
from collections.abc import Callable

Warn = Callable[[str], None]


class Error(Exception):
    """An operation has failed."""


class Incomplete(Error):
    """Some items are not done, or have no result."""


class NoRetry(Exception):
    """Raise this in a worker function to set the item aside without another try."""


def print_warning(text: str) -> None:
    """A filter of the `warnings` module could hide it, or turn it into an error."""
    print(f"gossip_rs: warning: {text}", file=sys.stderr, flush=True)


def once(warn: Warn) -> Warn:
    """Passes on each text only the first time."""
    return functools.cache(warn)
