"""
Process: one peer as a process of its own, measured from outside.

Takes a command; gives its CPU time and peak memory as the kernel counts them, and the lines in which the peer reports
what its handler saw. Always ends the process.
"""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import functools
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

_PEERS = Path(__file__).parent / "peers"
_ROOT = _PEERS.parents[1]

# Seconds for a report of a peer; a peer that needs longer has failed.
_PATIENCE = 900.0

# A peer is at rest once it has used less CPU than this within that many seconds.
_REST, _SETTLE = 0.01, 1.5

_COMMANDS = {
    "opkit": ("-m", "opkit", "run", "-q", "-A", str(_PEERS / "opkit_reconcile.py")),
    "kopf on.event": ("-m", "kopf", "run", "-q", "-A", "--standalone", str(_PEERS / "kopf_event.py")),
    "kopf on.create": ("-m", "kopf", "run", "-q", "-A", "--standalone", str(_PEERS / "kopf_create.py")),
    "kopf raw stream": (str(_PEERS / "raw_stream.py"),),
}

PEERS = tuple(_COMMANDS)

# What the commands of opkit load, also what they load late.
_IMPORTED = "opkit._cli.run, opkit._cli.check, opkit._client.remote, opkit._client.injected.clients"


@functools.cache
def _byte_code() -> str:
    """
    A folder for the byte code of all that peers import.

    Installed packages come with theirs; that a source tree may have none is no part of a start.
    """
    folder = tempfile.mkdtemp(prefix="opkit-benchmarks-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    for modules in (_IMPORTED, "kopf.cli"):
        subprocess.run([sys.executable, "-c", f"import {modules}"], check=True, cwd=_ROOT, env=_environment(folder))
    return folder


def environment() -> dict[str, str]:
    """What a measured process finds: this tree's modules, with their byte code."""
    return _environment(_byte_code())


def _environment(byte_code: str) -> dict[str, str]:
    inherited = {key: value for key, value in os.environ.items() if key != "PYTHONDONTWRITEBYTECODE"}
    return {**inherited, "PYTHONPATH": str(_ROOT), "PYTHONPYCACHEPREFIX": byte_code}


class PeerFailed(Exception):
    """A peer ended, or said nothing for too long."""


class Process:
    """A running peer. Times are seconds; those of the clock are monotonic, and the same in all processes."""

    def __init__(self, name: str, process: asyncio.subprocess.Process, started: float) -> None:
        self.name = name
        self.started = started
        self._process = process

    async def report(self) -> list[str]:
        """The words of the next line that the peer's handler reports. Raises `PeerFailed`."""
        assert self._process.stdout is not None
        try:
            async with asyncio.timeout(_PATIENCE):
                while line := await self._process.stdout.readline():
                    if line.startswith(b"seen "):
                        return line.decode().split()[1:]
        except TimeoutError:
            raise PeerFailed(f"{self.name} reported nothing for {_PATIENCE:g} s") from None
        raise PeerFailed(f"{self.name} ended with {await self._process.wait()}; run its command by hand to see why")

    async def until(self, event: Awaitable[T]) -> T:
        """Wait for something that the peer brings about. Raises `PeerFailed`."""
        waiting = asyncio.ensure_future(event)
        ended = asyncio.ensure_future(self._process.wait())
        try:
            await asyncio.wait({waiting, ended}, timeout=_PATIENCE, return_when=asyncio.FIRST_COMPLETED)
            if waiting.done():
                return waiting.result()
            if ended.done():
                raise PeerFailed(f"{self.name} ended with {ended.result()}; run its command by hand to see why")
            raise PeerFailed(f"{self.name} was not done after {_PATIENCE:g} s")
        finally:
            waiting.cancel()
            ended.cancel()

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Let it stand still for as long as the block lasts."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def cpu(self) -> float:
        """CPU seconds of all of its threads so far, and of those of the processes that it has started."""
        return sum(map(_cpu, _family(self._process.pid))) / 1e9

    async def at_rest(self) -> float:
        """Wait until the peer has nothing left to do; the CPU seconds that it has used up to then."""
        used = -1.0
        while (now := self.cpu()) - used > _REST:
            used = now
            await asyncio.sleep(_SETTLE)
        return now

    def memory(self, key: str = "VmHWM") -> float:
        """Megabytes: the most that was ever resident (VmHWM), or what is now (VmRSS)."""
        for line in Path(f"/proc/{self._process.pid}/status").read_text().splitlines():
            if line.startswith(f"{key}:"):
                return int(line.split()[1]) / 1024
        raise PeerFailed(f"the kernel does not tell {key} of {self.name}")


def _family(pid: int) -> Iterator[int]:
    """A process, and all that run below it."""
    yield pid
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # a thread that has just ended
            for child in children.read_text().split():
                yield from _family(int(child))


def _cpu(pid: int) -> int:
    """CPU nanoseconds of all threads of one process."""
    total = 0
    for statistics in Path(f"/proc/{pid}/task").glob("*/schedstat"):
        with contextlib.suppress(OSError):
            total += int(statistics.read_text().split()[0])
    return total


@contextlib.asynccontextmanager
async def running(
    peer: str,
    kubeconfig: Path,
    report: str,
    *,
    profile: Path | None = None,
    command: Sequence[str] | None = None,
    variables: Mapping[str, str] | None = None,
) -> AsyncIterator[Process]:
    """
    Run a peer until the block ends, by another command if one is given, and with these variables in its environment.

    `report` tells the peer's handler what to report (see `benchmarks.peers.observing`). With `profile` it runs under
    cProfile, which writes there, and everything takes several times as long.
    """
    profiler = ("-m", "cProfile", "-o", str(profile)) if profile else ()
    program, *arguments = command or (sys.executable, *_COMMANDS[peer])
    inherited = environment()
    started = time.monotonic()
    process = await asyncio.create_subprocess_exec(
        program,
        *profiler,
        *arguments,
        stdout=asyncio.subprocess.PIPE,
        cwd=_ROOT,
        env={**inherited, "KUBECONFIG": str(kubeconfig), "BENCHMARK_REPORT": report, **(variables or {})},
    )
    try:
        yield Process(peer, process, started)
    finally:
        await _end(process)


async def _end(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        process.terminate()
        try:
            await asyncio.wait_for(process.wait(), 20)
        except TimeoutError:
            process.kill()
    await process.wait()
