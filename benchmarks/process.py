"""Run a peer as a subprocess, and read its CPU time, peak memory and reported handler calls."""

import asyncio
import atexit
import contextlib
import functools
import importlib.util
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

_PEERS = Path(__file__).parent / "peers"
ROOT = _PEERS.parents[1]

# Seconds to wait for a peer's report.
_TIMEOUT = 900.0

# A peer is idle once it has used less than `_REST` CPU seconds in `_SETTLE` seconds.
_REST, _SETTLE = 0.01, 1.5

_COMMANDS = {
    "opkit": ("-m", "opkit", "run", "-q", "-A", str(_PEERS / "opkit_reconcile.py")),
    "kopf on.event": ("-m", "kopf", "run", "-q", "-A", "--standalone", str(_PEERS / "kopf_event.py")),
    "kopf on.create": ("-m", "kopf", "run", "-q", "-A", "--standalone", str(_PEERS / "kopf_create.py")),
    "kopf raw stream": (str(_PEERS / "raw_stream.py"),),
}

PEERS = tuple(_COMMANDS)

# These import the libraries that opkit's commands need.
_IMPORTED = "opkit._cli.run, opkit._cli.check, opkit._client.remote, opkit._client.injected.clients"


@functools.cache
def _byte_code() -> str:
    """
    Return a directory with the compiled bytecode of everything that the peers import.

    Installed packages include their bytecode, so compiling a source tree must not count as startup time.
    """
    folder = tempfile.mkdtemp(prefix="opkit-benchmarks-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    optional = ["uvloop"] if importlib.util.find_spec("uvloop") else []
    imports = [("-c", f"import {modules}") for modules in (_IMPORTED, "kopf.cli", *optional)]
    for arguments in (*imports, ("-m", "compileall", "-q", "opkit", "benchmarks")):
        subprocess.run([sys.executable, *arguments], check=True, cwd=ROOT, env=_environment(folder))
    return folder


def environment() -> dict[str, str]:
    """Return the environment for a measured process: this source tree, with its bytecode."""
    return _environment(_byte_code())


def _environment(byte_code: str) -> dict[str, str]:
    inherited = {key: value for key, value in os.environ.items() if key != "PYTHONDONTWRITEBYTECODE"}
    return {**inherited, "PYTHONPATH": str(ROOT), "PYTHONPYCACHEPREFIX": byte_code}


class PeerFailed(Exception):
    """Report that a peer exited or timed out."""


class Process:
    """Represent a running peer. Times are monotonic seconds, which are comparable across processes."""

    def __init__(self, name: str, process: asyncio.subprocess.Process, started: float) -> None:
        self.name = name
        self.started = started
        self._process = process

    async def report(self) -> list[str]:
        """Return the fields of the peer's next report. Raises `PeerFailed`."""
        assert self._process.stdout is not None
        try:
            async with asyncio.timeout(_TIMEOUT):
                while line := await self._process.stdout.readline():
                    if line.startswith(b"seen "):
                        return line.decode().split()[1:]
        except TimeoutError:
            raise PeerFailed(f"{self.name} reported nothing for {_TIMEOUT:g} s") from None
        raise PeerFailed(f"{self.name} ended with {await self._process.wait()}; run its command by hand to see why")

    async def until[T](self, event: Awaitable[T]) -> T:
        """Await a result, unless the peer exits or times out first. Raises `PeerFailed`."""
        waiting = asyncio.ensure_future(event)
        ended = asyncio.ensure_future(self._process.wait())
        try:
            await asyncio.wait({waiting, ended}, timeout=_TIMEOUT, return_when=asyncio.FIRST_COMPLETED)
            if waiting.done():
                return waiting.result()
            if ended.done():
                raise PeerFailed(f"{self.name} ended with {ended.result()}; run its command by hand to see why")
            raise PeerFailed(f"{self.name} was not done after {_TIMEOUT:g} s")
        finally:
            waiting.cancel()
            ended.cancel()

    def send_signal(self, number: int) -> None:
        self._process.send_signal(number)

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Suspend the process for the duration of the block."""
        self.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.send_signal(signal.SIGCONT)

    def cpu(self) -> float:
        """Return the CPU seconds of the process and its descendants."""
        return cpu_of(self._process.pid)

    async def at_rest(self, idle: float = _REST) -> float:
        """Wait until the peer uses at most `idle` CPU seconds in `_SETTLE` seconds, and return its CPU seconds."""
        used = -1.0
        while (now := self.cpu()) - used > idle:
            used = now
            await asyncio.sleep(_SETTLE)
        return now

    def memory(self, key: str = "VmHWM") -> float:
        """Return the peak (VmHWM) or current (VmRSS) resident memory, in MB."""
        for line in Path(f"/proc/{self._process.pid}/status").read_text().splitlines():
            if line.startswith(f"{key}:"):
                return int(line.split()[1]) / 1024
        raise PeerFailed(f"/proc has no {key} for {self.name}")


def _family(pid: int) -> Iterator[int]:
    """Yield a process and its descendants."""
    yield pid
    for children in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # the thread has just exited
            for child in children.read_text().split():
                yield from _family(int(child))


def cpu_of(pid: int) -> float:
    """Return the CPU seconds of a process and its descendants, including threads that have exited."""
    total = 0.0
    for member in _family(pid):
        with contextlib.suppress(OSError):  # the process has just exited
            total += time.clock_gettime(~member << 3 | 2)  # Linux's clock_getcpuclockid(), which Python lacks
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
    Run a peer for the duration of the block, optionally with another command and more environment variables.

    `report` selects the reported calls (see `benchmarks.peers.observing`). With `profile`, the peer runs several times
    slower under cProfile, which writes to that path.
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
        cwd=ROOT,
        env={**inherited, "KUBECONFIG": str(kubeconfig), "BENCHMARK_REPORT": report, **(variables or {})},
    )
    try:
        yield Process(peer, process, started)
    finally:
        await _end(process)


async def result_of(*command: str) -> Any:
    """Run a command in the environment of a measured process, and decode its output as JSON. Raises `PeerFailed`."""
    process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE, cwd=ROOT, env=environment())
    try:
        output, _ = await process.communicate()
    finally:
        await _end(process)
    if process.returncode:
        raise PeerFailed(f"{shlex.join(command)} ended with {process.returncode}")
    return json.loads(output)


async def _end(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        process.terminate()
        try:
            await asyncio.wait_for(process.wait(), 20)
        except TimeoutError:
            process.kill()
    await process.wait()
