"""
Handle SIGINT and SIGTERM: the first starts a graceful shutdown, and the second exits immediately.

Both work while the event loop is blocked. Python runs signal handlers only between bytecodes of the main thread, so a
long C call or a lock delays them. A separate thread therefore reads the wakeup descriptor (`signal.set_wakeup_fd`),
which is written immediately. The process also exits if a blocked loop or leftover threads, processes or tasks outlast
the grace period.

A forked child inherits the signal handlers and the wakeup descriptor, so a signal sent to it would stop the operator
instead. Signals are therefore blocked during a fork, and the child gets the default handlers.
"""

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
lazy import multiprocessing

from opkit._logging import get_logger
lazy from opkit._core.config.settings import Settings

_NO_DESCRIPTOR = -1


class SignalThread:
    """Call `callback` from a separate thread for each handled signal, for the duration of a `with` block."""

    def __init__(self, callback: Callable[[int], None]) -> None:
        self._handle = callback
        self._read, self._write = socket.socketpair()
        self._write.setblocking(False)
        self._before = _NO_DESCRIPTOR
        self._is_closing = False
        self._thread = threading.Thread(target=self._listen, name="opkit-signals", daemon=True)

    def __enter__(self) -> SignalThread:
        self.reinstall()
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_closing = True
        signal.set_wakeup_fd(self._before)
        # Closing is not enough, because forked processes also hold the socket open.
        self._write.shutdown(socket.SHUT_WR)
        self._thread.join()
        self._write.close()
        self._read.close()

    def reinstall(self) -> bool:
        """
        Make this thread's socket the signal wakeup descriptor, and return whether other code had replaced it.

        Every `loop.add_signal_handler` call replaces the descriptor, and the thread then misses signals. Call this
        method in the main thread.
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
                self._handle(number)
            if self._before != _NO_DESCRIPTOR:
                # If the loop's descriptor is full or closed, the loop is already awake or has ended.
                with contextlib.suppress(OSError):
                    os.write(self._before, numbers)


_SIGNALS = (signal.SIGINT, signal.SIGTERM)

# Fork hooks cannot be unregistered, so they are registered once and act only while an operator runs.
_registered = False
_running = 0


class _SavedSignalMask(threading.local):
    """Store each thread's signal mask from before a fork, or `None` if signals were not blocked for the fork."""

    before: set[int | signal.Signals] | None = None


_blocked = _SavedSignalMask()


@contextlib.contextmanager
def default_signals_in_forks() -> Iterator[None]:
    """Give forked children the default signal handlers for the duration of the block."""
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
    """Block SIGINT and SIGTERM before a fork, in the forking thread and its child. Other threads still receive them."""
    _blocked.before = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _running else None


def _unblock() -> None:
    if _blocked.before is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _blocked.before)


def _reset() -> None:
    """Restore the default signal handling in a forked child."""
    if _blocked.before is None:
        return
    signal.set_wakeup_fd(-1)
    # A KeyboardInterrupt raised in a fork hook is lost, so a pending SIGINT must terminate the child directly.
    interrupt = signal.SIG_DFL if signal.SIGINT in signal.sigpending() else signal.default_int_handler
    for number in _SIGNALS:
        signal.signal(number, interrupt if number is signal.SIGINT else signal.SIG_DFL)
    _unblock()


logger = get_logger("opkit.run")

# Seconds after the grace period for the operator to clean up the handlers that it cancelled.
_CLEANUP_TIME = 5.0

# Seconds to write the final log lines. The pipe may be full, or a blocked thread may hold the logging lock.
_FLUSH_TIMEOUT = 1.0


STUCK = 70
"""The exit status of a process that could not stop its handlers before another replica takes over its objects."""


@contextlib.contextmanager
def on_signals(callback: Callable[[signal.Signals], None]) -> Iterator[None]:
    """Have the running event loop handle SIGINT and SIGTERM during the block, in a process that runs no handlers."""
    loop = asyncio.get_running_loop()
    for number in _SIGNALS:
        loop.add_signal_handler(number, callback, number)
    try:
        yield
    finally:
        for number in _SIGNALS:
            loop.remove_signal_handler(number)


class Stoppable(Protocol):
    @property
    def is_stopping(self) -> bool: ...

    settings: Settings

    def stop(self) -> None: ...


