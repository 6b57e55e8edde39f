"""
The child: one process, as its parent has it.

Starts it with the parent's own command line, asks it, and ends it with all that it has started. Never decides when.
"""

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
from opkit._cli.supervisor.worker import Member

# Seconds for an answer.
_PATIENCE = 5.0

# Seconds for a new process to load the handlers. Until then, it is not ill because it does not answer.
_LOADING = 60.0


class Answer(NamedTuple):
    """What a process has answered."""

    status: int
    body: bytes


class Child:
    """One process after the other, with the same number."""

    def __init__(self, member: Member, on_progress: Callable[[Progress], None]) -> None:
        """`member` is what each of its processes is told, but for the link."""
        self.number = member.number
        self._member = member
        self._on_progress = on_progress
        self._process: asyncio.subprocess.Process | None = None
        self._link: socket.socket | None = None
        """Only while it takes connections."""
        self._since = math.inf
        """When it began to load the handlers."""
        self._end: signal.Signals | None = None
        self.starts = 0
        """How often a process was started."""

    @property
    def is_starting(self) -> bool:
        """Whether there is no answer to be expected yet: it is to be started, or loads the handlers."""
        return self._process is None or (self._link is None and time.monotonic() - self._since < _LOADING)

    @property
    def silence(self) -> str:
        """Why it does not answer, in words that follow its name."""
        if self._process is None:
            return "is to be started"
        return "is being started" if self.is_starting else "does not answer"

    async def run(self, may_load: asyncio.Event) -> int:
        """
        Start a process, and wait for its end; its exit status, as a shell has it.

        It is there at once, but loads the handlers only when it may.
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
                pass_fds=(member.link, member.turns),
                # What a terminal sends to all that run in it is for the parent.
                start_new_session=True,
            )
            theirs.close()
            self._since = math.inf
            if self._end is not None:  # meanwhile
                self.end(self._end)
            hearing = asyncio.create_task(self._hear(ours, may_load), name=f"progress of process {self.number}")
            try:
                status = await process.wait()
            finally:
                self._link = self._process = None
                hearing.cancel()
                await asyncio.wait({hearing})
        # What it has left behind may still work on objects that the next one takes at once.
        _kill_group(process.pid)
        return status if status >= 0 else 128 - status

    async def _hear(self, link: socket.socket, may_load: asyncio.Event) -> None:
        """Let it begin, and listen how far it has come."""
        loop = asyncio.get_running_loop()
        await may_load.wait()
        self._since = time.monotonic()
        with contextlib.suppress(ConnectionError):  # it has ended
            await loop.sock_sendall(link, GO)
            while word := await loop.sock_recv(link, 1):
                self._link = link
                self._on_progress(Progress(word))

    async def ask(self, path: str, method: str = "GET", token: str | None = None) -> Answer | None:
        """Ask a process that runs, maybe about a token; `None` if there is none, or no answer."""
        if self._link is None:
            return None
        try:
            async with asyncio.timeout(_PATIENCE):
                return await _asked(call(self._link), method, path, token)
        except (OSError, ValueError):
            return None

    def end(self, how: signal.Signals) -> None:
        """Ask it to stop, or kill it with all that it has started. One that is just being started is told as well."""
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


async def _asked(connection: socket.socket, method: str, path: str, token: str | None) -> Answer:
    """The answer over a new connection, which ends with it. Raises `ValueError` for what is none."""
    reader, writer = await asyncio.open_unix_connection(sock=connection)
    try:
        shown = f"Authorization: Bearer {token}\r\n" if token is not None else ""
        writer.write(f"{method} {path} HTTP/1.0\r\nHost: localhost\r\n{shown}\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        return Answer(int(head.split(maxsplit=2)[1]), body)
    except IndexError:
        raise ValueError("no answer") from None
    finally:
        writer.close()
