"""
Fork signals: processes that handlers fork get signals of their own.

A fork inherits how its parent hears of signals: the handlers, and the socket that wakes the parent's loop. A signal
to the child would be told to the operator, which would stop, while the child would go on. So a child goes back to what
a new process does, and no signal reaches it before: one that comes that early waits.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Iterator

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
