"""Inspect stacks, to find the line of the user's code for an error message, or a debugger that has stopped a thread."""

import contextvars
import itertools
import os
import sys
import traceback
from collections.abc import Collection, Iterable
from types import FrameType

from opkit._registry.loader.errors import LIBRARIES, OURS
from opkit._registry.plan.parts import Handler

waiting_frame: contextvars.ContextVar[FrameType | None] = contextvars.ContextVar("opkit_waiting_frame", default=None)
"""The innermost frame of the handler's thread that waits for the current task."""

current_handler: contextvars.ContextVar[Handler | None] = contextvars.ContextVar("opkit_handler", default=None)
"""The handler that is running, or that has started the current task."""


# pdb, ipdb and pudb build on bdb. VS Code's debugpy and PyCharm build on pydevd.
_DEBUGGER_MODULES = ("bdb.", "pdb.", "debugpy.", "pydevd", "_pydev")

# A trace function proves nothing: coverage tools set one too, and newer debuggers don't.
_DEBUGGER_WAITS = frozenset({"dispatch_line", "dispatch_return", "interaction", "do_wait_suspend", "wait_for_client"})


def handler_line() -> str:
    """Return the innermost line of user code, or in a task without any the line of its handler, or ""."""
    handler = current_handler.get()
    return caller() or (location(handler.file, handler.line) if handler is not None else "")


def caller(preferred: Collection[str] = ()) -> str:
    """Return the innermost line of user code as `file:line`, if possible in one of the `preferred` files, or ""."""
    lines = [*_lines(sys._getframe(1)), *_lines(waiting_frame.get())]
    found = [one for one in lines if one[0] in preferred] or [one for one in lines if is_user_code(one[0])]
    return location(*found[0]) if found else ""


def calling_line() -> str:
    """Return the running task's innermost line of user code as `function (file:line)`, or ""."""
    frames = (frame for frame, _ in traceback.walk_stack(sys._getframe(1)))
    return user_line(itertools.takewhile(lambda frame: module_of(frame) != "asyncio.events", frames))


def user_line(frames: Iterable[FrameType]) -> str:
    for frame in frames:
        if is_user_code(frame.f_code.co_filename):
            return f"{frame.f_code.co_name} ({location(frame.f_code.co_filename, frame.f_lineno)})"
    return ""


def module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__", ""))


def location(file: str, line: int) -> str:
    """Format a source location as `file:line`, without the directory."""
    return f"{os.path.basename(file)}:{line}"


def _lines(frame: FrameType | None) -> list[tuple[str, int]]:
    lines = []
    for one, line in traceback.walk_stack(frame) if frame is not None else ():
        if one.f_code.co_name == "_run_once":
            break  # the rest is the test that runs the event loop
        lines.append((one.f_code.co_filename, line))
    return lines


def is_library_code(file: str) -> bool:
    """Return whether a source file belongs to the standard library or to an installed package other than opkit."""
    return not file.startswith(OURS) and (file.startswith(LIBRARIES) or "site-packages" in file)


def is_user_code(file: str) -> bool:
    """Return whether a source file belongs neither to opkit nor to a library."""
    return not file.startswith(("<", OURS, *LIBRARIES)) and "site-packages" not in file and file.endswith(".py")


def is_debugger(frame: FrameType) -> bool:
    return f"{module_of(frame)}.".startswith(_DEBUGGER_MODULES)


def is_debugging() -> bool:
    """Return whether any thread waits in a debugger. No real-time limit may expire meanwhile."""
    return any(
        frame.f_code.co_name in _DEBUGGER_WAITS and is_debugger(frame)
        for innermost in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(innermost)
    )
