"""Finds and calls `gossipctl`."""

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from typing import IO

from ._errors import Error, Incomplete

# The exit codes of `gossipctl` for a job with unfinished items, and for a worker on which everything fails.
UNFINISHED = 5
_WORKER_FAILING = 6


def command(endpoints: str | None) -> list[str]:
    """The start of a command line. It prefers the wheel's program, whose folder need not be on PATH."""
    installed = os.path.normpath(os.path.join(os.path.dirname(__file__), "../../../../bin/gossipctl"))
    program = installed if os.access(installed, os.X_OK) else "gossipctl"
    return [program] if endpoints is None else [program, f"--endpoints={endpoints}"]


def not_started(error: OSError) -> Error:
    return Error(f"cannot start gossipctl: {error}")


def failure(code: int, message: str) -> Error:
    return Incomplete(message) if code in (UNFINISHED, _WORKER_FAILING) else Error(message)


def call(endpoints: str | None, arguments: Sequence[str], stdin: bytes = b"") -> bytes:
    """Runs a command with --json, and returns its stdout."""
    line = [*command(endpoints), "--json", *arguments]
    try:
        ended = subprocess.run(line, input=stdin, capture_output=True, check=False)
    except OSError as error:
        raise not_started(error) from error
    _check(ended.returncode, ended.stderr)
    return ended.stdout


@contextlib.contextmanager
def stream(endpoints: str | None, arguments: Sequence[str]) -> Iterator[IO[bytes]]:
    """Like `call`, for output that is read while the command runs."""
    line = [*command(endpoints), "--json", *arguments]
    try:
        process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    except OSError as error:
        raise not_started(error) from error
    with process:
        assert process.stdout is not None and process.stderr is not None
        try:
            yield process.stdout
        except BaseException:
            process.kill()
            raise
        process.stdout.close()
        stderr = process.stderr.read()
    _check(process.returncode, stderr)


def _check(code: int, stderr: bytes) -> None:
    if code == 0:
        return
    message = stderr.decode(errors="replace").strip()
    try:
        message = json.loads(message.splitlines()[-1])["error"]["message"]
    except ValueError, LookupError, TypeError:
        message = message or f"gossipctl exited with {code}"
    raise failure(code, message)
