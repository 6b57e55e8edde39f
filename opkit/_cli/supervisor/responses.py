"""
Report a child process's startup progress to the supervisor, and respond to the supervisor's HTTP requests.

The HTTP endpoints are imported on the first connection. When the parent exits, the child sends itself SIGTERM.
"""

import asyncio
import contextlib
import importlib
import socket
import threading
from collections.abc import AsyncIterator, Iterator

from opkit._cli.child_process import stop_orphan
from opkit._cli.supervisor.link import Progress, accept
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.status.recent import RecentCounters
from opkit._logging import get_logger
lazy from opkit._endpoints import health, trigger_server
lazy from opkit._endpoints.server.listeners import serving
lazy from opkit._endpoints.server.routes import RouteGroup
lazy from opkit._endpoints.status import routes as state
lazy from opkit._endpoints.status import token_review
lazy from opkit._endpoints.status.authentication import Authenticator
lazy from opkit._endpoints.status.state import OperatorStatus
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.run")

# Seconds between progress checks during startup.
_POLL_INTERVAL = 0.05


@contextlib.asynccontextmanager
async def serving_parent(link: socket.socket, operator: Operator) -> AsyncIterator[None]:
    """Report startup progress to the parent process and serve its HTTP requests, until the block ends."""
    loop, recent = asyncio.get_running_loop(), RecentCounters(operator._internals.counters)
    calls: asyncio.Queue[socket.socket] = asyncio.Queue()
    # Use a thread, because the event loop may be blocked when the parent exits.
    listening = threading.Thread(target=_listen, args=(link, loop, calls, operator), name="opkit-link", daemon=True)
    async with recent.running():
        tasks = {
            asyncio.create_task(_serve(calls, operator, recent), name="requests from the parent"),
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
    """Pass the parent's HTTP connections to the event loop until the parent exits, and then stop this process."""
    while (connection := accept(link)) is not None:
        try:
            loop.call_soon_threadsafe(calls.put_nowait, connection)
        except RuntimeError:  # the loop has ended
            connection.close()
    if not operator.is_stopping:
        logger.warning("The parent process has exited; stopping.")
    stop_orphan(operator)


async def _report(link: socket.socket, operator: Operator) -> None:
    """Report each startup stage to the parent."""
    clock = LoopClock()
    _send(link, Progress.LOADED)
    while operator.unserved() is None:  # until the first response, which may reject the credentials
        await clock.sleep(_POLL_INTERVAL)
    _send(link, Progress.CONNECTED)
    while not (operator.is_ready and operator.leads):
        await clock.sleep(_POLL_INTERVAL)
    _send(link, Progress.READY)


def _send(link: socket.socket, progress: Progress) -> None:
    with contextlib.suppress(OSError):  # `_listen` handles the parent's exit
        link.send(progress.value)


async def _serve(calls: asyncio.Queue[socket.socket], operator: Operator, recent: RecentCounters) -> None:
    loop, first = asyncio.get_running_loop(), await calls.get()
    # Import in a thread, to avoid blocking the loop of a busy operator.
    groups = await asyncio.to_thread(lambda: list(_route_groups(operator, recent)))
    async with serving(groups) as runner:
        assert runner.server is not None
        await loop.connect_accepted_socket(runner.server, first)
        while True:
            await loop.connect_accepted_socket(runner.server, await calls.get())


def _route_groups(operator: Operator, recent: RecentCounters) -> Iterator[RouteGroup]:
    """Yield the routes that the parent may request. They need no token, since only the parent can connect."""
    yield health.route_group(operator)
    yield trigger_server.internal_route_group(operator)
    yield state.route_group(OperatorStatus(operator, recent), Authenticator())
    yield token_review.internal_route_group(operator)
    with contextlib.suppress(ImportError):  # without prometheus-client, the parent serves no metrics
        yield importlib.import_module("opkit._endpoints.metrics.routes").route_group(operator)
