"""Start, query and stop one child process of the supervisor."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import math
import os
import signal
import socket
import sys
import time
from collections.abc import Callable
from typing import NamedTuple

from opkit._cli.supervisor.link import GO, Progress, call
from opkit._cli.supervisor.membership import VARIABLE
from opkit._cli.supervisor.worker import WorkerInfo

# The request timeout in seconds.
_TIMEOUT = 5.0

# Seconds that a new process may spend loading the handlers before it counts as unhealthy.
_LOADING = 60.0


class ChildResponse(NamedTuple):
    """Hold a child's HTTP response."""

    status: int
    body: bytes


class Child:
    """Manage the successive processes that share one process number."""

    def __init__(self, member: WorkerInfo, on_progress: Callable[[Progress], None]) -> None:
        """Describe each process with `member`, whose link is replaced at every start."""
        self.number = member.number
        self._member = member
        self._on_progress = on_progress
        self._process: asyncio.subprocess.Process | None = None
        self._link: socket.socket | None = None
        """The socket to the process, while it accepts connections."""
        self._since = math.inf
        """The time at which the process began to load the handlers."""
        self._end: signal.Signals | None = None
        self.starts = 0
        """The number of processes started so far."""

    @property
    def is_starting(self) -> bool:
        """Return whether the process is waiting to start or is still loading the handlers."""
        return self._process is None or (self._link is None and time.monotonic() - self._since < _LOADING)

    @property
    def silence(self) -> str:
        """Return why the process does not respond, as a phrase that follows its name."""
        if self._process is None:
            return "is waiting to start"
        return "is starting" if self.is_starting else "is not responding"

    async def run(self, may_load: asyncio.Event) -> int:
        """
        Run one process to completion, and return its shell-style exit status.

        The process starts immediately, but loads the handlers only once `may_load` is set.
        """
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        member = dataclasses.replace(self._member, link=theirs.fileno())
        self.starts += 1
        with ours, theirs:
            self._process = process = await asyncio.create_subprocess_exec(
                sys.executable,
                *sys.orig_argv[1:],
                stdin=asyncio.subprocess.DEVNULL,
                env={**os.environ, VARIABLE: member.as_text()},
                pass_fds=(member.link, member.log_lock),
                # Only the parent should receive the terminal's signals.
                start_new_session=True,
            )
            theirs.close()
            self._since = math.inf
            if self._end is not None:  # `end` was called while the process was starting
                self.end(self._end)
            hearing = asyncio.create_task(self._on_link(ours, may_load), name=f"progress of process {self.number}")
            try:
                status = await process.wait()
            finally:
                self._link = self._process = None
                hearing.cancel()
                await asyncio.wait({hearing})
        # Its leftover subprocesses could still work on objects that its replacement takes over.
        _kill_group(process.pid)
        return status if status >= 0 else 128 - status

    async def _on_link(self, link: socket.socket, may_load: asyncio.Event) -> None:
        """Give the process the go-ahead, and forward its progress reports."""
        loop = asyncio.get_running_loop()
        await may_load.wait()
        self._since = time.monotonic()
        with contextlib.suppress(ConnectionError):  # the process has exited
            await loop.sock_sendall(link, GO)
            while word := await loop.sock_recv(link, 1):
                self._link = link
                self._on_progress(Progress(word))

    async def ask(self, path: str, method: str = "GET", token: str | None = None) -> ChildResponse | None:
        """Send an HTTP request to the process. Return `None` if it is not running or does not respond."""
        if self._link is None:
            return None
        try:
            async with asyncio.timeout(_TIMEOUT):
                return await _send_request(call(self._link), method, path, token)
        except (OSError, ValueError):
            return None

    def end(self, how: signal.Signals) -> None:
        """Signal the process, or the one that is being started. SIGKILL also kills its subprocesses."""
        self._end = how
        if self._process is None:
            return
        if how is signal.SIGKILL:
            _kill_group(self._process.pid)
        else:
            with contextlib.suppress(ProcessLookupError):
                self._process.send_signal(how)


def _kill_group(pid: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signal.SIGKILL)


async def _send_request(connection: socket.socket, method: str, path: str, token: str | None) -> ChildResponse:
    """Send one request over a new connection, and close it. Raises `ValueError` for an invalid response."""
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
