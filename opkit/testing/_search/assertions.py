"""
Let a run continue after a failed assertion, so that the later ones are checked too.

During a search, the functions of the test's module run with a `with` block around each assertion.
"""

import ast
import contextlib
import copy
import functools
import inspect
from collections.abc import Callable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any

from _pytest.assertion.rewrite import rewrite_asserts

from opkit._registry.loader.source_files import file_of, source_of

_GUARD = "@opkit_guard"


class _Guarding(ast.NodeTransformer):
    """Put a guard around each part of an `assert` statement, and around each call, which may be a helper's."""

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        return self._guarded(node, node) if isinstance(node.value, ast.Call | ast.Await) else node

    def visit_Assert(self, node: ast.Assert) -> list[ast.AST]:
        if isinstance(node.test, ast.BoolOp) and isinstance(node.test.op, ast.And):
            parts = [ast.copy_location(ast.Assert(part, copy.deepcopy(node.msg)), node) for part in node.test.values]
            return [statement for part in parts for statement in self.visit_Assert(part)]
        return [self._guarded(node, ast.Assert(node.test, None))]

    def _guarded(self, statement: ast.stmt, shown: ast.stmt) -> ast.AST:
        guard = ast.Call(ast.Name(_GUARD, ast.Load()), [ast.Constant(ast.unparse(shown))], [])
        return ast.copy_location(ast.With([ast.withitem(guard)], [statement]), statement)


@contextlib.contextmanager
def guarded(module: ModuleType, guard: Callable[[str], contextlib.AbstractContextManager[None]]) -> Iterator[None]:
    """During a `with` block, wrap the assertions of a test module's functions in `guard`, which gets their text."""
    codes = _compiled(module)
    originals = {function: function.__code__ for function in _functions(vars(module), module)}
    vars(module)[_GUARD] = guard
    try:
        for function, code in originals.items():
            function.__code__ = codes.get((code.co_qualname, code.co_firstlineno, code.co_freevars), code)
        yield
    finally:
        for function, code in originals.items():
            function.__code__ = code


@functools.lru_cache(maxsize=1)
def _compiled(module: ModuleType) -> dict[object, CodeType]:
    file = str(file_of(module))
    tree = ast.fix_missing_locations(_Guarding().visit(copy.deepcopy(source_of(module))))
    if "@pytest_ar" in vars(module):  # keep pytest's explanations of failed assertions
        rewrite_asserts(tree, b"", file)
    codes: dict[object, CodeType] = {}
    waiting = [compile(tree, file, "exec", dont_inherit=True)]
    while waiting:
        code = waiting.pop()
        codes[code.co_qualname, code.co_firstlineno, code.co_freevars] = code
        waiting += [one for one in code.co_consts if isinstance(one, CodeType)]
    return codes


def _functions(scope: Any, module: ModuleType) -> Iterator[FunctionType]:
    """Yield the module's own functions, fixtures and methods."""
    for value in list(scope.values()):
        if isinstance(value, type):
            if value.__module__ == module.__name__ and value.__qualname__.rpartition(".")[2] in scope:
                yield from _functions({name: one for name, one in vars(value).items() if one is not value}, module)
        elif "__wrapped__" in getattr(value, "__dict__", ()) or isinstance(value, FunctionType):
            function = inspect.unwrap(value)
            if isinstance(function, FunctionType) and function.__globals__ is vars(module):
                yield function
