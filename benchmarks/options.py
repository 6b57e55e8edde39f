"""Define the options that set the size of each benchmark."""

import dataclasses
from pathlib import Path

from benchmarks.baseline import Baseline
from benchmarks.operators import Command
from benchmarks.server import Server


@dataclasses.dataclass(frozen=True)
class Options:
    """Hold the command-line options. `None` selects the benchmark's default."""

    server: Server | None = None
    full: bool = False
    objects: int | None = None
    changes: int | None = None
    rounds: int | None = None
    peers: tuple[str, ...] = ()
    profile: Path | None = None
    baseline: Baseline | None = None

    def size(self, quick: int, full: int, given: int | None = None) -> int:
        return given if given is not None else full if self.full else quick

    def chosen(self, *peers: str) -> tuple[str, ...]:
        """Return opkit and the selected peers."""
        return ("opkit", *(peer for peer in peers if not self.peers or peer in self.peers))

    def revisions(self, command: Command) -> dict[str, Command]:
        """Return a Python command for opkit and for the baseline, if there is one, by peer."""
        if self.baseline is None:
            return {"opkit": command}
        return {"opkit": command, self.baseline.name: self.baseline.command(command)}

    def profile_of(self, row: str, peer: str) -> Path | None:
        """Return the path for opkit's profile, if one was requested. Peers are never profiled."""
        if self.profile is None or peer != "opkit":
            return None
        return self.profile / f"{row}.pstats"

    @property
    def target(self) -> Server:
        assert self.server is not None, "this row needs a server"
        return self.server
