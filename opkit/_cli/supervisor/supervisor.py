"""
The supervisor: the parent of several processes.

Starts all of them, but lets one go first until it is connected: what is wrong with the handlers or the credentials is
told once, and ends all. A process that ends by itself later is started again. The first signal lets all of them stop,
the second ends them at once. Never loads a handler.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import secrets
import signal
import time
from collections.abc import Iterator

from opkit._cli.supervisor.child import Child
from opkit._cli.supervisor.link import Progress
from opkit._cli.supervisor.worker import Member
from opkit._leaderelection.pod_identity import PodIdentity

logger = logging.getLogger("opkit.run")

# Seconds until a process is started again, doubled each time. One that has run for long enough begins anew.
_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 30.0
_LONG = 60.0

_SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Pauses:
    """How long to wait until a process is started again."""

    def __init__(self) -> None:
        self._next = _FIRST_PAUSE

    def after(self, lasted: float) -> float:
        """Seconds to wait after a process that has lasted for so many."""
        pause = _FIRST_PAUSE if lasted > _LONG else self._next
        self._next = min(2 * pause, _LONGEST_PAUSE)
        return pause


class Supervisor:
    """Runs so many processes until it is told to stop. To be made in the loop that it runs in."""

    def __init__(self, count: int, turns: int, port: int | None = None) -> None:
        """`turns` is the descriptor by which they take turns at the log, `port` where triggers are taken for them."""
        place = _place()
        members = [Member(number, f"{place}/{number}", -1, turns, port) for number in range(1, count + 1)]
        self.children = [Child(member, self._hear) for member in members]
        self._may_load, self._at_once = asyncio.Event(), asyncio.Event()
        self._at_once.set()  # for the first one
        self._has_worked = False
        self._stopping = asyncio.Event()
        self._status = 0

    def _hear(self, progress: Progress) -> None:
        """One of them has come further."""
        if progress is not Progress.ANSWERING:
            self._may_load.set()
        self._has_worked |= progress is Progress.AT_WORK

    async def run(self) -> int:
        """Run until all of them have ended; the exit status."""
        with self._signals():
            try:
                async with asyncio.TaskGroup() as lives:
                    for child in self.children:
                        lives.create_task(self._keep_alive(child), name=f"process {child.number}")
            finally:
                self._end(signal.SIGKILL)
        return self._status

    async def _keep_alive(self, child: Child) -> None:
        """Run one of them, again and again, until all are to stop."""
        may_load = self._at_once if child is self.children[0] else self._may_load
        pauses = Pauses()
        while not self._stopping.is_set():
            began = time.monotonic()
            try:
                status = await child.run(may_load)
            except OSError as error:
                logger.error("Process %d can't be started: %s", child.number, error)
                status = 1
            if self._stopping.is_set():
                # One that was still being started has nothing to end, and does not know that signal yet.
                self._status = self._status or (status if status != 128 + signal.SIGTERM else 0)
                return
            if not self._has_worked:
                self._status = status  # it would be the same again, and for the others
                self.stop()
                return
            pause = pauses.after(time.monotonic() - began)
            logger.error("Process %d has ended %s. It is started again in %g s.", child.number, _how(status), pause)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), pause)

    # The end.

    @contextlib.contextmanager
    def _signals(self) -> Iterator[None]:
        """Hear signals in this block."""
        loop = asyncio.get_running_loop()
        for number in _SIGNALS:
            loop.add_signal_handler(number, self._heed, number)
        try:
            yield
        finally:
            for number in _SIGNALS:
                loop.remove_signal_handler(number)

    def _heed(self, number: signal.Signals) -> None:
        if not self._stopping.is_set():
            logger.info("Stopping on %s: running handlers may finish; a second signal stops them.", number.name)
            self.stop()
        else:
            logger.warning("Stopped immediately by a second signal.")
            self._status = 128 + number
            self._end(signal.SIGKILL)

    def stop(self) -> None:
        """Let all of them stop gracefully."""
        self._stopping.set()
        self._end(signal.SIGTERM)

    def _end(self, how: signal.Signals) -> None:
        for child in self.children:
            child.end(how)


def _place() -> str:
    """What no other living parent can have. Each of its processes has a number, and ends before the next one begins."""
    # All others in a container end with its first process, and before there is the next container. If that is not us,
    # our processes may outlive us for a while, and whoever starts us again has to wait for their Leases.
    container = PodIdentity.here().place if os.getpid() == 1 else None
    return container or secrets.token_hex(8)


def _how(status: int) -> str:
    """How a process has ended, for people."""
    with contextlib.suppress(ValueError):
        return f"by {signal.Signals(status - 128).name}"
    return f"with the status {status}"
