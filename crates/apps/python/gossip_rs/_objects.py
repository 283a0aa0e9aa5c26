"""Finds the objects that a function uses, without reading the data that it holds."""

import gc
from collections import deque
from collections.abc import Iterable, Iterator
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any

# A longer collection is data. Reading it would take time, and a fork would copy its memory.
_MAX_ELEMENTS = 1_000
_MAX_OBJECTS = 20_000
_COLLECTIONS = (list, tuple, dict, frozendict, set, frozenset, deque)
_ATOMS = {str, bytes, int, float, bool, type(None), CodeType, FrameType}


def is_a(value: Any, kinds: type | tuple[type, ...]) -> bool:
    """Unlike `isinstance`, this calls no hook of a proxy object."""
    return issubclass(type(value), kinds)


def nearby(roots: Iterable[Any]) -> list[Any]:
    """The objects that the roots lead to, nearest first."""
    found = list(roots)
    seen = set(map(id, found))
    position = 0
    while position < len(found) < _MAX_OBJECTS:
        for value in _references(found[position]):
            if type(value) not in _ATOMS and id(value) not in seen:
                seen.add(id(value))
                found.append(value)
        position += 1
    return found


def used_by(function: FunctionType) -> list[Any]:
    """The values of the outer variables that a function names, also of those in other modules."""
    names = dict.fromkeys(names_in(function.__code__))
    values = [function.__globals__[name] for name in names if name in function.__globals__]
    values += bound_to(function)
    for module in [value for value in values if type(value) is ModuleType]:
        values += [vars(module)[name] for name in names if name in vars(module)]
    return values


def bound_to(function: FunctionType) -> list[Any]:
    """The values in a function's closure, and its defaults."""
    closure = gc.get_referents(*function.__closure__ or ())
    return [*closure, *(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]


def names_in(code: CodeType) -> Iterator[str]:
    """The names of the global variables and the attributes that the code uses."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


def _references(value: Any) -> list[Any]:
    if type(value) is FunctionType:
        return used_by(value)
    is_data = is_a(value, _COLLECTIONS) and _length(value) > _MAX_ELEMENTS
    return [] if is_data or is_a(value, ModuleType) else gc.get_referents(value)


def _length(collection: Any) -> int:
    """The `__len__` of a subclass may load data, or fail."""
    return next(kind.__len__(collection) for kind in _COLLECTIONS if is_a(collection, kind))
