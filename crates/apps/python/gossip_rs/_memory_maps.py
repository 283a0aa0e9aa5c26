"""Passes NumPy's read-only memory maps to a spawned process by name, so that all processes share their memory."""

import mmap
import os
import sys
from typing import Any

from ._errors import Error
from ._objects import is_a


def behind(value: Any) -> Any:
    """The memory map that holds an array's data, or None."""
    numpy = sys.modules.get("numpy")
    while numpy and is_a(value, numpy.ndarray):
        if is_a(value, numpy.memmap) and is_a(value.base, mmap.mmap):
            return value
        value = value.base
    return None


def reduce(array: Any, whole: Any) -> Any:
    """Tells `pickle` how to restore an array in the memory map `whole`. NotImplemented makes it copy the data."""
    import numpy

    is_plain = {type(array), type(whole)} <= {numpy.ndarray, numpy.memmap}
    if whole.mode != "r" or not is_plain or array.size == 0:
        return NotImplemented
    path = _current_path(whole.ctypes.data)
    if not os.path.isfile(path):
        return NotImplemented
    if array is whole:
        order = "C" if whole.flags.c_contiguous else "F"
        return _open, (path, os.stat(path).st_ino, whole.dtype, whole.offset, whole.shape, order)
    offset = array.ctypes.data - whole.ctypes.data
    return _view, (type(array), array.shape, array.dtype, whole, offset, array.strides)


def _current_path(address: int) -> str:
    """NumPy's `filename` may name another file by now. The kernel appends "(deleted)" in that case."""
    with open("/proc/self/maps", "rb") as mappings:
        for line in mappings:
            addresses, *_, path = line.rstrip(b"\n").split(maxsplit=5)
            start, end = addresses.split(b"-")
            if int(start, 16) <= address < int(end, 16):
                return os.fsdecode(path)
    return ""


def _open(path: str, inode: int, element_type: Any, *layout: Any) -> Any:
    import numpy

    if os.stat(path).st_ino != inode:
        raise Error(f"the mapped file {path} was replaced during run()")
    return numpy.memmap(path, element_type, "r", *layout)


def _view(kind: Any, *layout: Any) -> Any:
    import numpy

    return numpy.ndarray(*layout).view(kind)
