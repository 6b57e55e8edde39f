"""
Answers: what one of several processes tells its parent.

Takes an operator; says how far it has come, and serves its faces on the connections that the parent sends. Nothing is
loaded for that before the first one. When the parent is gone, the process asks itself to stop, as a signal would.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import logging
import os
import signal
import socket
import threading
from collections.abc import AsyncIterator, Iterator
from typing import TYPE_CHECKING

from opkit._cli.supervisor.link import Progress, called
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.status.recent import Recent

if TYPE_CHECKING:
    from opkit._endpoints.server.routes import RouteGroup
    from opkit._runtime.operator import Operator

logger = logging.getLogger("opkit.run")

# Seconds between two looks at how far the operator has come, until it has arrived.
_LOOK = 0.05


@contextlib.asynccontextmanager
async def answering(link: socket.socket, operator: Operator) -> AsyncIterator[None]:
    """Answer the parent until the block ends."""
    loop, recent = asyncio.get_running_loop(), Recent(operator._internals.counters)
    calls: asyncio.Queue[socket.socket] = asyncio.Queue()
    # Not in the loop: that may be blocked when the parent ends, and would not stop then.
    listening = threading.Thread(target=_listen, args=(link, loop, calls, operator), name="opkit-link", daemon=True)
    async with recent.running():
        tasks = {
            asyncio.create_task(_serve(calls, operator, recent), name="answers to the parent"),
            asyncio.create_task(_report(link, operator), name="progress"),
        }
        listening.start()
        try:
            yield
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)


def _listen(
    link: socket.socket, loop: asyncio.AbstractEventLoop, calls: asyncio.Queue[socket.socket], operator: Operator
) -> None:
    """Pass on connections as long as there is a parent."""
    while (connection := called(link)) is not None:
        try:
            loop.call_soon_threadsafe(calls.put_nowait, connection)
        except RuntimeError:  # the loop has ended
            connection.close()
    if not operator.is_stopping:  # a second signal would not let it finish
        logger.warning("The process that has started this one is gone, so it stops.")
        os.kill(os.getpid(), signal.SIGTERM)


async def _report(link: socket.socket, operator: Operator) -> None:
    """Say when there are answers, when the operator is connected, and when it is at work."""
    clock = LoopClock()
    _say(link, Progress.ANSWERING)
    while operator.unserved() is None:  # the first answer of the server, which may refuse the credentials
        await clock.sleep(_LOOK)
    _say(link, Progress.CONNECTED)
    while not (operator.is_ready and operator.leads):
        await clock.sleep(_LOOK)
    _say(link, Progress.AT_WORK)


def _say(link: socket.socket, progress: Progress) -> None:
    with contextlib.suppress(OSError):  # the parent is gone, which is noticed elsewhere
        link.send(progress.value)


async def _serve(calls: asyncio.Queue[socket.socket], operator: Operator, recent: Recent) -> None:
    loop, first = asyncio.get_running_loop(), await calls.get()
    # In a thread: the loop of a busy operator must not stand still for it.
    faces = await asyncio.to_thread(lambda: list(_faces(operator, recent)))
    from opkit._endpoints.server.listeners import answering

    async with answering(faces) as runner:
        assert runner.server is not None
        await loop.connect_accepted_socket(runner.server, first)
        while True:
            await loop.connect_accepted_socket(runner.server, await calls.get())


def _faces(operator: Operator, recent: Recent) -> Iterator[RouteGroup]:
    """All that the parent may ask for. Nobody else gets here, so there are no tokens."""
    from opkit._endpoints import health, trigger_server
    from opkit._endpoints.status import routes as state
    from opkit._endpoints.status import token_review
    from opkit._endpoints.status.authentication import Authenticator
    from opkit._endpoints.status.state import State

    yield health.face(operator)
    yield trigger_server.open_face(operator)
    yield state.face(State(operator, recent), Authenticator())
    yield token_review.open_face(operator)
    with contextlib.suppress(ImportError):  # without the extra, the parent does not offer them
        yield importlib.import_module("opkit._endpoints.metrics.routes").face(operator)
