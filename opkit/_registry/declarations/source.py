"""Find how a handler uses its arguments in its source code. Other functions that it calls are not examined."""

import ast
import inspect
import textwrap
from typing import Any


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
    """Return whether a node is the variable itself."""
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
