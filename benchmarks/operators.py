"""
Build the operators of the `work` benchmark, each written idiomatically for its framework.

Each command takes one more argument, the namespace to watch. `BENCHMARK_PARALLEL` sets its concurrency.
"""

from __future__ import annotations

import asyncio
import shutil
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path

_PEERS = Path(__file__).parent / "peers"

# Seconds for a build that has to download and compile everything.
_TIMEOUT = 1800.0

Command = tuple[str, ...]


class NotBuilt(Exception):
    """Report that a peer can't be built on this machine."""


async def _go(folder: Path) -> Command:
    program = folder / "controller-runtime"
    await _build("controller_runtime", "go", "build", "-o", str(program), ".")
    return (str(program),)


async def _java(folder: Path) -> Command:
    output = folder / "josdk"
    goals = ("compile", "dependency:copy-dependencies", f"-DoutputDirectory={output / 'lib'}")
    await _build("josdk", "mvn", "-q", "-B", f"-Doutput={output}", *goals)
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
    return ("java", quiet, "-cp", f"{output / 'classes'}:{output / 'lib'}/*", "com.example.Main")


async def _build(peer: str, tool: str, *arguments: str) -> None:
    """Run a build tool in a peer's source directory. Raises `NotBuilt`."""
    if shutil.which(tool) is None:
        raise NotBuilt(f"there is no {tool}")
    process = await asyncio.create_subprocess_exec(
        tool, *arguments, cwd=_PEERS / peer, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    try:
        output, _ = await asyncio.wait_for(process.communicate(), _TIMEOUT)
    except TimeoutError:
        raise NotBuilt(f"{tool} took longer than {_TIMEOUT:g} s") from None
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        raise NotBuilt(f"{tool} failed: {reason(output.decode(errors='replace'))}")


def reason(output: str) -> str:
    """Return the first error line of a failed build, or else its last line."""
    lines = [line.strip() for line in output.splitlines() if line.strip()]
    return next((line for line in lines if "error" in line.lower()), lines[-1] if lines else "it does not say why")


def _python(framework: str) -> Callable[[Path], Awaitable[Command]]:
    async def command(_folder: Path) -> Command:
        return (sys.executable, "-m", framework, "run", "-q", str(_PEERS / f"{framework}_work.py"), "-n")

    return command


_MADE = {"opkit": _python("opkit"), "kopf": _python("kopf"), "controller-runtime": _go, "JOSDK": _java}

OPERATORS = tuple(_MADE)


async def made(peer: str, folder: Path) -> Command:
    """Build a peer into the directory, and return its command. Raises `NotBuilt`."""
    return await _MADE[peer](folder)
