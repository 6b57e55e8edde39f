"""Provide opkit at another git revision, as a peer."""

import contextlib
import dataclasses
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from benchmarks.operators import Command, NotBuilt, reason
from benchmarks.process import ROOT, environment


@dataclasses.dataclass(frozen=True)
class Baseline:
    """Hold a revision's name in the results, and the directory with its `opkit` and `samples`."""

    name: str
    folder: Path

    def command(self, command: Command) -> Command:
        """Return a Python command that imports this revision of opkit, and the current benchmarks."""
        # Without PYTHONSAFEPATH, the opkit in the working directory would come first.
        return ("env", f"PYTHONPATH={self.folder}:{ROOT}", "PYTHONSAFEPATH=1", *command)


@contextlib.contextmanager
def exported(revision: str, repository: Path = ROOT) -> Iterator[Baseline]:
    """Export and compile a revision for the duration of the block. Raises `NotBuilt`."""
    with tempfile.TemporaryDirectory(prefix="opkit-baseline-") as folder:
        baseline = Baseline(f"opkit {revision}", Path(folder))
        archive = f"{folder}/source.tar"
        _run("git", "-C", str(repository), "archive", "-o", archive, "--end-of-options", revision, "opkit", "samples")
        _run("tar", "-xf", archive, "-C", folder)
        _run(sys.executable, "-m", "compileall", "-q", f"{folder}/opkit")
        imported = _run(*baseline.command((sys.executable, "-c", "import opkit; print(opkit.__file__)")))
        if not Path(imported).is_relative_to(folder):
            raise NotBuilt(f"Python imports {imported} instead of the exported copy; uninstall that opkit")
        yield baseline


def _run(*command: str) -> str:
    """Run a command in the environment of a measured process, and return its output."""
    try:
        done = subprocess.run(command, cwd=ROOT, env=environment(), capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise NotBuilt(f"there is no {command[0]}") from None
    if done.returncode:
        raise NotBuilt(reason(done.stderr or done.stdout))
    return done.stdout.strip()
