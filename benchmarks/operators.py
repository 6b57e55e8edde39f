"""
Build the operators of the `work` and `steady` benchmarks, each written idiomatically for its framework.

Each command takes one more argument, the namespace to watch. `BENCHMARK_PARALLEL` sets its concurrency.
"""

import asyncio
import shutil
import sys
from collections.abc import Iterable
from pathlib import Path

from benchmarks.measures import Row

_PEERS = Path(__file__).parent / "peers"

# Seconds for a build that has to download and compile everything.
_TIMEOUT = 1800.0

# CPU seconds: an idle JVM uses more than `Process.at_rest` allows by default.
IDLE = 0.05

Command = tuple[str, ...]

OPERATORS = ("opkit", "kopf", "controller-runtime", "JOSDK", "cloudcoil")

# These get their own environment, so that opkit's does not depend on a peer's requirements.
_CLOUDCOIL_PACKAGES = ("cloudcoil[kubernetes]==0.8.0", "uvloop")

# Only `steady` has this peer. "controller-runtime" uses server-side apply.
CREATE_OR_UPDATE = "controller-runtime CreateOrUpdate"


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


async def _cloudcoil(folder: Path) -> Command:
    environment = folder / "cloudcoil"
    python = str(environment / "bin" / "python")
    await _build(".", sys.executable, "-m", "venv", str(environment))
    await _build(".", python, "-m", "pip", "install", "-q", *_CLOUDCOIL_PACKAGES)
    # With -E, it ignores the bytecode directory of the other peers, and uses what pip has compiled.
    return (python, "-E", str(_PEERS / "cloudcoil_work.py"))


async def _build(source: str, tool: str, *arguments: str) -> None:
    """Run a build tool in a peer's source directory. Raises `NotBuilt`."""
    if shutil.which(tool) is None:
        raise NotBuilt(f"there is no {tool}")
    process = await asyncio.create_subprocess_exec(
        tool, *arguments, cwd=_PEERS / source, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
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


async def made(peer: str, folder: Path, row: str = "work") -> Command:
    """Build a peer into the directory, and return the command of its operator for a benchmark. Raises `NotBuilt`."""
    if peer == "controller-runtime":
        return (*await _go(folder), row)
    if peer == CREATE_OR_UPDATE:
        return (*await _go(folder), f"{row}-create-or-update")
    if peer == "JOSDK":
        return (*await _java(folder), row)
    if peer == "cloudcoil":
        return await _cloudcoil(folder)
    return python_command(peer, row)


def python_command(framework: str, operator: str) -> Command:
    """Return the command of an operator for `opkit` or `kopf`."""
    return (sys.executable, "-m", framework, "run", "-q", str(_PEERS / f"{framework}_{operator}.py"), "-n")


async def commands_of(peers: Iterable[str], folder: Path, row: Row) -> dict[str, Command]:
    """Return the command of each peer that can be built, and add a note to the row for the others."""
    commands = {}
    for peer in peers:
        try:
            commands[peer] = await made(peer, folder, row.name)
        except NotBuilt as error:
            row.notes.append(f"without {peer}: {error}")
    return commands
