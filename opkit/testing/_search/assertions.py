"""
Let an attempt continue after an assertion that a correct operator can fail, so that the later ones are checked too.

During a search, the functions of the test's module run with a `with` block around each assertion.
"""

from __future__ import annotations

import ast
import contextlib
import copy
import functools
import inspect
import re
import sys
import traceback
from collections.abc import Callable, Iterator
from types import CodeType, FrameType, FunctionType, ModuleType
from typing import Any

from _pytest.assertion.rewrite import rewrite_asserts

from opkit._registry.loader.source_files import file_of, source_of
from opkit.testing._callers import is_user_code

_GUARD = "@opkit_guard"

# The attributes of a mock that depend on the number or order of its calls.
_COUNTS = re.compile(
    r"(call|await)_(count|args|args_list)|called|mock_calls|method_calls"
    r"|assert_(called|awaited|any|not|has)(_once)?(_with|_call|_await|_called|_awaited|_calls|_awaits)?"
)
_CALL_LISTS = frozenset({"calls", "call_args_list", "await_args_list", "mock_calls", "method_calls"})
# Logs, metrics and the fields that every write changes.
_VOLATILE = re.compile(r"caplog|capsys|capfd|get_sample_value|resourceVersion|generation|\w+(Timestamp|TransitionTime)")
# With more calls, the expected one need not be the only or the last.
_RELAXED = {
    "assert_called_with": "assert_any_call",
    "assert_called_once_with": "assert_any_call",
    "assert_awaited_with": "assert_any_await",
    "assert_awaited_once_with": "assert_any_await",
}


class Assertion:
    """Describe what an assertion of the test is about."""

    def __init__(self, nodes: list[ast.AST]) -> None:
        of_mocks = [one for one in nodes if isinstance(one, ast.Attribute) and _COUNTS.fullmatch(one.attr)]
        of_fakes = [one for one in nodes if isinstance(one, ast.Attribute | ast.Name) and _word(one) == "calls"]
        self.is_about_calls = bool(of_mocks or of_fakes)
        of_calls = [ast.Attribute(one.value, "mock_calls") for one in of_mocks if "_any_" not in one.attr]
        self._logs = list({ast.unparse(one): one for one in of_calls + of_fakes}.values())
        """The expressions that give the recorded calls, or their number."""
        measured = [one.args[0] for one in nodes if isinstance(one, ast.Call) and _word(one.func) == "len" and one.args]
        self._reads_arguments = any(_word(one) in _CALL_LISTS and one not in measured for one in of_mocks + of_fakes)
        self._usual = 0
        """The most distinct calls that had been recorded when this assertion passed without a fault."""
        self._is_volatile = any(_VOLATILE.fullmatch(_word(one)) for one in nodes)

    def note_success(self, frame: FrameType) -> None:
        """Remember the calls with which the assertion passes without a fault."""
        with contextlib.suppress(Exception):
            self._usual = max(self._usual, self._distinct_calls(frame) if self._reads_arguments else 0)

    def may_fail_after_retries(self, frame: FrameType) -> bool:
        """Return whether repeated calls can explain a failure. They can't if there was none, or one of a new kind."""
        with contextlib.suppress(Exception):
            calls = self._distinct_calls(frame)
            return self._is_volatile or (calls > 0 and not (self._reads_arguments and calls > self._usual))
        return True

    def _distinct_calls(self, frame: FrameType) -> int:
        logs = [_look_up(one, frame) for one in self._logs]
        calls = [list(log) if isinstance(log, list) else [log] * bool(log) for log in logs]
        return sum(call not in some[:index] for some in calls for index, call in enumerate(some))


Judge = Callable[[Assertion, bool, FrameType], bool]
"""A function that gets an assertion, whether it has failed, and its frame, and returns whether the test continues."""


def _word(node: ast.AST) -> str:
    return str(getattr(node, "attr", None) or getattr(node, "id", None) or getattr(node, "value", ""))


def _look_up(node: ast.AST, frame: FrameType) -> Any:
    """Return the value of a variable, attribute or item. A call raises `ValueError`, since it may have effects."""
    if isinstance(node, ast.Name):
        return (frame.f_locals if node.id in frame.f_locals else frame.f_globals)[node.id]
    if isinstance(node, ast.Attribute):
        return getattr(_look_up(node.value, frame), node.attr)
    if isinstance(node, ast.Subscript):
        return _look_up(node.value, frame)[_look_up(node.slice, frame)]
    return ast.literal_eval(ast.unparse(node))


