"""Make the wall clock of the `datetime` and `time` modules follow virtual time while a test's handlers run."""

import collections
import contextlib
import datetime
import sys
import threading
import time
import types
import weakref
from collections.abc import Callable, Iterator

lazy import time_machine

from opkit.testing._callers import is_library_code, is_user_code
from opkit.testing._time.jobs import current_job

START = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
"""The default wall-clock time at which a test starts."""

_EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MICROSECOND = datetime.timedelta(microseconds=1)

_TIME_FUNCTIONS = ("time", "time_ns", "gmtime", "localtime", "strftime", "clock_gettime", "clock_gettime_ns")

# There are several if a handler's mock runs another injector.
_active: list[WallClock] = []

# A thread pool can outlast the test whose handlers started it.
_handler_threads: weakref.WeakSet[threading.Thread] = weakref.WeakSet()


class WallClock:
    """
    Replace the system's wall clock for one test's handlers, and for the threads that they start.

    Each reading by the user's code moves the clock by a microsecond until virtual time advances. Otherwise a handler
    that writes the time in every reconcile would seem idempotent, and names made from the time would collide. Readings
    by libraries don't count, because their number depends on the log level and on earlier tests.
    """

    def __init__(self, start: datetime.datetime | None = None) -> None:
        self.start = start or START
        """The time at which the handler modules are imported."""
        self._readings: collections.Counter[int] = collections.Counter()

    @contextlib.contextmanager
    def following(self, now: Callable[[], datetime.datetime] | None = None) -> Iterator[None]:
        """Show the time that `now` returns, or else the start, in a `with` block, unless the test has set the clock."""
        caller = threading.current_thread()
        others = {one for one in threading.enumerate() if one is not caller and one not in _handler_threads}
        try:
            with contextlib.nullcontext() if self in _active or _is_set_by_test() else self._travelling(now, others):
                yield
        finally:
            _handler_threads.update(set(threading.enumerate()) - others - {caller})

    @contextlib.contextmanager
    def _travelling(self, now: Callable[[], datetime.datetime] | None, others: set[threading.Thread]) -> Iterator[None]:
        def time_ns() -> int:
            if threading.current_thread() in others and current_job() is None:
                return time_machine.escape_hatch.time.time_ns()
            return self._read(now() if now else self.start, sys._getframe().f_back)

        # time-machine asks the traveller for each reading. A destination with a time zone would change the local one.
        with time_machine.travel(None) as traveller:
            traveller.time_ns = time_ns  # type: ignore[method-assign]
            _active.append(self)
            try:
                yield
            finally:
                _active.pop()

    def _read(self, now: datetime.datetime, reader: types.FrameType | None) -> int:
        """Return the nanoseconds since the epoch for one reading of the clock."""
        instant = (now.astimezone(datetime.UTC) - _EPOCH) // _MICROSECOND
        earlier = self._readings[instant]
        if reader is not None and is_user_code(reader.f_code.co_filename):
            self._readings[instant] += 1
        elif reader is not None and (job := current_job()) and is_library_code(reader.f_code.co_filename):
            earlier += round(job.slept * 1e6)  # a library that sleeps until a deadline must reach it
        return (instant + earlier) * 1000


def _is_set_by_test() -> bool:
    if _is_mocked():
        return True
    # Not imported earlier, because it would take a mock of `time.time` for the built-in function.
    return time_machine.escape_hatch.is_travelling() and not _active


def _is_mocked() -> bool:
    """Return whether the test has replaced a part of `time` or `datetime`, as freezegun and `mock.patch` do."""
    methods = (vars(datetime.datetime).get("now"), vars(datetime.date).get("today"))
    functions = (vars(time)[name] for name in _TIME_FUNCTIONS if name in vars(time))
    return not (
        all(isinstance(one, types.ClassMethodDescriptorType) for one in methods)
        and all(isinstance(one, types.BuiltinFunctionType) for one in functions)
    )
