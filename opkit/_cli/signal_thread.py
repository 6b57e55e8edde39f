"""
The signal thread: hears signals while the main thread can't.

Python runs signal handlers in the main thread, between two of its steps. None comes while that thread is in a call that
no signal interrupts: a long computation in C, a lock, a sleep that began just as the signal came. The wakeup descriptor
is written to at once, whatever the main thread does (https://docs.python.org/3/library/signal.html#signal.set_wakeup_fd).

Takes the function to tell; passes on to the loop what the loop would have read. Never judges what a signal means.
"""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
from collections.abc import Callable
from types import TracebackType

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
