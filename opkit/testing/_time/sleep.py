"""Replace `time.sleep` while a test's handlers run: their own calls fail the test, and a library's are shortened."""

import contextlib
import contextvars
import sys
import time
from collections.abc import Callable, Iterator
from types import FrameType, ModuleType
from typing import Any

from opkit.testing._callers import is_debugger, is_library_code, module_of
from opkit.testing._time.jobs import current_job
from opkit.testing._time.loop import RealSleep, VirtualLoop
from opkit.testing._time.sockets import REAL_IO_REMEDY

_REALLY_SLEEP = time.sleep

# The real seconds of a shortened sleep. It is not zero, because the library may be polling for real work.
_SHORTENED = 0.01

# The same while other handlers run, for whose lock the library may be polling.
_CONCURRENT = 0.1

thread_sleep: contextvars.ContextVar[Callable[[float], None] | None] = contextvars.ContextVar("sleep", default=None)
"""The function that makes `time.sleep` take virtual time in the thread of a task or a kopf handler."""

# The loops of the running test steps. There are several steps if a handler's mock runs another injector.
_loops: list[VirtualLoop] = []

# The modules that have been searched for a global named `sleep`, and those that have one.
_searched: set[str] = set()
_with_sleep: list[str] = []


@contextlib.contextmanager
def no_real_sleep(*loops: VirtualLoop) -> Iterator[None]:
    sleep = time.sleep
    outer_loops = _loops.copy()
    libraries = _importers_of_sleep()
    _loops[:] = loops
    time.sleep = _sleep
    for scope in libraries:
        scope["sleep"] = _imported_sleep
    try:
        yield
    finally:
        for scope in libraries:
            scope["sleep"] = _REALLY_SLEEP
        if isinstance(time.monotonic, _Monotonic):
            time.monotonic = time.monotonic.original
        time.sleep = sleep
        _loops[:] = outer_loops


def _importers_of_sleep() -> list[dict[str, Any]]:
    """Return the globals of the libraries that have executed `from time import sleep`."""
    if not _searched.issuperset(sys.modules):
        new_names = sys.modules.keys() - _searched
        _searched.update(new_names)
        _with_sleep.extend(name for name in new_names if "sleep" in _globals_of(name))
    # A library that a handler has imported has got the replacement.
    scopes = [scope for scope in map(_globals_of, _with_sleep) if scope.get("sleep") in (_REALLY_SLEEP, _sleep)]
    return [scope for scope in scopes if is_library_code(str(scope.get("__file__")))]


def _globals_of(name: str) -> dict[str, Any]:
    module = sys.modules.get(name)
    return vars(module) if type(module) is ModuleType else {}  # `vars` would load a lazy module


def _sleep(seconds: Any) -> None:
    frame = sys._getframe(1)
    job = current_job()
    loop = next((loop for loop in _loops if loop.is_calling), None)  # only one runs at a time
    # `subprocess` sleeps only while its process is running.
    if loop is None or is_debugger(frame) or module_of(frame) == "subprocess":
        _REALLY_SLEEP(seconds)
    elif job is not None and (virtual := thread_sleep.get()) is not None:
        virtual(seconds)
    elif is_library_code(frame.f_code.co_filename) and (job is not None or loop.has_real_io):
        is_concurrent = loop.has_real_io and len(loop.handler_calls) > 1
        _sleep_briefly(seconds, _CONCURRENT if is_concurrent else _SHORTENED)
    else:
        loop.fail(_forbidden(frame))


def _imported_sleep(seconds: float) -> None:
    job = current_job()
    if job is None or is_debugger(sys._getframe(1)):
        _REALLY_SLEEP(seconds)
    else:
        _sleep_briefly(seconds, _SHORTENED)


def _sleep_briefly(seconds: float, limit: float) -> None:
    """Sleep for at most `limit` seconds, and move the job's clocks as if the whole time had passed."""
    _REALLY_SLEEP(min(seconds, limit))
    if (job := current_job()) is not None:
        job.slept += seconds
        job.skipped += max(seconds - limit, 0)
        if _loops and not isinstance(time.monotonic, _Monotonic):
            time.monotonic = _Monotonic(time.monotonic)


class _Monotonic:
    """Add a job's skipped sleep to `time.monotonic`, so that a library that retries until a deadline reaches it."""

    def __init__(self, original: Callable[[], float]) -> None:
        self.original = original

    def __call__(self) -> float:
        job = current_job()
        return self.original() + (job.skipped if job is not None else 0)


def _forbidden(frame: FrameType) -> RealSleep:
    code = frame.f_code
    instead = "use `await asyncio.sleep()` instead"
    if is_library_code(code.co_filename):
        instead = f"call this library through `asyncio.to_thread`, or {REAL_IO_REMEDY}"
    elif thread_sleep.get() is None:
        instead += ", or return a result with `requeue_after` from the handler"
    where = f"{code.co_name} ({code.co_filename}:{frame.f_lineno})"
    return RealSleep(f"{where} calls time.sleep(), which virtual time cannot skip; {instead}")
