"""
Signals: the first asks the operator to stop, the second ends the process; neither waits for a loop that is blocked.

Takes an operator; ends the process itself where nothing else does: what blocks the loop for longer than the grace
allows, and what is left behind once the operator has ended (threads, processes, tasks that go on). Never judges what is
worth waiting for within the grace.

The signal thread: hears signals while the main thread can't.

Python runs signal handlers in the main thread, between two of its steps. None comes while that thread is in a call that
no signal interrupts: a long computation in C, a lock, a sleep that began just as the signal came. The wakeup descriptor
is written to at once, whatever the main thread does (https://docs.python.org/3/library/signal.html#signal.set_wakeup_fd).

Takes the function to tell; passes on to the loop what the loop would have read. Never judges what a signal means.

Fork signals: processes that handlers fork get signals of their own.

A fork inherits how its parent hears of signals: the handlers, and the socket that wakes the parent's loop. A signal
to the child would be told to the operator, which would stop, while the child would go on. So a child goes back to what
a new process does, and no signal reaches it before: one that comes that early waits.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from types import FrameType, TracebackType
from typing import NoReturn, Protocol

from opkit._core.config.settings import Settings

_NOBODY = -1


class SignalThread:
    """Tells `hear` of each signal that has a handler, in a thread of its own, for the time of a `with` block."""

    def __init__(self, hear: Callable[[int], None]) -> None:
        self._hear = hear
        self._read, self._write = socket.socketpair()
        self._write.setblocking(False)
        self._before = _NOBODY
        self._is_closing = False
        self._thread = threading.Thread(target=self._listen, name="opkit-signals", daemon=True)

    def __enter__(self) -> SignalThread:
        self.regain()
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_closing = True
        signal.set_wakeup_fd(self._before)
        # Closing is not enough: processes that were forked have it open too.
        self._write.shutdown(socket.SHUT_WR)
        self._thread.join()
        self._write.close()
        self._read.close()

    def regain(self) -> bool:
        """
        Take the wakeup descriptor; whether another had it, so that signals were missed here.

        `loop.add_signal_handler` takes it each time. To be called in the main thread.
        """
        if self._is_closing:
            return False
        before = signal.set_wakeup_fd(self._write.fileno(), warn_on_full_buffer=False)
        if before == self._write.fileno():
            return False
        self._before = before
        return True

    def _listen(self) -> None:
        while numbers := self._read.recv(64):
            for number in numbers:
                self._hear(number)
            if self._before != _NOBODY:
                # Full or closed: then the loop is awake, or gone.
                with contextlib.suppress(OSError):
                    os.write(self._before, numbers)


_SIGNALS = (signal.SIGINT, signal.SIGTERM)

# Forks can't be unregistered from, so it is done once, and counts while an operator runs.
_registered = False
_running = 0


class _Blocked(threading.local):
    """What a thread that forks had blocked before; `None` if nothing was changed for the fork."""

    before: set[int | signal.Signals] | None = None


_blocked = _Blocked()


@contextlib.contextmanager
def children_hear_their_own_signals() -> Iterator[None]:
    """While the block runs, forked children get the usual signal handlers."""
    global _registered, _running
    if not _registered:
        os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset)
        _registered = True
    _running += 1
    try:
        yield
    finally:
        _running -= 1


def _block() -> None:
    """Let signals wait, for the thread that is about to fork and for its child. Other threads still take them."""
    _blocked.before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _running else None


def _unblock() -> None:
    if _blocked.before is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _blocked.before)


def _reset() -> None:
    """What a new process does with signals. Runs in the child, in whichever thread has forked: now the main one."""
    if _blocked.before is None:
        return
    signal.set_wakeup_fd(-1)
    # What a Python handler raises here would be lost, so a SIGINT that has come already ends the child itself.
    interrupt = signal.SIG_DFL if signal.SIGINT in signal.sigpending() else signal.default_int_handler
    for number in _SIGNALS:
        signal.signal(number, interrupt if number is signal.SIGINT else signal.SIG_DFL)
    _unblock()


logger = logging.getLogger("opkit.run")

# Seconds beyond the grace: for the ways of the operator's own, which end in order what the grace has cut off.
_BEYOND = 5.0

# Seconds for writing what a process says last: a pipe can be full, and whoever is blocked can hold its lock.
_LAST_WORDS = 1.0

_NUMBERS = (signal.SIGINT, signal.SIGTERM)


STUCK = 70
"""The status with which a process leaves that could not stop its work for another replica."""


class Stoppable(Protocol):
    @property
    def is_stopping(self) -> bool: ...

    settings: Settings

    def stop(self) -> None: ...


class Signals:
    """What this process has heard, and what it does about it."""

    def __init__(self, operator: Stoppable, *, is_told: bool = False) -> None:
        """`is_told`: another process hears the user's signals, says so, and passes them on."""
        self._operator = operator
        self._level = logging.DEBUG if is_told else logging.INFO
        self._first = 0
        self._at: float | None = None
        self._thread: SignalThread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    @contextlib.contextmanager
    def heard(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        """Hear signals from now on, even while something blocks this loop. To be called in the main thread, in it."""
        for number in _NUMBERS:
            signal.signal(number, self._interrupt)
        self._loop = loop
        try:
            with SignalThread(self._overhear) as self._thread:
                yield
        finally:
            # What comes later still ends the process: the main thread hears it.
            self._thread = self._loop = None

    def _overhear(self, number: int) -> None:
        """In the signal thread. It hears what others have handlers for, too."""
        if self._has_handler(number):
            self._hear(number)

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        """In the main thread, when it comes to it: what the signal thread has not heard, or left to who calls this."""
        if self._thread is None or not self._has_handler(number) or self._thread.regain():
            self._hear(number)

    def _has_handler(self, number: int) -> bool:
        return signal.getsignal(number) == self._interrupt

    def _hear(self, number: int) -> None:
        if self._at is not None or self._operator.is_stopping:
            _leave(128 + number, logging.WARNING, "Stopped immediately by a second signal.")
        # The system's clock: the loop's may stand still just when it matters.
        self._first, self._at = number, time.monotonic()
        self._operator.stop()
        if self._loop is not None:
            # In the loop: whoever blocks it may hold what logging needs.
            self._loop.call_soon_threadsafe(self._tell, signal.Signals(number))

    def _tell(self, number: signal.Signals) -> None:
        logger.log(self._level, "Stopping on %s: running handlers may finish; a second signal stops them.", number.name)

    def patience(self) -> float | None:
        """Seconds for which a loop that is blocked may still be waited for; `None` as long as nothing is to stop."""
        if self._at is None:
            return None
        return max(0.0, self._at + self._operator.settings.shutdown.grace - time.monotonic()) + _BEYOND

    def give_up(self, who: str) -> None:
        """The loop is blocked for too long: end the process, as a second signal would."""
        _leave(
            128 + self._first,
            logging.ERROR,
            f"The event loop is still blocked by {who}, so a graceful stop is impossible: exiting.",
        )

    def bound_the_end(self, status: int) -> None:
        """The operator has ended, by a signal: what goes on in this process gets what is left of the grace."""
        patience = self.patience()
        if patience is not None:
            last = threading.Timer(patience, lambda: leave_behind(_left(), status))
            # It must not be what the process waits for.
            last.daemon = True
            last.start()


def leave_behind(what: Sequence[str], status: int) -> None:
    """Name what nothing can end but the end of the process, and end it."""
    _leave(status, logging.WARNING, *(f"{one}, and is left behind." for one in what))


def leave_to_others(what: Sequence[str]) -> None:
    """Another replica is about to work, and this goes on here: end the process. Can be called from any thread."""
    goes_on = "does not end, though another process may begin it now: exiting."
    _leave(STUCK, logging.ERROR, *(f"{one} {goes_on}" for one in what))


def _left() -> list[str]:
    """What keeps an interpreter from its end."""
    import multiprocessing

    threads = [one.name for one in threading.enumerate() if not one.daemon and one is not threading.main_thread()]
    # An interpreter joins them at its end, however long they take.
    processes = [one.name for one in multiprocessing.active_children() if not one.daemon]
    return [f"The thread {one} is still running" for one in threads] + [
        f"The process {one} is still running" for one in processes
    ]


def _leave(status: int, level: int, *last_words: str) -> NoReturn:
    """End the process, whatever its threads do; never held up by a reader who does not take the last words."""
    try:
        bound = threading.Timer(_LAST_WORDS, os._exit, [status])
        bound.daemon = True
        bound.start()
        for words in last_words:
            logger.log(level, "%s", words)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
