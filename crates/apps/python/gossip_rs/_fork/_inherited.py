"""Makes what a fork inherits safe to use, or stops the work when the fork uses it.

| inherited | in the fork |
|---|---|
| a file for reading or appending | gets its own offset |
| another file for writing | shares the offset, so that writes follow each other, until it seeks or reads |
| an archive, or a file that a native library writes | is refused, because the writer's state stays in the fork |
| a connection, or a pipe for reading | is refused if processes share it, because each could get another's answer |
| the connection of a log | is shared |
"""

import contextlib
import io
import os
import select
import socket
import stat
from collections.abc import Callable
from types import FunctionType
from typing import Any, NoReturn

from .. import _files, _identity, _logs, _objects, _seeds
from .._errors import Error
from .._reports import Reporter

_REMEDY = 'Open it in the function or in `setup`, and use start="spawn"'
_READS = ("read", "readall", "readinto")


class Inheritance:
    """It is collected once, in the parent, because a fork copies every object that it looks at."""

    def __init__(self, function: Any, setup: Any) -> None:
        objects = _objects.nearby([function, setup])
        self.generators = _seeds.generators_among(objects)
        self.writers = _files.Writers()
        self.writers.add(objects)
        self.writers.update()
        for file, number in self.writers.files.items():
            if _files.is_compressed(file):
                raise Error(
                    f"the compressed file {_files.path_of(number)} is open for writing, and a fork would damage it. "
                    'Close it before run(), or use start="spawn"'
                )
        for members, own_files in _files.archives(objects):
            # It has a buffer of its own, so a fork's writes to it would go unnoticed.
            if not own_files and members.get("mode") == "w" and members.get("closed") is False:
                raise Error(f"forked processes cannot share the open archive {members.get('name')}. {_REMEDY}")
        files = {**_files.open_files(objects), **self.writers.files}
        raw_files = {_raw(file): number for file, number in files.items()}
        self.raw_files = {number: raw for raw, number in raw_files.items() if isinstance(raw, io.FileIO)}
        functions = [part for part in _identity.parts(function) if type(part) is FunctionType]
        self.writes_to_descriptors = any(used is os.write for part in functions for used in _objects.used_by(part))


class Guard:
    """Applies the table above inside a fork. `is_shared` says that it is not the only fork."""

    def __init__(self, inheritance: Inheritance, reporter: Reporter, is_shared: bool) -> None:
        self._inheritance = inheritance
        self._reporter = reporter
        self._is_shared = is_shared
        self._native_files: list[tuple[_files.Descriptor, int]] = []
        self._connections: dict[int, tuple[socket.socket, str]] = {}
        self._poll = select.poll()

        inherited = list(_files.descriptors(ignored=[0, *_logs.connections()]))
        streams = [found.status for found in inherited if found.number <= 2]
        for found in inherited:
            kind = stat.S_IFMT(found.status.st_mode)
            if found.flags & os.O_PATH or any(os.path.samestat(found.status, stream) for stream in streams):
                continue
            if kind in (stat.S_IFREG, stat.S_IFDIR):
                self._protect_file(found)
            elif kind == stat.S_IFSOCK and is_shared:
                self._disconnect(found)
            elif kind == stat.S_IFIFO and is_shared:
                self._forbid(found, _READS)

    def check(self, has_failed: bool) -> None:
        """Stops the work if the last call has used something unsafe."""
        for found, offset in self._native_files:
            # The function may have closed it.
            with contextlib.suppress(OSError):
                status = os.fstat(found.number)
                is_changed = (status.st_size, status.st_mtime_ns) != (found.status.st_size, found.status.st_mtime_ns)
                if os.path.samestat(status, found.status) and is_changed and _offset(found) != offset:
                    self._refuse(_files.path_of(found.number))
        for number, events in self._poll.poll(0):
            peer, address = self._connections[number]
            # A connection pool closes a broken connection, and succeeds with a new one.
            is_replaced = events & select.POLLHUP and not has_failed
            if peer.recv(1) and not is_replaced:
                self._refuse(f"the connection to {address}")
            self._poll.unregister(number)

    def _refuse(self, subject: str) -> NoReturn:
        self._reporter.stop(f"{subject} was opened before run(), and forked processes cannot share it. {_REMEDY}")

    def _forbid(self, found: _files.Descriptor, methods: tuple[str, ...]) -> None:
        raw = self._inheritance.raw_files.get(found.number)
        for method in methods if raw else ():
            _before(raw, method, lambda *_: self._refuse(_files.path_of(found.number)))

    def _protect_file(self, found: _files.Descriptor) -> None:
        raw = self._inheritance.raw_files.get(found.number)
        is_archive = found.number in self._inheritance.writers.unfinished()
        if is_archive:
            self._forbid(found, ("write",))
        if is_archive or not found.is_writable or found.flags & os.O_APPEND:
            self._reopen(found)
        elif raw is None and not self._inheritance.writes_to_descriptors:
            self._reopen(found)
            self._native_files.append((found, _offset(found)))
        elif raw is not None and self._is_shared:
            self._reopen_on_demand(found, raw)

    def _reopen(self, found: _files.Descriptor) -> None:
        try:
            creation_flags = os.O_NOFOLLOW | os.O_TMPFILE
            own = os.open(f"/proc/self/fd/{found.number}", found.flags & ~creation_flags)
            os.lseek(own, _offset(found), os.SEEK_SET)
        except OSError:
            # For example, its permissions have changed.
            if self._is_shared:
                self._forbid(found, _READS)
            return
        os.dup2(own, found.number, os.get_inheritable(found.number))
        os.close(own)

    def _reopen_on_demand(self, found: _files.Descriptor, raw: io.FileIO) -> None:
        def reopen(*_: object) -> None:
            for method in ("seek", *_READS):
                vars(raw).pop(method, None)
            self._reopen(found)

        def before_seek(offset: int, origin: int = os.SEEK_SET) -> None:
            if offset != 0 or origin == os.SEEK_SET:
                reopen()

        _before(raw, "seek", before_seek)
        for method in _READS:
            _before(raw, method, reopen)

    def _disconnect(self, found: _files.Descriptor) -> None:
        """Replaces a connection by one that its server seems to have closed, and on which `check` sees each request."""
        is_blocking = not found.flags & os.O_NONBLOCK
        address = None
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(found.number)) as connection:
            # A default timeout would make the parent's connection non-blocking.
            connection.setblocking(is_blocking)
            address = connection.type == socket.SOCK_STREAM and connection.getpeername()
        if not address:
            return
        replacement, peer = socket.socketpair()
        with replacement:
            replacement.setblocking(False)
            os.dup2(replacement.fileno(), found.number, inheritable=False)
        peer.shutdown(socket.SHUT_WR)
        self._connections[peer.fileno()] = (peer, str(address))
        self._poll.register(peer, select.POLLIN)


def _raw(file: Any) -> Any:
    binary = getattr(file, "buffer", file)
    return getattr(binary, "raw", binary)


def _offset(file: _files.Descriptor) -> int:
    return os.lseek(file.number, 0, os.SEEK_CUR)


def _before(file: Any, method: str, action: Callable[..., None]) -> None:
    """Runs `action` before each call of a method. A buffered file calls the methods of its raw file by name."""
    original = getattr(file, method)

    def call(*arguments: Any) -> Any:
        action(*arguments)
        return original(*arguments)

    setattr(file, method, call)
