"""Reduces values to JSON. A value either keeps all of its data, or is refused."""

import json
import os
from collections.abc import Iterable, Sequence
from typing import Any

from ._errors import Warn

_SCALARS = {str, int, float, bool, type(None)}

# The NumPy kinds that `tolist()` preserves: booleans, numbers, text and objects. It drops units and field names.
_LISTABLE_KINDS = "biufUTO"

_encode = json.JSONEncoder(separators=(",", ":")).encode
_encode_scalars = json.JSONEncoder(separators=("\n", ":")).encode


class Unstorable(TypeError):
    """A value has a type that cannot be stored."""


def are_scalars(values: Iterable[Any]) -> bool:
    return set(map(type, values)) <= _SCALARS


def labels(value: Any) -> list[Any] | None:
    """The labels of a collection's elements, unless they are just their positions."""
    keys = list(value.keys()) if hasattr(value, "keys") else []
    are_positions = keys == list(range(len(keys))) and bool not in map(type, keys)
    return None if are_positions else keys


def _are_row_numbers(keys: Any) -> bool:
    """Whether labels look like those that remain when a table is filtered."""
    numbers = list(keys)
    return getattr(keys, "name", None) is None and set(map(type, numbers)) == {int} and numbers == sorted(numbers)


def with_string_keys(value: dict[Any, Any]) -> dict[str, Any]:
    """Spells each key as JSON does."""
    converted = {}
    for key, element in value.items():
        if key is not None and not isinstance(key, (str, int, float)):
            raise refusal(key, " as a key in JSON. Convert it to a string")
        converted[key if isinstance(key, str) else _encode(key)] = element
    if len(converted) < len(value):
        raise refusal(value, ", because two of its keys would become equal")
    return converted


def refusal(value: Any, problem: str) -> Unstorable:
    return Unstorable(f"a value of type {type(value).__name__} cannot be stored{problem}")


def listed(value: Any) -> Any:
    """Converts an array or a number of a library such as NumPy, pandas or PyTorch."""
    element_type = getattr(value, "dtype", None)
    converted = value.tolist()
    if getattr(element_type, "kind", "O") not in _LISTABLE_KINDS or type(converted) is type(value):
        raise refusal(value, f" with data of type {element_type}. Convert it to plain numbers or strings")
    return converted


def from_lines(text: str, **options: Any) -> list[Any]:
    values: list[Any] = json.loads("[" + text.rstrip("\n").replace("\n", ",") + "]", **options)
    return values


class Encoder:
    def __init__(self, warn: Warn) -> None:
        self._warn = warn

    def to_lines(self, values: Sequence[Any]) -> str:
        """One line of JSON for each value."""
        if are_scalars(values):
            # One call for all values is much faster.
            return _encode_scalars(list(values))[1:-1] + "\n"
        return "\n".join(_encode(self.plain(value)) for value in values) + "\n"

    def plain(self, value: Any) -> Any:
        if value is None or isinstance(value, (str, int, float)):
            return value
        if isinstance(value, (list, tuple)):
            return value if are_scalars(value) else [self.plain(element) for element in value]
        if isinstance(value, dict):
            return self.dictionary(value)
        if isinstance(value, frozendict):
            return self.dictionary(dict(value))
        if hasattr(value, "tolist"):
            return self.array(value)
        if isinstance(value, os.PathLike):
            return os.fsdecode(value)
        raise refusal(value, " as JSON. Convert it to numbers, strings, lists or dictionaries")

    def dictionary(self, value: dict[Any, Any]) -> Any:
        if not all(isinstance(key, str) for key in value):
            value = with_string_keys(value)
            self._warn("an item has keys that are not strings. The function gets them as strings")
        return {key: self.plain(element) for key, element in value.items()}

    def array(self, value: Any) -> Any:
        if labels(value) is not None:
            if not _are_row_numbers(value.keys()):
                raise refusal(value, " without losing its labels. Use to_dict() or tolist()")
            self._warn(f"a {type(value).__name__} is stored without its row numbers. Use to_dict() or tolist()")
        return self.plain(listed(value))
