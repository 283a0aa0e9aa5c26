"""Tells a changed function from an unchanged one, on any machine and with any options."""

import functools
import re
import zlib
from collections.abc import Callable
from types import CodeType, FunctionType, MethodType
from typing import Any, NamedTuple
lazy import ast
lazy import inspect
lazy import tokenize

from . import _constants
from ._objects import bound_to, is_a, used_by

# How `gossipctl` shows the hash of a label or a command.
_HASH = re.compile(r"\b[0-9a-f]{8}\b")


class Identity(NamedTuple):
    # The values for `--label`. The first is stored, and the items that any of them has finished are accepted.
    labels: list[str]
    # The value for `--label-note`. A worker whose own label it is accepts the items too.
    note: str


def identify(function: Any, setup: Any, version: str | None) -> Identity:
    name = re.sub(r"\W", "", getattr(function, "__name__", type(function).__name__))[:40]
    if version is not None:
        return Identity([f"{name}-{_checksum([version])}", *_HASH.findall(version)], f"version/{version}")

    found = [*parts(function), *parts(setup)]
    code = [_describe(part) for part in found]
    functions = [part for part in found if type(part) is FunctionType]

    def label(describe: Callable[[FunctionType], str]) -> str:
        return f"{name}-{_checksum([*code, 'constants', *map(describe, functions)])}"

    # A script and a notebook compare only what the notebook knows.
    in_notebook = label(_constants.describe_in_notebook)
    # Versions up to 0.7 have stored the checksum of the code alone.
    released = f"{name}-{_checksum(code)}"
    return Identity([label(_constants.describe), in_notebook, released], in_notebook)


def accepts(labels: list[str], finisher: dict[str, str]) -> bool:
    """Whether `gossipctl work` with these labels counts the finisher's items as its own."""
    return finisher["command"] in labels or finisher["hash"] in labels or finisher["label_note"] == labels[0]


def is_unknown(command: str) -> bool:
    """Version 0.3 stored the command of its proxy instead of a label."""
    return " -I -S " in command


def _checksum(texts: list[str]) -> str:
    data = "\0".join(texts).encode(errors="backslashreplace")
    return f"{zlib.crc32(data):08x}"


def parts(root: Any) -> list[Any]:
    """A callable, the callables that it wraps, and the functions of the same module that those use."""
    found = [root]
    position = 0
    while position < len(found):
        for part in _inner(found[position]):
            if not any(part is other for other in found):
                found.append(part)
        position += 1
    return found


def _inner(value: Any) -> list[Any]:
    if is_a(value, functools.partial):
        return [value.func, *filter(callable, [*value.args, *value.keywords.values()])]
    if type(value) is MethodType:
        return [value.__func__]
    if type(value) is FunctionType:
        forms = [form for used in used_by(value) for form in (used, _undecorated(used))]
        functions = [form for form in forms if type(form) is FunctionType]
        helpers = [function for function in functions if function.__globals__ is value.__globals__]
        return [*filter(callable, bound_to(value)), *helpers]
    inner = getattr(value, "__wrapped__", type(value).__call__)
    return [inner] if type(inner) is FunctionType else []


def _undecorated(value: Any) -> Any:
    # A static lookup runs no code of a proxy object.
    while callable(value) and (inner := inspect.getattr_static(value, "__wrapped__", value)) is not value:
        value = inner
    return value


def _describe(part: Any) -> str:
    if is_a(part, functools.partial):
        return _constants.describe_values([*part.args, *part.keywords, *part.keywords.values()])
    if type(part) is FunctionType:
        code = _source(part.__code__) or _instructions(part.__code__)
        return code + _constants.describe_values(bound_to(part))
    return str(getattr(part, "__name__", type(part).__name__))


def _source(code: CodeType) -> str | None:
    """The definition without decorators, comments and layout. Unlike bytecode, it rarely depends on the Python version."""
    if code.co_name == "<lambda>":
        return None
    try:
        source = inspect.getsource(code)
        tree = ast.parse("if True:\n" + source if source[:1].isspace() else source)
    except OSError, SyntaxError, tokenize.TokenError:
        return None
    for node in ast.walk(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name == code.co_name:
            node.decorator_list = []
            return ast.unparse(node)
    return None


def _instructions(value: Any) -> str:
    if isinstance(value, CodeType):
        return repr([value.co_code, value.co_names, *map(_instructions, value.co_consts)])
    # The order of a set differs between processes.
    return repr(sorted(map(repr, value)) if isinstance(value, frozenset) else value)
