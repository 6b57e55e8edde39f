"""
Versions: one process after the other, each with the newest handlers that can be loaded.

Takes the command that runs the operator, and where its files are. A version that can't be loaded says why by itself,
and the one before goes on. Never loads a handler.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import socket
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, TypeVar

from opkit._cli.reload.changes import Watched
from opkit._cli.reload.worker import GO, VARIABLE
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

A = TypeVar("A")
B = TypeVar("B")

# Seconds that running handlers get when a new version is ready.
_GRACE = 5.0

_MISUSED = 2
"""The exit status for mistakes in the command itself, which no change of a file puts right."""

Say = Callable[[str], None]
Install = Callable[[Sequence[dict[str, Any]]], Awaitable[None]]
"""Brings the definitions of a version into the cluster. Raises `OpkitError` for those that are refused."""


class Version:
    """One process, from its start to its end."""

    def __init__(self, process: asyncio.subprocess.Process, link: socket.socket) -> None:
        self.since = time.time_ns()
        """It reads its files after this."""
        self._process = process
        self._link = link
        self._is_stopping = False

    @classmethod
    async def start(cls, command: Sequence[str]) -> Version:
        """Start it. It loads its handlers, and waits."""
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        with theirs:
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=asyncio.subprocess.DEVNULL,
                env={**os.environ, VARIABLE: str(theirs.fileno())},
                pass_fds=[theirs.fileno()],
                # What a terminal sends to all that run in it is for the parent.
                start_new_session=True,
            )
        return cls(process, ours)

    async def told(self) -> dict[str, Any] | None:
        """What it consists of; `None` if it ends instead."""
        text = b""
        with contextlib.suppress(ConnectionError):
            while part := await asyncio.get_running_loop().sock_recv(self._link, 2**16):
                text += part
                if text.endswith(b"\n"):
                    found: dict[str, Any] = json.loads(text)
                    return found
        return None

    def begin(self) -> None:
        """Let it work."""
        with contextlib.suppress(ConnectionError):
            self._link.send(GO)

    async def end(self) -> int:
        """Wait for its end; the exit status, as a shell has it."""
        status = await self._process.wait()
        self.kill()  # what it has left behind
        self._link.close()
        return status if status >= 0 else 128 - status

    async def stop(self, grace: float | None = _GRACE) -> int:
        """Let it end in order, within the grace if there is one."""
        if not self._is_stopping:  # a second signal would not let it finish
            self._is_stopping = True
            with contextlib.suppress(ProcessLookupError):
                self._process.terminate()
        try:
            async with asyncio.timeout(grace):
                await self._process.wait()
        except TimeoutError:
            self.kill()
        return await self.end()

    def kill(self) -> None:
        """End it at once, with all that it has started."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)


class Versions:
    """One version after the other."""

    def __init__(
        self,
        command: Sequence[str],
        places: Iterable[Path],
        *,
        others: Callable[[], Iterable[Path]],
        install: Install,
        say: Say,
    ) -> None:
        """`places` are the files and folders with the handlers; `others` finds what else a version depends on."""
        self._command = command
        self._folders = {place if place.is_dir() else place.parent for place in places}
        self._files: set[Path] = set()
        self._others = others
        self._install = install
        self._say = say
        self._definitions: Sequence[dict[str, Any]] | None = None
        """Those of the newest version; `None` while it can't be loaded."""
        self._now: Version | None = None
        self._next: Version | None = None

    async def run(self) -> int:
        """Run until this is cancelled, or the command itself turns out to be wrong; the exit status."""
        try:
            while (watched := await self._renew()) is not None:
                await self._until(watched)
            return _MISUSED
        finally:
            if self._next is not None:
                await self._next.stop(0)
            if self._now is not None:
                await self._now.stop(None)

    def kill(self) -> None:
        """End all at once."""
        for version in (self._now, self._next):
            if version is not None:
                version.kill()

    async def _renew(self) -> Watched | None:
        """Start the next version, and let it take over if it can; what there is to be watched then."""
        self._definitions = None
        self._next = version = await Version.start(self._command)
        # A version may be stuck in its first line: the next change has to end that.
        told, changed = await _either(version.told(), Watched(self._all_around, version.since).change())
        if told is not None and await self._can_install(told["definitions"]):
            await self._replace(version, map(Path, told["files"]))
            self._definitions = told["definitions"]
            return Watched(lambda: {*self._files, *self._others()}, version.since)
        status = await (version.end() if told is None and changed is None else version.stop(0))
        self._next = None
        if status == _MISUSED and not self._files:
            return None
        if changed is None:
            self._say("The version before goes on." if self._now is not None else "Waiting for a change.")
        return Watched(self._all_around, version.since)

    async def _can_install(self, definitions: Sequence[dict[str, Any]]) -> bool:
        try:
            await self._install(definitions)
        except OpkitError as error:
            self._say(f"Error: {error}")
            return False
        return True

    async def _replace(self, version: Version, files: Iterable[Path]) -> None:
        """Let a version begin as soon as the one before has ended."""
        if self._now is not None:
            await self._now.stop()
        self._now, self._next = version, None
        self._files = set(files)
        self._folders |= {file.parent for file in self._files}
        version.begin()

    def _all_around(self) -> Iterator[Path]:
        """All that could make a version load that can't be loaded now: also files that are still missing."""
        yield from self._others()
        for folder in self._folders:
            yield from folder.glob("*.py")

    async def _until(self, watched: Watched) -> None:
        """Wait until there has to be another version. What belongs in the cluster is brought there without one."""
        while True:
            changed = await self._change(watched)
            self._say(f"Changed: {', '.join(short_path(str(path)) for path in changed)}")
            if self._definitions is None or not set(self._others()).issuperset(changed):
                return
            await self._can_install(self._definitions)

    async def _change(self, watched: Watched) -> list[Path]:
        """Wait for a change. An operator that ends by itself meanwhile is not started again before that."""
        if self._now is not None:
            status, changed = await _either(self._now.end(), watched.change())
            if changed is not None:
                return changed
            self._now = self._definitions = None
            self._say(f"The operator has ended with the status {status}. A change starts it again.")
        return await watched.change()


async def _either(one: Coroutine[Any, Any, A], other: Coroutine[Any, Any, B]) -> tuple[A | None, B | None]:
    """Wait for the first of two; the other one is cancelled, and gives nothing."""
    tasks = asyncio.ensure_future(one), asyncio.ensure_future(other)
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        first, second = tasks
        return first.result() if first.done() else None, second.result() if second.done() else None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
