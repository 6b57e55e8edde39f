"""Find a handler's calls of its `external` argument in its source code."""

from __future__ import annotations

import ast
import inspect
import textwrap
from typing import Any

METHODS = ("create_once", "lookup", "forget")


def external_calls(function: Any) -> list[tuple[str, str | None]]:
    """Return the method and, if it is a literal, the field of each call. Calls in other functions are not found."""
    try:
        tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
    except (OSError, TypeError, SyntaxError):
        return []
    found: list[tuple[str, str | None]] = []
    for node in ast.walk(tree):
        match node:
            case ast.Call(func=ast.Attribute(value=ast.Name(id="external"), attr=method)) if method in METHODS:
                fields = [*node.args[:1], *(one.value for one in node.keywords if one.arg == "field")]
                found.append((method, next((str(one.value) for one in fields if isinstance(one, ast.Constant)), None)))
    return found
