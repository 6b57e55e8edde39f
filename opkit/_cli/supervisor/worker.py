"""
The member: what a process knows of being one of several.

Its parent describes it in a variable of the environment. All else is as on the command line, which is the same for all.
"""

from __future__ import annotations

import contextlib
import dataclasses
import importlib
import io
import json
import os
import socket
import sys
import tempfile
from collections.abc import Iterator
from types import TracebackType

from opkit._cli.supervisor.link import GO
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._leaderelection.pod_identity import PodIdentity


@dataclasses.dataclass(frozen=True, slots=True)
class Member:
    """One of several processes."""

    number: int
    """From 1 on; a process that takes the place of another one has its number."""
    place: str
    """What only one living process can have: it is started when the one before has ended."""
    link: int
    """The descriptor of the socket to the parent."""
    turns: int
    """That of the file by which they take turns at the log."""
    port: int | None = None
    """Where the parent takes triggers."""

    def as_text(self) -> str:
        return json.dumps(dataclasses.asdict(self))

    @property
    def pod_identity(self) -> PodIdentity:
        """Where others find it in the election."""
        here = PodIdentity.here(port=self.port)
        return dataclasses.replace(here, pod=f"{here.pod}-{self.number}", place=self.place)

    @property
    def turn(self) -> Turns:
        """To be entered for each record of the log."""
        return Turns(self.turns)

    def settings(self) -> Settings:
        """The settings to begin with."""
        settings = _Settings(number=self.number)
        settings.leader_election.mode = LeaderElectionMode.SCOPED
        return settings

    def open_link(self) -> socket.socket:
        """The socket to the parent, once that lets this process go on. Ends the process if the parent is gone."""
        # What takes longest: those that have waited have to be there soon after the first one, or that begins with all
        # objects, and hands most of them over again.
        importlib.import_module("opkit._client.remote")
        link = socket.socket(fileno=self.link)
        if link.recv(len(GO)) != GO:
            sys.exit(1)
        return link


def joined(text: str) -> Member:
    """Begin to be the member that the parent has described."""
    member = Member(**json.loads(text))
    for descriptor in (member.link, member.turns):
        os.set_inheritable(descriptor, False)  # what handlers start would keep them open
    _write_lines()
    return member


def _write_lines() -> None:
    """Write what handlers print by whole lines: all processes have the same output."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(line_buffering=True, write_through=False)


@dataclasses.dataclass
class _Settings(Settings):
    """Settings that startup handlers may change, but for what several processes have to agree on."""

    number: int = 0

    def check(self) -> None:
        election = self.leader_election
        if election.mode is not LeaderElectionMode.SCOPED:
            raise ValueError(f"leader_election.mode has to stay scoped with --processes, not {election.mode}")
        if election.lease_name is None and self.name == type(self).name:
            raise ValueError("--processes needs a Lease of the operator's own: name it with --lease")
        if election.identity is not None:
            election.identity = f"{election.identity}-{self.number}"  # they would take each other for one
        super().check()


class Turns:
    """Lets one process at a time write to the log, so that no line ends in another one's."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def __enter__(self) -> None:
        import fcntl  # there is none on Windows, nor are there several processes

        fcntl.lockf(self._descriptor, fcntl.LOCK_EX)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        import fcntl

        fcntl.lockf(self._descriptor, fcntl.LOCK_UN)


@contextlib.contextmanager
def turns() -> Iterator[tuple[int, Turns]]:
    """A file by which several processes take turns at the log."""
    # In memory where that is possible: there may be no folder to write to.
    make = getattr(os, "memfd_create", None)
    with tempfile.TemporaryFile() if make is None else open(make("opkit-log"), "wb") as file:
        yield file.fileno(), Turns(file.fileno())
