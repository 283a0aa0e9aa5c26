"""Finds and calls `gossipctl`."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Sequence

from ._errors import Error, Incomplete

# The exit codes of `gossipctl` for a job with unfinished items, and for a worker on which everything fails.
_INCOMPLETE = (5, 6)


def command(endpoints: str | None) -> list[str]:
    """The start of a command line. It prefers the wheel's program, whose folder need not be on PATH."""
    installed = os.path.normpath(os.path.join(os.path.dirname(__file__), "../../../../bin/gossipctl"))
    program = installed if os.access(installed, os.X_OK) else "gossipctl"
    return [program] if endpoints is None else [program, f"--endpoints={endpoints}"]


def not_started(error: OSError) -> Error:
    return Error(f"cannot start gossipctl: {error}")


def failure(code: int, message: str) -> Error:
    return Incomplete(message) if code in _INCOMPLETE else Error(message)


def call(endpoints: str | None, arguments: Sequence[str], stdin: bytes = b"", keep_output: bool = True) -> bytes:
    """Runs a command with --json, and returns its stdout."""
    line = [*command(endpoints), "--json", *arguments]
    stdout = subprocess.PIPE if keep_output else subprocess.DEVNULL
    try:
        ended = subprocess.run(line, input=stdin, stdout=stdout, stderr=subprocess.PIPE, check=False)
    except OSError as error:
        raise not_started(error) from error
    if ended.returncode == 0:
        return ended.stdout or b""
    message = ended.stderr.decode(errors="replace").strip()
    try:
        message = json.loads(message.splitlines()[-1])["error"]["message"]
    except (ValueError, LookupError, TypeError):
        message = message or f"gossipctl exited with {ended.returncode}"
    raise failure(ended.returncode, message)
