"""Copies a worker function and its `setup` to a spawned process.

`cloudpickle` refers to a function by name if it can be imported. It copies any other, such as a decorated or nested
one, and gives it globals of its own. So if the new process imports the module of the function or of `setup`, that
module's variables would exist twice. Here, the copied functions and variables become part of the imported module.
"""

import contextlib
import functools
import importlib
import io
import os
import pickle
import sys
from types import FunctionType, LazyImportType, ModuleType
from typing import Any, BinaryIO, NewType, ParamSpec, TypeAliasType, TypeVarTuple

import cloudpickle  # type: ignore[import-untyped]

from . import _memory_maps
from ._objects import is_a, names_in
from ._serve import Handler

_CACHED_FUNCTION = type(functools.cache(len))
# `cloudpickle` refers to these by name, even if their module cannot be imported.
_ALWAYS_BY_NAME = (_CACHED_FUNCTION, sentinel, TypeAliasType, NewType, ParamSpec, TypeVarTuple)
_IMPORTABLE = (FunctionType, type, *_ALWAYS_BY_NAME)


def dump(handler: Handler, file: BinaryIO) -> None:
    start = file.tell()
    pickler = _Pickler(file)
    pickler.dump((handler, {}))
    shared = pickler.imported & {_module_name(handler.function), _module_name(handler.setup)}
    if not shared:
        return

    # Only now is it known what is imported and what is copied, so a second pass replaces the first.
    sent = set(pickler.memo.copy())
    file.seek(start)
    file.truncate()
    pickler = _Pickler(file)
    variables = {}
    for module in shared:
        members = _globals_of(module)
        pickler.globals_ref[id(members)] = _ImportedGlobals(module)
        variables[module] = {name: value for name, value in members.items() if id(value) in sent}
    pickler.dump((handler, variables))


def load(file: BinaryIO) -> Handler:
    loaded: tuple[Handler, dict[str, dict[str, Any]]] = pickle.load(file)
    handler, variables = loaded
    for module, members in variables.items():
        _globals_of(module).update(members)
    return handler


def _module_name(function: Any) -> str | None:
    """None for the main script and other modules that cannot be imported."""
    if is_a(function, functools.partial):
        return _module_name(function.func)
    name = getattr(function, "__module__", "__main__")
    return name if name != "__main__" and getattr(sys.modules.get(name), "__spec__", None) else None


def _globals_of(module: str) -> dict[str, Any]:
    return vars(importlib.import_module(module))


def _resolve_lazy_imports(function: FunctionType) -> None:
    """`cloudpickle` cannot copy a pending import, and finds only those submodules that are loaded."""
    names = set(names_in(function.__code__))
    variables = function.__globals__
    for name in names:
        if is_a(variables.get(name), LazyImportType):
            variables[name] = variables[name].resolve()

    submodules = [module for module in sys.lazy_modules if "." in module and names.issuperset(module.split("."))]
    for module in submodules:
        # `lazy from a import b` lists `a.b`, even if that is no module.
        with contextlib.suppress(ModuleNotFoundError):
            importlib.import_module(module)


def _reduce_to_copy(value: Any) -> tuple[Any, ...]:
    """Describes how to create an object of `_ALWAYS_BY_NAME` again."""
    if is_a(value, _CACHED_FUNCTION):
        return _cached, (value.__wrapped__, value.cache_parameters())
    if is_a(value, sentinel):
        return functools.partial(sentinel, repr=repr(value)), (value.__name__,)
    if is_a(value, TypeAliasType):
        return functools.partial(TypeAliasType, type_params=value.__type_params__), (value.__name__, value.__value__)
    if is_a(value, NewType):
        return NewType, (value.__name__, value.__supertype__)
    return type(value), (value.__name__,)


def _cached(function: FunctionType, parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


class _ImportedGlobals:
    """Becomes the globals of a module when it is loaded."""

    def __init__(self, module: str) -> None:
        self._module = module

    def __reduce__(self) -> tuple[Any, ...]:
        return _globals_of, (self._module,)


class _Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
    def __init__(self, file: BinaryIO) -> None:
        super().__init__(file)
        self.imported: set[str] = set()

    def reducer_override(self, value: Any) -> Any:
        memory_map = _memory_maps.behind(value)
        is_writable_map = memory_map is not None and memory_map.mode in ("r+", "w+")
        is_text_file = is_a(value, io.TextIOWrapper) and value not in (sys.stdout, sys.stderr)
        if is_writable_map or is_text_file:
            raise pickle.PicklingError(f"a copy of this {type(value).__name__} would not use its file")
        if memory_map is not None:
            return _memory_maps.reduce(value, memory_map)
        if value is os.environ:
            return getattr, (os, "environ")
        if is_a(value, _ALWAYS_BY_NAME) and _module_name(value) is None:
            return _reduce_to_copy(value)

        is_copied_function = is_a(value, FunctionType) and super().reducer_override(value) is not NotImplemented
        if is_copied_function:
            _resolve_lazy_imports(value)

        reduced = super().reducer_override(value)
        if is_a(value, ModuleType):
            self.imported.add(value.__name__)
        elif reduced is NotImplemented and is_a(value, _IMPORTABLE):
            self.imported.add(value.__module__)
        return reduced
