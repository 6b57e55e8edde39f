"""Find how a handler uses its arguments in its source code. Other functions that it calls are not examined."""

import ast
import inspect
import textwrap
from typing import Any

_EXTERNAL_METHODS = ("create_once", "lookup", "forget")


def nodes_of(function: Any) -> list[ast.AST]:
    """Return the nodes of a function's syntax tree, or none if its source is unavailable."""
    try:
        return list(ast.walk(ast.parse(textwrap.dedent(inspect.getsource(function)))))
    except OSError, TypeError, SyntaxError:
        return []


def attributes_of(nodes: list[ast.AST], variable: str) -> list[str]:
    """Return the attribute of each expression `variable.attribute`."""
    return [node.attr for node in nodes if isinstance(node, ast.Attribute) and is_variable(node.value, variable)]


def is_variable(node: ast.AST, variable: str) -> bool:
    return isinstance(node, ast.Name) and node.id == variable


def is_rebound(nodes: list[ast.AST], parameter: str) -> bool:
    """Return whether a parameter's name may stand for another value somewhere in its function."""
    return sum(_bound_name(node) == parameter for node in nodes) > 1


def _bound_name(node: ast.AST) -> str | None:
    match node:
        case ast.arg(arg=name) | ast.Name(id=name, ctx=ast.Store()):
            return name
        case ast.alias():
            return node.asname or node.name
        case ast.MatchAs() | ast.ExceptHandler():
            return node.name
    return None


def external_calls(function: Any) -> list[tuple[str, str | None]]:
    """Return the method and, if it is a literal, the field of each call. Calls in other functions are not found."""
    found: list[tuple[str, str | None]] = []
    for node in nodes_of(function):
        match node:
            case ast.Call(func=ast.Attribute(value=ast.Name(id="external"), attr=method)) if (
                method in _EXTERNAL_METHODS
            ):
                fields = [*node.args[:1], *(keyword.value for keyword in node.keywords if keyword.arg == "field")]
                literals = (str(field.value) for field in fields if isinstance(field, ast.Constant))
                found.append((method, next(literals, None)))
    return found


def shows_all_fields(function: Any) -> bool:
    """Return whether a function's source is available, and neither passes `external` on nor computes a field."""
    nodes = nodes_of(function)
    uses = sum(is_variable(node, "external") for node in nodes)
    return bool(nodes) and uses == sum(field is not None for _, field in external_calls(function))
