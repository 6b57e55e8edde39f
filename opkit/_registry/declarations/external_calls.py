"""Find a handler's calls of its `external` argument in its source code."""

import ast
from typing import Any

from opkit._registry.declarations.source import is_variable, nodes_of

_METHODS = ("create_once", "lookup", "forget")


def external_calls(function: Any) -> list[tuple[str, str | None]]:
    """Return the method and, if it is a literal, the field of each call. Calls in other functions are not found."""
    found: list[tuple[str, str | None]] = []
    for node in nodes_of(function):
        match node:
            case ast.Call(func=ast.Attribute(value=ast.Name(id="external"), attr=method)) if method in _METHODS:
                fields = [*node.args[:1], *(keyword.value for keyword in node.keywords if keyword.arg == "field")]
                literals = (str(field.value) for field in fields if isinstance(field, ast.Constant))
                found.append((method, next(literals, None)))
    return found


def shows_all_fields(function: Any) -> bool:
    """Return whether a function's source is available, and neither passes `external` on nor computes a field."""
    nodes = nodes_of(function)
    uses = sum(is_variable(node, "external") for node in nodes)
    return bool(nodes) and uses == sum(field is not None for _, field in external_calls(function))
