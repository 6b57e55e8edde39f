"""
Start, restart and stop the child processes of `opkit run --processes`.

The first child loads the handlers and connects before the others, so an error in the handlers or the credentials is
reported once and stops all children. A child that exits later is restarted. The first signal stops the children
gracefully; the second kills them.
"""

import asyncio
import contextlib
import os
import secrets
import signal
import time
from collections.abc import Sequence
from pathlib import Path

from opkit._cli.signals import on_signals
from opkit._cli.supervisor.child import Child
from opkit._cli.supervisor.link import Progress
from opkit._cli.supervisor.worker import WorkerInfo
from opkit._core.timing.backoff import exponential
from opkit._endpoints.status.local_socket import serving_routes
from opkit._leaderelection.pod_identity import PodIdentity
from opkit._logging import get_logger
lazy from opkit._cli.supervisor.endpoints import MergedRoutes
lazy from opkit._endpoints.server.routes import RouteGroup
lazy from opkit._endpoints.status.authentication import Authenticator

logger = get_logger("opkit.run")

# The restart delay in seconds doubles each time, and resets after a process has run for `_LONG` seconds.
_FIRST_DELAY, _MAX_DELAY = 0.5, 30.0
_LONG = 60.0


class RestartBackoff:
    """Compute the exponential delay before a process is restarted."""

    def __init__(self) -> None:
        self._restarts = 0

    def after(self, lasted: float) -> float:
        """Return the seconds to wait before restarting a process that exited after `lasted` seconds."""
        self._restarts = 1 if lasted > _LONG else self._restarts + 1
        return exponential(_FIRST_DELAY, self._restarts - 1, _MAX_DELAY)


class Supervisor:
    """Keep `count` child processes running until stopped. Create the supervisor in the event loop that runs it."""

    def __init__(self, count: int, log_lock: int, port: int | None = None, webhook: Sequence[int] = ()) -> None:
        """
        Prepare `count` child processes. `log_lock` is the log lock's file descriptor, and `port` the `--trigger` port.

        `webhook` has the file descriptors of the `--webhook` sockets.
        """
        instance_id = _supervisor_id()
        members = [
            WorkerInfo(number, f"{instance_id}/{number}", -1, log_lock, port, webhook) for number in range(1, count + 1)
        ]
        self.children = [Child(worker, self._on_progress) for worker in members]
        self._may_load, self._at_once = asyncio.Event(), asyncio.Event()
        self._at_once.set()  # the first child does not wait
        self._has_worked = False
        self._stopping = asyncio.Event()
        self._status = 0

    def _on_progress(self, progress: Progress) -> None:
        """Let the other children load once one has connected, and record whether any child has finished starting."""
        if progress is not Progress.LOADED:
            self._may_load.set()
        self._has_worked |= progress is Progress.READY

    async def run(self) -> int:
        """Run until all children have exited, and return the exit status."""
        with on_signals(self._on_signal):
            try:
                async with asyncio.TaskGroup() as lives:
                    for child in self.children:
                        lives.create_task(self._keep_alive(child), name=f"process {child.number}")
            finally:
                self._end(signal.SIGKILL)
        return self._status

    async def _keep_alive(self, child: Child) -> None:
        """Run a child, and restart it until the supervisor stops."""
        may_load = self._at_once if child is self.children[0] else self._may_load
        backoff = RestartBackoff()
        while not self._stopping.is_set():
            began = time.monotonic()
            try:
                status = await child.run(may_load)
            except OSError as error:
                logger.error("Cannot start process %d: %s", child.number, error)
                status = 1
            if self._stopping.is_set():
                # A child that is still starting has no SIGTERM handler yet, and has nothing to clean up.
                self._status = self._status or (status if status != 128 + signal.SIGTERM else 0)
                return
            if not self._has_worked:
                self._status = status  # a restart, and the other children, would fail in the same way
                self.stop()
                return
            delay = backoff.after(time.monotonic() - began)
            logger.error("Process %d exited %s; restarting it in %g s.", child.number, _describe_exit(status), delay)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stopping.wait(), delay)

    def _on_signal(self, number: signal.Signals) -> None:
        if not self._stopping.is_set():
            logger.info(
                "Stopping on %s: waiting for running handlers to finish. Send a second signal to stop immediately.",
                number.name,
            )
            self.stop()
        else:
            logger.warning("Stopped immediately by a second signal.")
            self._status = 128 + number
            self._end(signal.SIGKILL)

    def stop(self) -> None:
        self._stopping.set()
        self._end(signal.SIGTERM)

    def _end(self, signal_number: signal.Signals) -> None:
        for child in self.children:
            child.end(signal_number)


async def run_parent(
    supervisor: Supervisor,
    *,
    server: contextlib.AbstractAsyncContextManager[object],
    endpoints: contextlib.AbstractAsyncContextManager[object],
) -> int:
    """Run the child processes while the embedded API server and HTTP listeners are open; return the exit status."""

    def load() -> RouteGroup:
        return MergedRoutes(supervisor.children).state(Authenticator())

    async with server, endpoints, serving_routes(load):
        return await supervisor.run()


def _supervisor_id() -> str:
    """Return an ID that no other running supervisor has, as the prefix of its children's IDs in leader election."""
    # If the container ends with the supervisor, so do its children, and the container's ID is safe to reuse.
    # Otherwise they may outlive it, and the next supervisor must wait for their Leases to expire.
    container = PodIdentity.here().container_id if _ends_container() else None
    return container or secrets.token_hex(8)


def _ends_container() -> bool:
    """Return whether this process is PID 1, or the child of an init process that exits with it."""
    with contextlib.suppress(OSError):
        if os.getppid() == 1:
            return Path("/proc/1/comm").read_text().strip() in ("dumb-init", "tini")
    return os.getpid() == 1


def _describe_exit(status: int) -> str:
    """Describe an exit status for the log, as "on SIGKILL" or "with status 1"."""
    with contextlib.suppress(ValueError):
        return f"on {signal.Signals(status - 128).name}"
    return f"with status {status}"
