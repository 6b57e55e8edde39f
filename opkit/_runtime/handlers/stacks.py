"""Find the handler call and the user's code in a stack, whose frames are ordered from the innermost one."""

import asyncio
import gc
import inspect
import linecache
import os
import sys
import sysconfig
import traceback
from collections.abc import Sequence
from pathlib import Path
from types import FrameType
from typing import Any

from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.run import Run

_OURS = os.path.join(Path(__file__).parents[2], "")
_PATHS = sysconfig.get_paths()
_LIBRARIES = tuple(os.path.join(_PATHS[name], "") for name in ("stdlib", "purelib", "platlib"))


def frames_of_task(task: asyncio.Task[Any]) -> list[FrameType]:
    """Return the stack of a suspended task. `Task.get_stack` returns only its outermost frame."""
    frames = []
    awaited: Any = task.get_coro()
    while (frame := getattr(awaited, "cr_frame", None) or getattr(awaited, "ag_frame", None)) is not None:
        frames.append(frame)
        awaited = awaited.ag_await if inspect.isasyncgen(awaited) else awaited.cr_await
        if not inspect.iscoroutine(awaited):
            # A step of an async generator has no attribute for that generator.
            awaited = next(filter(inspect.isasyncgen, gc.get_referents(awaited)), awaited)
    return frames[::-1]


def frames_of_thread(thread: int) -> list[FrameType]:
    """Return the stack of a thread, which is empty if the thread has ended."""
    innermost = sys._current_frames().get(thread)
    return [frame for frame, _ in traceback.walk_stack(innermost)] if innermost is not None else []


def call_in(frames: Sequence[FrameType]) -> tuple[Handler | None, Run | None]:
    """Find the handler and its call (`Run`) in a stack. Only opkit's own frames are inspected, never the user's."""
    values = [value for frame in filter(is_opkit_code, frames) for value in list(frame.f_locals.values())]
    handler = next((value for value in values if isinstance(value, Handler)), None)
    return handler, next((value for value in values if isinstance(value, Run)), None)


def is_opkit_code(frame: FrameType) -> bool:
    return frame.f_code.co_filename.startswith(_OURS)


def is_user_code(frame: FrameType) -> bool:
    """Return whether a frame belongs to neither opkit nor an installed package."""
    return not frame.f_code.co_filename.startswith((_OURS, *_LIBRARIES, "<"))


def describe_frame(frame: FrameType) -> str:
    """Return a frame's file, line number, function and source line."""
    file = frame.f_code.co_filename
    # A frame has no line number at some instructions, such as a function's entry.
    line = frame.f_lineno or frame.f_code.co_firstlineno
    source = linecache.getline(file, line).strip()
    return f"{file}:{line} in {frame.f_code.co_name}" + (f", `{source}`" if source else "")
