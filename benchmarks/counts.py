"""Count the Python calls of an opkit operator, which runs under `benchmarks.peers.counting`."""

import asyncio
import collections
import json
import signal
from pathlib import Path

from benchmarks.converging import changed, check, operating, settled
from benchmarks.operators import Command
from benchmarks.process import Process
from benchmarks.server import Server

Calls = collections.Counter[str]
"""The number of calls, by function."""


class Counting:
    """Receive the counts of one operator at a time, through a file in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._file = folder / "calls.json"

    def command(self, command: Command) -> Command:
        """Return a command that runs `python -m opkit` so that its calls are counted."""
        module = command.index("-m") + 1
        return (*command[:module], "benchmarks.peers.counting", str(self._file), *command[module + 1 :])

    async def take(self, process: Process) -> Calls:
        """Return the calls since the process started, or since they were last taken."""
        process.send_signal(signal.SIGRTMIN)
        return await process.until(self._read())

    async def _read(self) -> Calls:
        while not self._file.exists():  # noqa: ASYNC110  (another process writes it)
            await asyncio.sleep(0.02)
        calls = Calls(json.loads(self._file.read_text()))
        self._file.unlink()
        return calls

    async def steady(self, peer: str, command: Command, server: Server) -> dict[str, Calls]:
        """Return the calls of a `steady` operator in a restart, in status changes and in spec changes."""
        async with operating(peer, self.command(command), server) as process:
            await settled(process, server.count)
            calls = {"restart": await self.take(process)}
            for situation, write in server.situations.items():
                await changed(process, server, write)
                calls[situation] = await self.take(process)
        await check(peer, server)
        return calls
