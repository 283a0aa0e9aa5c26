"""Describes the constants that a function reads, so that an edit to one of them changes its checksum."""

import itertools
import os
import sys
from collections.abc import Iterator
from types import CodeType, FrameType, FunctionType
from typing import Any
lazy import ast
lazy import dis

from ._objects import names_in
from ._plain import are_scalars

_LITERALS = ("LOAD_CONST", "LOAD_COMMON_CONSTANT", "LOAD_SMALL_INT")


def describe(function: FunctionType) -> str:
    """The statements that define the function's global variables, and the variables in those.

    Unlike a value, a statement is the same on every machine, even if it reads the host's name or the time.
    Without a source file, as in a notebook or with `python -c`, the values count.
    """
    code = function.__code__
    if function.__globals__.get("__file__") != code.co_filename or not os.path.isfile(code.co_filename):
        return _describe_globals(function)
    names = set(_global_names(code))
    return "\n".join(_definitions(code.co_filename, names, set(names_in(code)), importers=()))


def describe_in_notebook(function: FunctionType) -> str:
    """The result of `describe` if the main script had no source file."""
    is_in_script = function.__globals__.get("__name__") == "__main__"
    return _describe_globals(function) if is_in_script else describe(function)


def _describe_globals(function: FunctionType) -> str:
    """The global numbers and strings that the function reads."""
    variables = function.__globals__
    names = variables.keys() & _global_names(function.__code__)
    constants = names - set(_computed_names(variables))
    return describe_values([variables[name] for name in sorted(constants)])


def describe_values(values: list[Any]) -> str:
    """Other values may change while the function stays the same, as a cache does."""
    return repr([value for value in values if are_scalars(value if type(value) is tuple else [value])])


def _global_names(code: CodeType) -> Iterator[str]:
    for instruction in dis.get_instructions(code):
        if instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME"):
            yield instruction.argval
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _global_names(constant)


def _computed_names(variables: dict[str, Any]) -> Iterator[str]:
    """The variables that the running script sets to anything but a literal, so that they may differ between machines."""
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if frame.f_globals is variables:
            steps = [step for step in dis.get_instructions(frame.f_code) if step.opname != "EXTENDED_ARG"]
            for load, store in itertools.pairwise(steps):
                if store.opname in ("STORE_NAME", "STORE_GLOBAL") and load.opname not in _LITERALS:
                    yield store.argval
        frame = frame.f_back


def _definitions(path: str, names: set[str], attributes: set[str], importers: tuple[str, ...]) -> Iterator[str]:
    """Follows imports of files in the same folder. An installed library may differ between machines."""
    statements = [] if path in importers else list(_statements(_parse(path)))
    selected: list[ast.stmt] = []
    while found := [node for node in statements if node not in selected and names.intersection(_defined_by(node))]:
        selected += found
        parts = [part for node in found for part in ast.walk(node)]
        names = names | {part.id for part in parts if isinstance(part, ast.Name)}
        attributes = attributes | {part.attr for part in parts if isinstance(part, ast.Attribute)}
    yield from (ast.unparse(node) for node in statements if node in selected)

    for module, imported in _imports(statements, names, attributes):
        file = os.path.join(os.path.dirname(path), *module.split(".")) + ".py"
        yield from _definitions(file, imported, attributes, (*importers, path))


def _imports(statements: list[ast.stmt], names: set[str], attributes: set[str]) -> Iterator[tuple[str, set[str]]]:
    """The modules that some of the names come from, each with the names to look up there."""
    for node in statements:
        if isinstance(node, ast.Import):
            for alias in node.names:
                if (alias.asname or alias.name.partition(".")[0]) in names:
                    yield alias.name, attributes
        elif isinstance(node, ast.ImportFrom) and node.module:
            for alias in node.names:
                if alias.name == "*":
                    yield node.module, names
                elif (alias.asname or alias.name) in names:
                    yield node.module, {alias.name}


def _parse(path: str) -> ast.Module:
    """A file that is missing or invalid has no statements."""
    try:
        with open(path, "rb") as file:
            return ast.parse(file.read())
    except OSError, SyntaxError:
        return ast.parse("")


def _statements(parent: ast.AST) -> Iterator[ast.stmt]:
    """The statements in the module's own scope, also inside blocks such as `if __name__ == "__main__":`."""
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            # The options of a worker do not change its results.
            node.decorator_list = []
            yield node
        elif isinstance(node, (ast.ClassDef, ast.Assign, ast.AnnAssign, ast.AugAssign, ast.Import, ast.ImportFrom)):
            yield node
        else:
            yield from _statements(node)


def _defined_by(node: ast.AST) -> list[str]:
    """The variables that a statement or its target sets or changes."""
    match node:
        case ast.Name(id=name) | ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
            return [name]
        case ast.Assign(targets=targets) | ast.Tuple(elts=targets) | ast.List(elts=targets):
            return [name for target in targets for name in _defined_by(target)]
        case ast.AnnAssign(target=inner) | ast.AugAssign(target=inner):
            return _defined_by(inner)
        case ast.Subscript(value=container) | ast.Attribute(value=container) | ast.Starred(value=container):
            return _defined_by(container)
    return []
