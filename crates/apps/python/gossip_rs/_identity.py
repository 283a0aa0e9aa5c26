"""Tells a changed function from an unchanged one, on any machine and with any options."""

import functools
import re
import sys
import zlib
from types import CodeType, FunctionType, MethodType
from typing import Any, NamedTuple
lazy import ast
lazy import inspect
lazy import tokenize

from ._objects import bound_to, is_a, used_by
from ._plain import are_scalars

_LABEL = re.compile(r"(\w*)-([0-9a-f]{8})(?:/([\w.]+)/([\w.]*))?")
_DECLARED = "version"


class Label(NamedTuple):
    """Identifies a function. Workers compare the first two fields, and the other two are stored as a note."""

    name: str
    checksum: str
    """Of the code and its bound values, or of the declared version."""
    scheme: str
    """The version of Python, or `_DECLARED`. `code` is comparable only within one scheme."""
    code: str
    """A checksum of the code alone, or the start of the declared version."""

    def __str__(self) -> str:
        return f"{self.name}-{self.checksum}/{self.scheme}/{self.code}"

    def flags(self) -> list[str]:
        return [f"--label={self.name}-{self.checksum}", f"--label-note={self.scheme}/{self.code}"]

    def matches(self, command: str) -> bool:
        return command.partition("/")[0] == f"{self.name}-{self.checksum}"

    def other_cause(self, command: str) -> str | None:
        """Why the same function may have stored a command that does not match. None if it is a different function."""
        match = _LABEL.fullmatch(command)
        stored = Label(*match.groups("")) if match else None
        if stored is None or stored.name != self.name:
            return None
        if _DECLARED in (self.scheme, stored.scheme):
            return None if self.scheme == stored.scheme else "only one of them has version="
        if not stored.scheme:
            has_bound_values = self.checksum != self.code
            return "its code or its bound values differ" if has_bound_values else None
        if stored.code == self.code:
            return "its bound values differ"
        return "the version of Python differs" if stored.scheme != self.scheme else None


def label(function: Any, setup: Any, version: str | None) -> Label:
    name = re.sub(r"\W", "", getattr(function, "__name__", type(function).__name__))[:40]
    if version is not None:
        return Label(name, _checksum([version]), _DECLARED, re.sub(r"[^A-Za-z0-9.]", "_", version)[:40])
    found = [*parts(function), *parts(setup)]
    checksum = _checksum([_describe(part, with_values=True) for part in found])
    code = _checksum([_describe(part, with_values=False) for part in found])
    return Label(name, checksum, f"python{sys.version_info.major}.{sys.version_info.minor}", code)


def is_unknown(command: str) -> bool:
    """Version 0.3 stored the command of its proxy instead of a label."""
    return not command or " -I -S " in command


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


def _describe(part: Any, with_values: bool) -> str:
    if is_a(part, functools.partial):
        return _constants([*part.args, *part.keywords, *part.keywords.values()] if with_values else [])
    if type(part) is FunctionType:
        code = _source(part.__code__) or _instructions(part.__code__)
        return code + _constants(bound_to(part) if with_values else [])
    return str(getattr(part, "__name__", type(part).__name__))


def _constants(values: list[Any]) -> str:
    """Other values may change while the function stays the same, as a cache does."""
    return repr([value for value in values if are_scalars(value if type(value) is tuple else [value])])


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
