"""
Run the operator in a child process, and replace that process when its source files change.

If the changed code fails to load, the new process prints the error and the previous process keeps running.
"""

import asyncio
import contextlib
import json
import math
import os
import socket
import sys
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Protocol

from opkit._cli.child_process import ChildProcess
from opkit._cli.reload.worker import OUTDATED, VARIABLE
from opkit._core.api.body import Raw
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError

# Seconds that running handlers get to finish once a new version is ready.
_GRACE = 5.0

_USAGE_ERROR = 2
"""The exit status of a usage error, which no file change can fix."""

Log = Callable[[str], None]


# Seconds between polls.
_POLL_INTERVAL = 0.5

Stamp = tuple[int, int]


if sys.platform != "win32":
    import termios

_STDIN = 0


class Contents(Protocol):
    """Keep the API server's CRDs, manifests and webhooks in step with the operator's code."""

    def files(self) -> Iterable[Path]:
        """Return the manifest files to watch."""

    async def apply_changes(
        self, definitions: Sequence[Raw], webhooks: Raw | None, placeholders: Sequence[Raw]
    ) -> None:
        """Apply the generated CRDs and the manifests that need no webhooks. Raises `OpkitError`."""

    async def activate(self, webhooks: Raw | None) -> None:
        """Register the webhooks of the process that runs from now on, and start applying the other manifests."""


class FileWatcher:
    """
    Watch the files that a function returns. The set of files may change between polls.

    Polling modification times and sizes works on every file system, without a library.
    """

    def __init__(self, find: Callable[[], Iterable[Path]], since: float = math.inf) -> None:
        """Record the files' current state. Files modified after `since` (Unix time in nanoseconds) count as changed."""
        self._find = find
        self._seen = {path: stamp if stamp[0] < since else None for path, stamp in self._snapshot().items()}

    async def change(self) -> list[Path]:
        """Wait until files are created, modified or deleted, and return them."""
        while True:
            now = self._snapshot()
            if changed := [path for path in now.keys() | self._seen if now.get(path) != self._seen.get(path)]:
                self._seen = dict(now)
                return sorted(changed)
            await asyncio.sleep(_POLL_INTERVAL)

    def _snapshot(self) -> dict[Path, Stamp]:
        return {path: stamp for path in self._find() if (stamp := _stamp(path))}


def _stamp(path: Path) -> Stamp | None:
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size


class TerminalMode:
    """Save the mode of the terminal, if there is one. An operator killed at a debugger's prompt leaves no echo."""

    def __init__(self) -> None:
        self._saved = termios.tcgetattr(_STDIN) if _is_in_foreground() else None

    def restore(self) -> None:
        if self._saved is not None and _is_in_foreground():
            with contextlib.suppress(termios.error):  # the terminal has been closed
                termios.tcsetattr(_STDIN, termios.TCSANOW, self._saved)


def _is_in_foreground() -> bool:
    """Return whether this process may change the terminal. A background job would be stopped for that."""
    try:
        return os.tcgetpgrp(_STDIN) == os.getpgrp()
    except OSError:
        return False


class OperatorProcess:
    """Manage the child process that runs one version of the operator's code under `opkit dev`."""

    def __init__(self, process: ChildProcess) -> None:
        self.since = time.time_ns()
        """The Unix time in nanoseconds at which the process started. Files modified later may not have been loaded."""
        self.process = process
        self._is_stopping = False

    @classmethod
    async def start(cls, command: Sequence[str], ui_sockets: Sequence[socket.socket]) -> OperatorProcess:
        """Start an operator process that loads the handlers, and then waits until the parent allows it to run."""
        descriptors = [bound.fileno() for bound in ui_sockets]

        def variables(link: int) -> dict[str, str]:
            return {VARIABLE: " ".join(map(str, (link, *descriptors)))}

        # `breakpoint()` reads the standard input.
        return cls(await ChildProcess.start(command, variables, descriptors, shares_stdin=True))

    async def report(self) -> dict[str, Any] | None:
        """Wait for the operator process to report its source files and CRDs. Return `None` if it exits first."""
        text = b""
        with contextlib.suppress(ConnectionError):
            while part := await asyncio.get_running_loop().sock_recv(self.process.link, 2**16):
                text += part
                if text.endswith(b"\n"):
                    found: dict[str, Any] = json.loads(text)
                    return found
        return None

    def mark_outdated(self) -> None:
        """Have the process report in its status that a newer version has failed to start."""
        with contextlib.suppress(ConnectionError, BlockingIOError):  # it has exited, or has many such messages
            self.process.link.send(OUTDATED)

    async def wait(self) -> int:
        """Wait for the process to exit, and return its shell-style exit status."""
        status = await self.process.wait()
        self.process.close()
        return status

    async def stop(self, grace: float | None = _GRACE) -> int:
        """Stop the operator process gracefully, and kill it after `grace` seconds. `None` means no time limit."""
        if not self._is_stopping:  # a second signal would abort its graceful shutdown
            self._is_stopping = True
            self.process.terminate()
        try:
            async with asyncio.timeout(grace):
                return await self.wait()
        except TimeoutError:
            self.process.kill()
        return await self.wait()


