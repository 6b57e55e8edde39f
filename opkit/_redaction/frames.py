"""
Hide the variables of opkit's frames in tracebacks, because error trackers upload them, and any may hold a Secret.

Each such frame is replaced by an empty one with the same file, function and line. `frame.clear()` is no alternative:
it fails for a running frame, and closes a suspended coroutine.
"""

import ast
import functools
import inspect
import sys
import traceback
import types
from collections.abc import Callable
from typing import Any, cast

from opkit._redaction.inputs import chained

# The packages to which opkit passes bodies.
_LIBRARIES = sys.stdlib_module_names | {
    "aiohttp", "jsonpatch", "jsonpointer", "kopf", "kubernetes", "kubernetes_asyncio", "pydantic", "pykube", "yaml",
}  # fmt: skip

keeps_variables = False
"""Whether the frames stay as they are. Only opkit's own tests set this, so that a post-mortem works."""


def involves_opkit(error: BaseException) -> bool:
    """Return whether the traceback of an exception, its causes or its members has a frame of opkit."""
    frames = (frame for member in chained([error]) for frame, _ in traceback.walk_tb(member.__traceback__))
    return "opkit" in map(_package_of, frames)


def hide_variables(error: BaseException) -> None:
    """Hide the variables of opkit's frames in the tracebacks of an exception, its causes and its members."""
    for member in chained([error]):
        # Not an assignment, which a frozen dataclass would reject.
        BaseException.with_traceback(member, without_variables(member.__traceback__))


def hides_variables[Function: Callable[..., Any]](function: Function) -> Function:
    """Make a function hide the variables in its exceptions, which a handler may pass directly to an error tracker."""

    # A bare `raise` does not add the wrapper's frame again.
    def call(*args: Any, **kwargs: Any) -> Any:
        try:
            return function(*args, **kwargs)
        except BaseException as error:
            hide_variables(error)
            raise

    async def call_async(*args: Any, **kwargs: Any) -> Any:
        try:
            return await function(*args, **kwargs)
        except BaseException as error:
            hide_variables(error)
            raise

    return cast(Function, functools.wraps(function)(call_async if inspect.iscoroutinefunction(function) else call))


def without_variables(original: types.TracebackType | None) -> types.TracebackType | None:
    """Return a copy of a traceback in which the frames of opkit, and of the libraries that it calls, are empty."""
    if keeps_variables:
        return original
    entries = []
    is_ours = True  # the traceback of a cause can begin in a library
    while original is not None:
        package = _package_of(original.tb_frame)
        is_ours = package == "opkit" or (is_ours and package in _LIBRARIES)
        entries.append((original, is_ours and _has_variables(original.tb_frame.f_code)))
        original = original.tb_next
    copied = None
    for entry, is_hidden in reversed(entries):
        frame, instruction, line = entry.tb_frame, entry.tb_lasti, entry.tb_lineno or 0
        if is_hidden:
            template, instruction = _template(frame.f_code.co_firstlineno, line)
            frame = _empty_frame(frame, template)
        copied = types.TracebackType(copied, frame, instruction, line)
    return copied


def _package_of(frame: types.FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _has_variables(code: types.CodeType) -> bool:
    return bool(code.co_varnames or code.co_cellvars or code.co_freevars)


def _empty_frame(frame: types.FrameType, template: types.CodeType) -> types.FrameType:
    """Return a frame of the same module and function that has no variables and no caller."""
    original = frame.f_code
    code = template.replace(
        co_filename=original.co_filename,
        co_name=original.co_name,
        co_qualname=original.co_qualname,
        # The redaction of messages keeps the phrases that are literals in the code.
        co_consts=template.co_consts + original.co_consts,
    )
    return cast(types.FrameType, types.FunctionType(code, frame.f_globals)().gi_frame)


@functools.lru_cache(maxsize=1024)
def _template(first_line: int, line: int) -> tuple[types.CodeType, int]:
    """
    Return the code of an empty function that starts at `first_line`, and the offset of its instruction at `line`.

    Tools look up the line and the columns of a traceback's instruction. This code has no columns.
    """
    module = ast.parse("def empty(): yield")  # a generator has a frame before it runs
    for node in ast.walk(module):
        number = first_line if isinstance(node, ast.FunctionDef) else max(line, first_line)
        vars(node).update(lineno=number, end_lineno=number, col_offset=-1, end_col_offset=-1)
    (code,) = (one for one in compile(module, "", "exec").co_consts if isinstance(one, types.CodeType))
    return code, next(start for start, _, number in code.co_lines() if number == max(line, first_line))
