"""Detect that a debugger has stopped a thread, so that no real-time limit expires meanwhile."""

import sys
import traceback
from types import FrameType

from opkit.testing._callers import module_of

# pdb, ipdb and pudb build on bdb. VS Code's debugpy and PyCharm build on pydevd.
_MODULE_PREFIXES = ("bdb.", "pdb.", "debugpy.", "pydevd", "_pydev")

# A trace function proves nothing: coverage tools set one too, and newer debuggers don't.
_WAITING = frozenset({"dispatch_line", "dispatch_return", "interaction", "do_wait_suspend", "wait_for_client"})


def is_debugger(frame: FrameType) -> bool:
    """Return whether a frame belongs to a debugger."""
    return f"{module_of(frame)}.".startswith(_MODULE_PREFIXES)


def is_debugging() -> bool:
    """Return whether any thread waits in a debugger."""
    return any(
        frame.f_code.co_name in _WAITING and is_debugger(frame)
        for innermost in sys._current_frames().values()
        for frame, _ in traceback.walk_stack(innermost)
    )
