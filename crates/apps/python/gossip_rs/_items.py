"""Converts items between Python values and the text of `gossipctl`."""

import os
from collections.abc import Iterable, Mapping
from typing import Any

from ._errors import once, print_warning
from ._plain import Encoder, from_lines


def is_sequence(value: Any) -> bool:
    """Whether iterating a value gives its elements, in the same order in every process."""
    is_iterable = isinstance(value, Iterable) or hasattr(value, "__getitem__")
    is_single = isinstance(value, (str, bytes, bytearray, os.PathLike)) or getattr(value, "ndim", None) == 0
    # A table gives its columns or their names. The result of a query has a method of that name, and gives rows.
    is_table = hasattr(value, "columns") and not callable(value.columns)
    return is_iterable and not (is_single or is_table or isinstance(value, (set, frozenset, Mapping)))


def to_input(items: Iterable[Any]) -> tuple[list[str], bytes, int]:
    """The flags and the stdin of `run create`, and the number of items."""
    if isinstance(items, range) and items.step == 1 and items:
        return [f"--ids={items.start}..{items.stop}"], b"", items.stop - items.start
    if not is_sequence(items):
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
    return ["--jsonl=-"], Encoder(once(print_warning)).to_lines(values).encode(), len(values)


def of_request(request: dict[str, Any], kind: str) -> list[Any]:
    """The items of a request, for a job of this kind."""
    items: list[Any] = request["items"]
    if kind == "ids":
        return list(range(int(request["from"]), int(request["to"])))
    if kind == "uuids":
        return list(zip(items, [*items[1:], request["to"]]))
    if kind == "jsonl":
        # Unlike `fields`, the text keeps the order of nested keys and every digit of a number.
        return from_lines("\n".join(items))
    if "fields" in request:
        return list(request["fields"])
    if "hex" in request:
        return [bytes.fromhex(digits).decode(errors="surrogateescape") for digits in request["hex"]]
    return items
