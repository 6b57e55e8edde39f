"""
Set up a child process of `opkit run --processes`, report its startup, and respond to the supervisor's requests.

All children have the same command line, so the parent passes each child's number and file descriptors in an environment
variable. The HTTP endpoints are imported on the first connection. When the parent exits, the child sends itself
SIGTERM.
"""

import asyncio
import contextlib
import dataclasses
import importlib
import io
import json
import os
import socket
import sys
import tempfile
import threading
from collections.abc import AsyncIterator, Iterator, Sequence
from types import TracebackType
lazy import fcntl

from opkit._cli.child_process import stop_orphan, wait_for_start_message
from opkit._cli.supervisor.link import Progress, accept
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._core.timing.clock import LoopClock
from opkit._endpoints.status.recent import RecentCounters
from opkit._leaderelection.pod_identity import PodIdentity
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


@dataclasses.dataclass(frozen=True, slots=True)
class WorkerInfo:
    """Store what the supervisor passes to one child process of `opkit run --processes`."""

    number: int
    """The process number, starting at 1. A restarted process keeps it."""
    instance_id: str
    """
    The ID that replaces the container ID in leader election, so that a restarted child can reacquire its Lease.

    At most one live process has it, because a replacement starts only after its predecessor has exited.
    """
    link: int
    """The file descriptor of the socket to the parent process."""
    log_lock: int
    """The descriptor of the file that all processes lock while they write a log record."""
    port: int | None = None
    """The `--trigger` port, on which the parent process accepts HTTP requests to reconcile an object."""
    webhook: Sequence[int] = ()
    """The descriptors of the `--webhook` sockets, on which all child processes accept connections."""

    def as_text(self) -> str:
        return json.dumps(dataclasses.asdict(self))

    @property
    def pod_identity(self) -> PodIdentity:
        here = PodIdentity.here(port=self.port)
        return dataclasses.replace(here, pod=f"{here.pod}-{self.number}", container_id=self.instance_id)

    @property
    def lock(self) -> LogLock:
        return LogLock(self.log_lock)

    def settings(self) -> Settings:
        """Return the operator settings that a child process starts with, in which sharding is enabled."""
        settings = _Settings(number=self.number)
        settings.leader_election.mode = LeaderElectionMode.SHARDED
        return settings

    def open_link(self) -> socket.socket:
        """
        Block until the parent allows this child to load its handlers, and return the socket to the parent.

        Exit if the parent is gone.
        """
        # Do the slowest import before waiting. If the others start late, the first child takes all shards and must hand
        # most of them over.
        importlib.import_module("opkit._client.remote")
        link = socket.socket(fileno=self.link)
        wait_for_start_message(link)
        return link


def init_worker(text: str) -> WorkerInfo:
    """Parse the JSON that the supervisor passed to this child process, and set up its descriptors and output."""
    worker = WorkerInfo(**json.loads(text))
    for descriptor in (worker.link, worker.log_lock, *worker.webhook):
        os.set_inheritable(descriptor, False)  # subprocesses of handlers would hold it open
    _enable_line_buffering()
    return worker


def _enable_line_buffering() -> None:
    """Make stdout and stderr line-buffered, because all processes share them."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(line_buffering=True, write_through=False)


@dataclasses.dataclass
class _Settings(Settings):
    """Validate a child process's settings: startup handlers must leave sharding on, and a Lease must be named."""

    number: int = 0

    def check(self) -> None:
        election = self.leader_election
        if election.mode is not LeaderElectionMode.SHARDED:
            raise ValueError(f"settings.leader_election.mode must be sharded with --processes, not {election.mode}")
        if election.lease_name is None and self.name == type(self).name:
            raise ValueError("--processes needs a Lease name; pass --lease")
        if election.identity is not None:
            election.identity = f"{election.identity}-{self.number}"  # each process needs its own identity
        super().check()


class LogLock:
    """Let one process at a time write to the log, so that lines do not interleave."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def __enter__(self) -> None:
        fcntl.lockf(self._descriptor, fcntl.LOCK_EX)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        fcntl.lockf(self._descriptor, fcntl.LOCK_UN)


@contextlib.contextmanager
def log_lock() -> Iterator[tuple[int, LogLock]]:
    """Create the file that processes lock while they write a log record, and yield its descriptor and the lock."""
    # Prefer memory, because the file system may be read-only.
    make = getattr(os, "memfd_create", None)
    with tempfile.TemporaryFile() if make is None else open(make("opkit-log"), "wb") as file:
        yield file.fileno(), LogLock(file.fileno())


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