class _Guard:
    def __init__(self, assertions: list[Assertion], judge: Judge, number: int) -> None:
        self._assertion, self._judge = assertions[number], judge

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if error is not None and not isinstance(error, Exception):
            return False  # such as a skip
        return self._judge(self._assertion, error is not None, sys._getframe(1))


class _Guarding(ast.NodeTransformer):
    """Put a guard around each `assert` statement, and each call of a function whose name starts with `assert`."""

    def __init__(self) -> None:
        self.assertions: list[Assertion] = []
        self._sources: dict[str, list[ast.AST]] = {}
        """The expressions from which the variables of the current function were computed."""

    def _nodes(self, node: ast.AST) -> list[ast.AST]:
        own = list(ast.walk(node))
        return own + [one for name in own if isinstance(name, ast.Name) for one in self._sources.get(name.id, ())]

    def visit_FunctionDef(self, node: ast.AST) -> ast.AST:
        outer, self._sources = self._sources, {}
        self.generic_visit(node)
        self._sources = outer
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_Assign(self, node: ast.Assign) -> ast.AST:
        if not isinstance(node.value, ast.Dict):  # a manifest is no observation
            nodes = list(dict.fromkeys(self._nodes(node.value)))
            names = (one for target in node.targets for one in ast.walk(target) if isinstance(one, ast.Name))
            self._sources.update({name.id: nodes for name in names if isinstance(name.ctx, ast.Store)})
        return node

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        if not isinstance(node.value, ast.Call) or not _word(function := node.value.func).startswith("assert"):
            return node
        if isinstance(function, ast.Attribute):
            function.attr = _RELAXED.get(function.attr, function.attr)
        return self._guarded(node, node)

    def visit_Assert(self, node: ast.Assert) -> ast.AST:
        return self._guarded(node, node.test)

    def _guarded(self, statement: ast.stmt, condition: ast.AST) -> ast.AST:
        self.assertions.append(Assertion(self._nodes(condition)))
        guard = ast.Call(ast.Name(_GUARD, ast.Load()), [ast.Constant(len(self.assertions) - 1)], [])
        return ast.copy_location(ast.With([ast.withitem(guard)], [statement]), statement)


@contextlib.contextmanager
def guarded(module: ModuleType, judge: Judge) -> Iterator[None]:
    """During a `with` block, let `judge` decide on the failed assertions in a test module's functions."""
    codes, assertions = _compiled(module)
    originals = {function: function.__code__ for function in _functions(vars(module), module)}
    vars(module)[_GUARD] = functools.partial(_Guard, assertions, judge)
    try:
        for function, code in originals.items():
            function.__code__ = codes.get((code.co_qualname, code.co_firstlineno, code.co_freevars), code)
        yield
    finally:
        for function, code in originals.items():
            function.__code__ = code


@functools.lru_cache(maxsize=1)
def _compiled(module: ModuleType) -> tuple[dict[object, CodeType], list[Assertion]]:
    guarding, file = _Guarding(), str(file_of(module))
    tree = ast.fix_missing_locations(guarding.visit(copy.deepcopy(source_of(module))))
    if "@pytest_ar" in vars(module):  # keep pytest's explanations of failed assertions
        rewrite_asserts(tree, b"", file)
    codes: dict[object, CodeType] = {}
    waiting = [compile(tree, file, "exec", dont_inherit=True)]
    while waiting:
        code = waiting.pop()
        codes[code.co_qualname, code.co_firstlineno, code.co_freevars] = code
        waiting += [one for one in code.co_consts if isinstance(one, CodeType)]
    return codes, guarding.assertions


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


def mentions_calls(error: BaseException) -> bool:
    """Return whether a test has failed in a line that reads the calls of a mock."""
    lines = [one.line or "" for one in traceback.extract_tb(error.__traceback__) if is_user_code(one.filename)]
    return any(_COUNTS.fullmatch(word) for line in lines for word in re.findall(r"\.(\w+)", line))