class Signals:
    """Stop an operator on signals, and enforce the shutdown deadline."""

    def __init__(self, operator: Stoppable, *, is_child: bool = False) -> None:
        """Prepare to stop `operator` on signals. Set `is_child` if a parent process logs and forwards the signals."""
        self._operator = operator
        self._level = logging.DEBUG if is_child else logging.INFO
        self._first = 0
        self._at: float | None = None
        self._thread: SignalThread | None = None
        self._loop: asyncio.AbstractEventLoop | None = None

    @contextlib.contextmanager
    def handling(self, loop: asyncio.AbstractEventLoop) -> Iterator[None]:
        """
        Handle SIGINT and SIGTERM inside the `with` statement, even while the event loop is blocked.

        Call this from the event loop, in the main thread.
        """
        for number in _SIGNALS:
            signal.signal(number, self._interrupt)
        self._loop = loop
        try:
            with SignalThread(self._on_signal_in_thread) as self._thread:
                yield
        finally:
            # Later signals still end the process, through the main thread's handler.
            self._thread = self._loop = None

    def _on_signal_in_thread(self, number: int) -> None:
        """Handle a signal on the signal-reading thread, unless other code has installed its own handler for it."""
        if self._has_handler(number):
            self._handle(number)

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        """Handle a signal in the main thread, if the dedicated signal-reading thread missed or skipped it."""
        if self._thread is None or not self._has_handler(number) or self._thread.reinstall():
            self._handle(number)

    def _has_handler(self, number: int) -> bool:
        return signal.getsignal(number) == self._interrupt

    def _handle(self, number: int) -> None:
        if self._at is not None or self._operator.is_stopping:
            _exit(128 + number, logging.WARNING, "Stopped immediately by a second signal.")
        # Use the system clock, because the loop's time may not advance while it is blocked.
        self._first, self._at = number, time.monotonic()
        self._operator.stop()
        if self._loop is not None:
            # Log from the loop, because the code that blocks it may hold the logging lock.
            self._loop.call_soon_threadsafe(self._log_stop, signal.Signals(number))

    def _log_stop(self, number: signal.Signals) -> None:
        logger.log(
            self._level,
            "Stopping on %s: waiting for running handlers to finish. Send a second signal to stop immediately.",
            number.name,
        )

    def time_left(self) -> float | None:
        """Return how long shutdown still waits for a blocked event loop, or `None` before the first signal."""
        if self._at is None:
            return None
        return max(0.0, self._at + self._operator.settings.shutdown.grace - time.monotonic()) + _CLEANUP_TIME

    def give_up(self, who: str) -> None:
        """Exit immediately, because the event loop has blocked the shutdown for too long."""
        _exit(
            128 + self._first,
            logging.ERROR,
            f"The event loop is still blocked by {who}, so a graceful stop is impossible: exiting.",
        )

    def enforce_deadline(self, status: int) -> None:
        """After a signal, exit when the grace period ends, even if threads or processes are still running."""
        time_left = self.time_left()
        if time_left is not None:
            last = threading.Timer(time_left, lambda: exit_with_leftovers(_leftovers(), status))
            # The timer itself must not keep the process alive.
            last.daemon = True
            last.start()


def exit_with_leftovers(what: Sequence[str], status: int) -> None:
    """Log a warning for each thread, process or task that is still running, and exit without waiting for them."""
    _exit(status, logging.WARNING, *(f"{one}; exiting without waiting for it." for one in what))


def exit_for_handover(what: Sequence[str]) -> None:
    """
    Exit immediately, because handlers are still running on objects that another replica may take over.

    Safe to call from any thread.
    """
    suffix = "is still running, but another process may now take over its work: exiting."
    _exit(STUCK, logging.ERROR, *(f"{one} {suffix}" for one in what))


def _leftovers() -> list[str]:
    """Describe the threads and processes that keep the interpreter from exiting."""
    threads = [one.name for one in threading.enumerate() if not one.daemon and one is not threading.main_thread()]
    # The interpreter joins these at exit, without a timeout.
    processes = [one.name for one in multiprocessing.active_children() if not one.daemon]
    return [f"The thread {one} is still running" for one in threads] + [
        f"The process {one} is still running" for one in processes
    ]


def _exit(status: int, level: int, *messages: str) -> NoReturn:
    """Log the messages and exit, without waiting for threads or for a blocked log stream."""
    try:
        bound = threading.Timer(_FLUSH_TIMEOUT, os._exit, [status])
        bound.daemon = True
        bound.start()
        for message in messages:
            logger.log(level, "%s", message)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