class Reloader:
    """Restart the operator in a new child process whenever its source files change."""

    def __init__(
        self,
        command: Sequence[str],
        handler_paths: Iterable[Path],
        ui_sockets: Sequence[socket.socket],
        *,
        contents: Contents | None,
        log: Log,
    ) -> None:
        """Prepare to run `command`, and to watch its handlers and manifests. A real cluster has no `contents`."""
        self._command = command
        self._ui_sockets = ui_sockets
        self._folders = {place if place.is_dir() else place.parent for place in handler_paths}
        self._files: set[Path] = set()
        self._contents = contents
        self._manifest_files: Callable[[], Iterable[Path]] = tuple if contents is None else contents.files
        self._log = log
        self._terminal = TerminalMode()
        self._report: dict[str, Any] | None = None
        """The CRDs and webhooks of the latest code; `None` while that code fails to load."""
        self._current: OperatorProcess | None = None
        self._next: OperatorProcess | None = None

    async def run(self) -> int:
        """Run and restart the operator until cancelled or until it exits with a usage error; return the exit status."""
        try:
            while (watched := await self._reload()) is not None:
                await self._wait_for_restart(watched)
            return _USAGE_ERROR
        finally:
            if self._next is not None:
                await self._next.stop(0)
            if self._current is not None:
                await self._current.stop(None)
            self._terminal.restore()

    def kill(self) -> None:
        """Kill the running operator process, and its replacement if one is starting."""
        for version in (self._current, self._next):
            if version is not None:
                version.process.kill()

    async def _reload(self) -> FileWatcher | None:
        """
        Start a new operator process, switch to it if its code loads, and return a watcher for its files.

        Return `None` if the command line is invalid.
        """
        self._report = None
        self._next = version = await OperatorProcess.start(self._command, self._ui_sockets)
        # A version can hang while importing, so the next file change must be able to cancel it.
        report, changed = await _first_completed(
            version.report(), FileWatcher(self._candidate_files, version.since).change()
        )
        if report is not None and await self._can_install(report):
            await self._replace(version, report)
            self._report = report
            return FileWatcher(lambda: {*self._files, *self._manifest_files()}, version.since)
        status = await (version.wait() if report is None and changed is None else version.stop(0))
        self._next = None
        if status == _USAGE_ERROR and not self._files:
            return None
        if changed is None and self._current is not None:
            self._current.mark_outdated()
            self._log("The previous version of the operator keeps running.")
        elif changed is None:
            self._log("Waiting for a file change.")
        return FileWatcher(self._candidate_files, version.since)

    async def _can_install(self, report: dict[str, Any]) -> bool:
        try:
            if self._contents is not None:
                await self._contents.apply_changes(report["definitions"], report["webhooks"], report["placeholders"])
        except OpkitError as error:
            self._log(f"Error: {error}")
            return False
        return True

    async def _activate(self, report: dict[str, Any]) -> None:
        if self._contents is not None:
            await self._contents.activate(report["webhooks"])

    async def _replace(self, version: OperatorProcess, report: dict[str, Any]) -> None:
        """Stop the running operator process, and then allow its replacement to start working."""
        if self._current is not None:
            await self._current.stop()
        self._terminal.restore()
        self._current, self._next = version, None
        self._files = set(map(Path, report["files"]))
        self._folders |= {file.parent for file in self._files}
        await self._activate(report)
        version.process.send_start_message()

    def _candidate_files(self) -> Iterator[Path]:
        """Yield every file whose change could fix an error in loading the handlers, even if it was not imported yet."""
        yield from self._manifest_files()
        for folder in self._folders:
            yield from folder.glob("*.py")

    async def _wait_for_restart(self, watched: FileWatcher) -> None:
        """Wait for a file change that needs a restart. Meanwhile, apply changed manifests."""
        while True:
            changed = await self._wait_for_change(watched)
            self._log(f"Changed: {', '.join(sorted({short_path(str(path)) for path in changed}))}")
            if self._report is None or not set(self._manifest_files()).issuperset(changed):
                return
            await self._can_install(self._report)
            await self._activate(self._report)

    async def _wait_for_change(self, watched: FileWatcher) -> list[Path]:
        """Return the next changed files. If the operator exits first, log that and keep waiting."""
        if self._current is not None:
            status, changed = await _first_completed(self._current.wait(), watched.change())
            if changed is not None:
                return changed
            self._current = self._report = None
            self._log(f"The operator exited with status {status}. Change a file to restart it.")
        return await watched.change()


async def _first_completed[A, B](
    one: Coroutine[Any, Any, A], other: Coroutine[Any, Any, B]
) -> tuple[A | None, B | None]:
    """Wait until one of two coroutines finishes, and cancel the other. Return both results, `None` if cancelled."""
    tasks = asyncio.ensure_future(one), asyncio.ensure_future(other)
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        first, second = tasks
        return first.result() if first.done() else None, second.result() if second.done() else None
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
