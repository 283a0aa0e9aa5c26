"""Keeps track of the files that may hold unwritten data.

Python has no list of its file objects. So they are searched only when the kernel's list has a descriptor that is open
for writing and belongs to no known object. The search starts with the youngest objects, and ends when all are found.
"""

import contextlib
import fcntl
import gc
import io
import os
import stat
import sys
import weakref
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from . import _logs, _reports

_FILE_TYPES = frozenset([io.FileIO, io.BufferedWriter, io.BufferedRandom, io.TextIOWrapper, io.BufferedIOBase])
_GENERATIONS = 3
_NO_DESCRIPTOR = -1


class Descriptor(NamedTuple):
    number: int
    status: os.stat_result
    flags: int

    @property
    def is_writable(self) -> bool:
        return self.flags & os.O_ACCMODE != os.O_RDONLY


def descriptors(ignored: Iterable[int] = (0, 1, 2)) -> Iterator[Descriptor]:
    for number in set(map(int, os.listdir("/proc/self/fd"))).difference(ignored):
        # The listing has its own descriptor too.
        with contextlib.suppress(OSError):
            yield Descriptor(number, os.fstat(number), fcntl.fcntl(number, fcntl.F_GETFL))


def _count_descriptors() -> int:
    """Linux before 6.2 reports no size, and needs the slower listing."""
    return os.stat("/proc/self/fd").st_size or len(os.listdir("/proc/self/fd"))


def path_of(descriptor: int) -> str:
    return "(without a path)" if descriptor == _NO_DESCRIPTOR else os.readlink(f"/proc/self/fd/{descriptor}")


def open_files(objects: list[Any]) -> dict[Any, int]:
    """The open files among the objects, with their descriptors."""
    # An `isinstance` check would call the hooks of proxy objects.
    kinds = {kind for kind in set(map(type, objects)) if _FILE_TYPES.intersection(kind.__mro__)}
    files = {}
    for file in [value for value in objects if type(value) in kinds]:
        with contextlib.suppress(ValueError, AttributeError, OSError, NotImplementedError):
            if not file.closed:
                files[file] = _NO_DESCRIPTOR
                files[file] = file.fileno()
    return files


def _is_writable(file: Any) -> bool:
    try:
        return bool(file.writable())
    except ValueError, AttributeError:
        return False


def is_compressed(file: Any) -> bool:
    return type(file).__module__.split(".")[0] in ("gzip", "bz2", "lzma", "compression")


def archives(objects: Iterable[Any]) -> Iterator[tuple[dict[str, Any], list[Any]]]:
    """The attributes and the binary files of each object that can be closed but not flushed, such as a ZIP archive."""
    for owner in objects:
        kind = type(owner)
        can_be_closed = hasattr(kind, "close") and hasattr(kind, "__exit__")
        if can_be_closed and not hasattr(kind, "flush") and not hasattr(kind, "__getattr__"):
            members = getattr(owner, "__dict__", {})
            yield members, [file for file in members.values() if type(file) in (io.BufferedWriter, io.BufferedRandom)]


def _has_overwritten(descriptor: int) -> bool:
    try:
        is_overwriting = fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_ACCMODE | os.O_APPEND) == os.O_WRONLY
        return is_overwriting and os.lseek(descriptor, 0, os.SEEK_CUR) > 0
    except OSError, ValueError:
        return False


class Writers:
    def __init__(self) -> None:
        self.files: weakref.WeakKeyDictionary[Any, int] = weakref.WeakKeyDictionary()
        self._archives: weakref.WeakSet[Any] = weakref.WeakSet()
        self._ignored = {0, 1, 2}
        self._ignored_writers: set[int] = set()
        # The number and inode of each descriptor for which a search has found no object.
        self._without_object: set[tuple[int, int]] = set()
        # While this many descriptors are open, all of them are ignored.
        self._ignored_count = 0

    def add(self, objects: list[Any]) -> None:
        writers = {file: number for file, number in open_files(objects).items() if _is_writable(file)}
        self.files.update(writers)
        if writers:
            self._archives.update(file for _, files in archives(objects) for file in files)

    def ignore_open_descriptors(self) -> None:
        self._ignored.update(descriptor.number for descriptor in descriptors())
        self._ignored_writers = set(self.files.values())
        self._ignored_count = _count_descriptors()

    def update(self) -> None:
        """Forgets the closed files, and finds the new ones."""
        if self.files:
            self.files = weakref.WeakKeyDictionary(open_files(list(self.files)))
        if self._ignored_writers and (closed := self._ignored_writers.difference(self.files.values())):
            # A new file may have taken such a number.
            self._ignored -= closed
            self._ignored_count = 0
        if _count_descriptors() == self._ignored_count:
            return
        for generation in range(_GENERATIONS):
            if not self._unknown():
                return
            self.add(gc.get_objects(generation))
        self._without_object |= self._unknown()

    def _unknown(self) -> set[tuple[int, int]]:
        writable = [found for found in descriptors(self._ignored.union(self.files.values())) if found.is_writable]
        files = [found for found in writable if stat.S_IFMT(found.status.st_mode) in (stat.S_IFREG, stat.S_IFIFO)]
        return {(file.number, file.status.st_ino) for file in files} - self._without_object

    def unfinished(self) -> set[int]:
        """The descriptors of the files that are unreadable until they are closed."""
        return {number for file, number in self.files.items() if is_compressed(file) or file in self._archives}

    def at_risk(self) -> dict[str, bytes]:
        """The paths of its own files that a crash would harm, each with the kind of its report."""
        if not self.files:
            return {}
        own = set(self.files.values()) - self._ignored
        logs = {number for file, number in self.files.items() if number in own and _logs.is_log(file)}
        unfinished = self.unfinished()
        risks = {}
        for number in own:
            if number in unfinished:
                risks[path_of(number)] = _reports.UNFINISHED
            elif _has_overwritten(number):
                risks[path_of(number)] = _reports.OVERWRITTEN_LOG if number in logs else _reports.OVERWRITTEN
        return risks

    def flush(self) -> None:
        for file in (*self.files, sys.stdout, sys.stderr):
            # The file may be closed, or replaced by None.
            with contextlib.suppress(ValueError, AttributeError):
                file.flush()
