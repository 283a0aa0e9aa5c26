"""The stored output of one call of a worker function.

It is one line of JSON for each item. If JSON is not enough, it is `_MAGIC`, those lines, a NUL and the array data.
Only then do two kinds of object in the lines have a special meaning:

    {"$array":[KIND,SIZE,SHAPE,OFFSET]}   little-endian elements of NumPy's KIND and SIZE, row by row
    {"$pairs":[[KEY,VALUE],...]}          a dictionary with keys that JSON cannot have

`gossipctl run results` prints such an array as a list. Nothing is pickled, so reading a shared folder runs no code.
"""

import contextlib
import math
import struct
import sys
from collections.abc import Callable, Sequence
from typing import Any

from . import _plain
from ._errors import Warn

ConvertKeys = Callable[[dict[Any, Any]], dict[Any, Any]]

_MAGIC = b"\0gossip-values 1\n"
_TAGS = ("$array", "$pairs")

# The format of `struct` for each kind and size.
_FORMATS = {
    "b": {1: "?"},
    "i": {1: "b", 2: "h", 4: "i", 8: "q"},
    "u": {1: "B", 2: "H", 4: "I", 8: "Q"},
    "f": {2: "e", 4: "f", 8: "d"},
}


def encode(values: Sequence[Any], warn: Warn) -> str | bytes:
    encoder = _Encoder(warn)
    lines = encoder.to_lines(values)
    return b"".join([_MAGIC, lines.encode(), b"\0", encoder.data]) if encoder.has_tags else lines


def encode_rows(array: Any) -> bytes:
    """Like `encode` for the rows of an array from `as_numeric`, but much faster."""
    shape = ",".join(map(str, array.shape[1:]))
    line = f'{{"$array":["{array.dtype.kind}",{array.itemsize},[{shape}],%d]}}\n'.encode()
    lines = [line % offset for offset in range(0, array.nbytes, array[0].nbytes)]
    return b"".join([_MAGIC, *lines, b"\0", array.tobytes()])


def decode(output: bytes, arrays: bool, convert_keys: ConvertKeys) -> list[Any]:
    """Without `arrays`, an array becomes a list, and NumPy is not needed."""
    if not output.startswith(_MAGIC):
        return _plain.from_lines(output.decode())
    end = output.index(b"\0", len(_MAGIC))
    data = memoryview(output)[end + 1 :]

    def restore(members: dict[str, Any]) -> Any:
        if "$array" in members:
            return (_to_array if arrays else _to_list)(data, *members["$array"])
        if "$pairs" in members:
            return convert_keys({_to_key(key): value for key, value in members["$pairs"]})
        return members

    return _plain.from_lines(output[len(_MAGIC) : end].decode(), object_hook=restore)


class _Encoder(_plain.Encoder):
    def __init__(self, warn: Warn) -> None:
        super().__init__(warn)
        self.data = bytearray()
        self.has_tags = False

    def dictionary(self, value: dict[Any, Any]) -> Any:
        if all(isinstance(key, str) and key not in _TAGS for key in value):
            return super().dictionary(value)
        keys = [_to_key(_plain.Encoder(self._warn).plain(key)) for key in value]
        if len(set(keys)) < len(keys):
            raise _plain.refusal(value, ", because two of its keys would become equal")
        self.has_tags = True
        return {"$pairs": [[key, self.plain(element)] for key, element in zip(keys, value.values())]}

    def array(self, value: Any) -> Any:
        array = as_numeric(value)
        if array is None:
            return super().array(value)
        reference = [array.dtype.kind, array.itemsize, array.shape, len(self.data)]
        self.data += array.tobytes()
        self.has_tags = True
        return {"$array": reference}


def as_numeric(value: Any) -> Any:
    """The value as a little-endian NumPy array, or None if it cannot be stored in binary."""
    array = _as_numpy(value)
    is_numeric = array is not None and array.itemsize in _FORMATS.get(array.dtype.kind, ())
    if not is_numeric or array.ndim == 0 or 0 in array.shape[1:]:
        return None
    return array.astype(array.dtype.newbyteorder("<"), copy=False)


def _as_numpy(value: Any) -> Any:
    """Returns None unless the value has nothing but elements. A subclass of NumPy's array may have a mask or a unit."""
    numpy = sys.modules.get("numpy")
    if numpy is None:
        return None
    if isinstance(value, numpy.ndarray):
        return value if type(value) in (numpy.ndarray, numpy.memmap) else None
    if hasattr(value, "__dlpack__"):
        # This fails for a tensor on a GPU, for example.
        with contextlib.suppress(Exception):
            return numpy.from_dlpack(value)
    return None


def _to_key(key: Any) -> Any:
    return tuple(map(_to_key, key)) if isinstance(key, (list, tuple)) else key


def _to_array(data: memoryview, kind: str, size: int, shape: list[int], offset: int) -> Any:
    import numpy

    # The copy is aligned and writable, and does not keep the whole batch in memory.
    return numpy.ndarray(shape, f"<{kind}{size}", data, offset).copy()


def _to_list(data: memoryview, kind: str, size: int, shape: list[int], offset: int) -> Any:
    elements = list(struct.unpack_from(f"<{math.prod(shape)}{_FORMATS[kind][size]}", data, offset))
    for length in reversed(shape[1:]):
        elements = [elements[start : start + length] for start in range(0, len(elements), length)]
    return elements
