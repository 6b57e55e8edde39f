"""Start, query and stop one child process of the supervisor."""

import asyncio
import contextlib
import dataclasses
import math
import signal
import socket
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from opkit._cli.child_process import ChildProcess
from opkit._cli.supervisor.link import Progress, connect
from opkit._cli.supervisor.membership import VARIABLE
from opkit._cli.supervisor.worker import WorkerInfo

# The request timeout in seconds.
_TIMEOUT = 5.0

# Seconds that a new process may spend loading the handlers before it counts as unhealthy.
_LOADING = 60.0


class ChildResponse(NamedTuple):
    status: int
    body: bytes


class Child:
    """Manage one of the `--processes` child processes, and the processes that replace it after restarts."""

    def __init__(self, worker: WorkerInfo, on_progress: Callable[[Progress], None]) -> None:
        """Prepare to run a child process. `on_progress` is called with each startup stage that the process reports."""
        self.number = worker.number
        self._worker = worker
        self._on_progress = on_progress
        self._process: ChildProcess | None = None
        self._link: socket.socket | None = None
        """The socket to the process, while it accepts connections."""
        self._since = math.inf
        """The monotonic time at which the process began to load the handlers."""
        self._end: signal.Signals | None = None
        self.starts = 0
        """The number of times that this child process has been started, including restarts."""

    @property
    def is_starting(self) -> bool:
        """Return whether the process is waiting to start or is still loading the handlers."""
        return self._process is None or (self._link is None and time.monotonic() - self._since < _LOADING)

    @property
    def unresponsive_reason(self) -> str:
        """Return why the child process does not respond, as a phrase such as "is starting"."""
        if self._process is None:
            return "is waiting to start"
        return "is starting" if self.is_starting else "is not responding"

    async def run(self, may_load: asyncio.Event) -> int:
        """
        Start the child process, wait until it exits, and return its shell-style exit status.

        The process starts immediately, but loads the handlers only once `may_load` is set.
        """
        self.starts += 1
        self._process = process = await ChildProcess.start(
            [sys.executable, *sys.orig_argv[1:]],
            lambda link: {VARIABLE: dataclasses.replace(self._worker, link=link).as_text()},
            pass_fds=[self._worker.log_lock, *self._worker.webhook],
        )
        self._since = math.inf
        if self._end is not None:  # `end` was called while the process was starting
            self.end(self._end)
        progress = asyncio.create_task(self._follow(process, may_load), name=f"progress of process {self.number}")
        with contextlib.closing(process):
            try:
                return await process.wait()
            finally:
                self._link = self._process = None
                progress.cancel()
                await asyncio.wait({progress})

    async def _follow(self, process: ChildProcess, may_load: asyncio.Event) -> None:
        """Once `may_load` is set, let the child process load its handlers, and pass on its startup progress."""
        await may_load.wait()
        self._since = time.monotonic()
        process.send_start_message()
        with contextlib.suppress(ConnectionError):  # the process has exited
            while stage := await asyncio.get_running_loop().sock_recv(process.link, 1):
                self._link = process.link
                self._on_progress(Progress(stage))

    async def request(self, path: str, method: str = "GET", token: str | None = None) -> ChildResponse | None:
        """Send an HTTP request to the child process. Return `None` if it is not running or does not respond."""
        if self._link is None:
            return None
        try:
            async with asyncio.timeout(_TIMEOUT):
                return await _send_request(connect(self._link), method, path, token)
        except OSError, ValueError:
            return None

    def end(self, signal_number: signal.Signals) -> None:
        """Send SIGTERM or SIGKILL to the child process, now or, if it is being spawned, as soon as it exists."""
        self._end = signal_number
        if self._process is None:
            return
        if signal_number is signal.SIGKILL:
            self._process.kill()
        else:
            self._process.terminate()


async def _send_request(connection: socket.socket, method: str, path: str, token: str | None) -> ChildResponse:
    """Send one HTTP request, and close the connection. Raises `ValueError` for an invalid response."""
    reader, writer = await asyncio.open_unix_connection(sock=connection)
    try:
        shown = f"Authorization: Bearer {token}\r\n" if token is not None else ""
        writer.write(f"{method} {path} HTTP/1.0\r\nHost: localhost\r\n{shown}\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        return ChildResponse(int(head.split(maxsplit=2)[1]), body)
    except IndexError:
        raise ValueError("no response") from None
    finally:
        writer.close()
