"""
Warn when the event loop is blocked, and name the handler, object and line that block it.

The watchdog runs in its own thread. If the loop stays blocked beyond a timeout during shutdown, it calls `give_up`,
which exits the process. It uses real time, so only the command line starts it.
"""

import asyncio
import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from types import FrameType, TracebackType
from typing import Any

from opkit._core.reconcile.report import object_reference
from opkit._logging import get_logger
from opkit._runtime.handlers.run import Run
from opkit._runtime.handlers.stacks import call_in, describe_frame, is_user_code

logger = get_logger("opkit.watchdog")

LIMIT = 1.0
"""The seconds for which one callback may block the event loop before a warning is logged."""

# Seconds between checks. A block is detected at most this long after the limit.
_PAUSE = 0.25

# The files in which an idle loop waits: a selector for asyncio, and the runner or the loop itself for uvloop.
_LOOP = (os.path.join("asyncio", "runners.py"), os.path.join("asyncio", "base_events.py"))
_IDLE = ("selectors.py", *_LOOP)

# The name to log when the blocking code is not in a handler.
_SOMETHING = "something"


class Watchdog:
    """Warn if the current thread's event loop is blocked, for the duration of a `with` block."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        *,
        limit: float = LIMIT,
        pause: float = _PAUSE,
        shutdown_timeout: Callable[[], float | None] = lambda: None,
        give_up: Callable[[str], None] = lambda who: None,
    ) -> None:
        self._loop = loop
        self._limit = limit
        self._pause = pause
        self._shutdown_timeout = shutdown_timeout
        self._give_up = give_up
        self._watched = threading.get_ident()
        self._turned = threading.Event()
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="opkit-watchdog", daemon=True)

    def __enter__(self) -> Watchdog:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stopped.set()
        self._turned.set()  # the loop can't respond, because this is its thread
        self._thread.join()

    def _watch(self) -> None:
        while not self._stopped.wait(self._pause):
            self._turned = turned = threading.Event()
            try:
                self._loop.call_soon_threadsafe(turned.set)
            except RuntimeError:  # the loop is closed
                return
            if turned.wait(self._limit) or self._stopped.is_set():
                continue
            self._report()
            self._wait_for(turned)

    def _wait_for(self, turned: threading.Event) -> None:
        """Wait until the event loop runs again. During shutdown, call `give_up` if that takes too long."""
        until: float | None = None
        while not turned.wait(self._pause) and not self._stopped.is_set():
            if until is not None and time.monotonic() >= until:
                self._give_up(self._blocking())
                return
            if until is None and (shutdown_timeout := self._shutdown_timeout()) is not None:
                until = time.monotonic() + shutdown_timeout

    def _frames(self) -> list[FrameType]:
        return list(_frames_in_loop(sys._current_frames().get(self._watched)))

    def _blocking(self) -> str:
        """Describe the code that is blocking the loop, and its location."""
        frames = self._frames()
        if not frames:
            return _SOMETHING
        what, _ = _named(frames)
        return f"{what}, at {describe_frame(next((frame for frame in frames if is_user_code(frame)), frames[0]))}"

    def _report(self) -> None:
        frames = self._frames()
        # A process that resumes after being suspended is late, but not blocked.
        if not frames or frames[0].f_code.co_filename.endswith(_IDLE):
            return
        what, run = _named(frames)
        extra: dict[str, Any] = {}
        if run is not None:
            extra = {"k8s_ref": object_reference(run.raw), "controller": run.controller}
        user_frame = next((frame for frame in frames if is_user_code(frame)), None)
        # Imports can take this long on a slow machine, which the user can't fix.
        level = logging.DEBUG if user_frame is None and what == _SOMETHING else logging.WARNING
        logger.log(
            level,
            "The event loop has been blocked for more than %g s by %s, at %s. Nothing else can run: use "
            "await, or make it a synchronous function (`def`), which runs in a thread.",
            self._limit,
            what,
            describe_frame(user_frame or frames[0]),
            extra=extra,
        )


def _frames_in_loop(innermost: FrameType | None) -> Iterator[FrameType]:
    """Yield the stack frames from the innermost one up to, but excluding, the event loop."""
    frame = innermost
    while frame is not None:
        yield frame
        frame = frame.f_back
        if frame is not None and frame.f_code.co_filename.endswith(_LOOP):
            return


def _named(frames: Sequence[FrameType]) -> tuple[str, Run | None]:
    """Return a display name for the handler call in these stack frames, and its `Run` if it has one."""
    handler, run = call_in(frames)
    what = handler.name if handler is not None else _SOMETHING
    if run is not None:
        what = f"{what} on {f'{run.namespace}/' if run.namespace else ''}{run.name}"
    return what, run
