"""Converts items and results between Python values and text."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._errors import Error

_SCALARS = {str, int, float, bool, type(None)}


def _plain(value: Any) -> Any:
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    # The arrays and numbers of NumPy and PyTorch.
    if hasattr(value, "tolist"):
        return value.tolist()
    raise TypeError(f"a value of type {type(value).__name__} cannot be stored as JSON")


_encode = json.JSONEncoder(separators=(",", ":"), default=_plain).encode
_encode_scalars = json.JSONEncoder(separators=("\n", ":")).encode


def to_lines(values: Sequence[Any]) -> str:
    """One line of JSON for each value."""
    if set(map(type, values)) <= _SCALARS:
        # One call for all values is much faster.
        return _encode_scalars(list(values))[1:-1] + "\n"
    return "\n".join(map(_encode, values)) + "\n"


def from_lines(text: str) -> list[Any]:
    values: list[Any] = json.loads("[" + text.rstrip("\n").replace("\n", ",") + "]")
    return values


def to_input(items: Iterable[Any]) -> tuple[list[str], bytes, int]:
    """The flags and the stdin of `run create`, and the number of items."""
    if isinstance(items, range) and items.step == 1 and items:
        return [f"--ids={items.start}..{items.stop}"], b"", items.stop - items.start
    # A set's order differs between processes, and a data frame yields its column names.
    if isinstance(items, (str, bytes, os.PathLike, set, frozenset, Mapping)) or hasattr(items, "columns"):
        raise TypeError(f"items must be a list or another ordered collection, not a {type(items).__name__}")
    values = list(items)
    if not values:
        raise ValueError("there are no items")
    if set(map(type, values)) != {str}:
        values = [os.fsdecode(value) if isinstance(value, os.PathLike) else value for value in values]
    try:
        text = "\0".join(values)
    except TypeError:
        text = None
    # A plain list drops empty items, and treats these characters specially.
    if text and all(values) and text.count("\0") == len(values) - 1 and not any(c in text for c in "\n\r\ufeff"):
        return ["--lines=-"], text.encode(errors="surrogateescape") + b"\0", len(values)
    return ["--jsonl=-"], to_lines(values).encode(), len(values)


def of_request(request: dict[str, Any], kind: str) -> list[Any]:
    """The items of a request, for a job of this kind."""
    items: list[Any] = request["items"]
    if kind == "ids":
        return list(range(int(request["from"]), int(request["to"])))
    if kind == "uuids":
        return list(zip(items, [*items[1:], request["to"]]))
    if kind == "jsonl":
        # Unlike `fields`, the text keeps the order of keys and every digit of a number.
        return from_lines("\n".join(items))
    if "fields" in request:
        return list(request["fields"])
    if "hex" in request:
        return [bytes.fromhex(digits).decode(errors="surrogateescape") for digits in request["hex"]]
    return items


def of_results(lines: bytes, total: int) -> list[Any]:
    """The values in the output of `run results --json`. A skipped item has None."""
    values: list[Any] = [None] * total
    for record in from_lines(lines.decode()):
        start, count = record["position"], record["items"]
        try:
            stored = from_lines(record["output"])
        except (KeyError, ValueError):
            stored = []
        if len(stored) != count:
            raise Error(f"the result at position {start} is not one line of JSON per item; another program wrote it")
        values[start : start + count] = stored
    return values
