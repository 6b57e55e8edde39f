"""
Set up a child process of `opkit run --processes`.

All children have the same command line, so the parent passes each child's number and file descriptors in an environment
variable.
"""

import contextlib
import dataclasses
import importlib
import io
import json
import os
import socket
import sys
import tempfile
from collections.abc import Iterator, Sequence
from types import TracebackType
lazy import fcntl

from opkit._cli.child_process import make_non_inheritable, wait_for_start_message
from opkit._core.config.settings import LeaderElectionMode, Settings
from opkit._leaderelection.pod_identity import PodIdentity


@dataclasses.dataclass(frozen=True, slots=True)
class WorkerInfo:
    """Store what the supervisor passes to one child process of `opkit run --processes`."""

    number: int
    """The process number, starting at 1. A restarted process keeps it."""
    instance_id: str
    """
    The ID that replaces the container ID in leader election, so that a restarted child can reacquire its Lease.

    At most one live process has it, because a replacement starts only after its predecessor has exited.
    """
    link: int
    """The file descriptor of the socket to the parent process."""
    log_lock: int
    """The descriptor of the file that all processes lock while they write a log record."""
    port: int | None = None
    """The `--trigger` port, on which the parent process accepts HTTP requests to reconcile an object."""
    webhook: Sequence[int] = ()
    """The descriptors of the `--webhook` sockets, on which all child processes accept connections."""

    def as_text(self) -> str:
        return json.dumps(dataclasses.asdict(self))

    @property
    def pod_identity(self) -> PodIdentity:
        """Return this process's identity for leader election."""
        here = PodIdentity.here(port=self.port)
        return dataclasses.replace(here, pod=f"{here.pod}-{self.number}", container_id=self.instance_id)

    @property
    def lock(self) -> LogLock:
        """Return the lock to hold while writing a log record."""
        return LogLock(self.log_lock)

    def settings(self) -> Settings:
        """Return the operator settings that a child process starts with, in which sharding is enabled."""
        settings = _Settings(number=self.number)
        settings.leader_election.mode = LeaderElectionMode.SHARDED
        return settings

    def open_link(self) -> socket.socket:
        """
        Block until the parent allows this child to load its handlers, and return the socket to the parent.

        Exit if the parent is gone.
        """
        # Do the slowest import before waiting. If the others start late, the first child takes all shards and must hand
        # most of them over.
        importlib.import_module("opkit._client.remote")
        link = socket.socket(fileno=self.link)
        wait_for_start_message(link)
        return link


def init_worker(text: str) -> WorkerInfo:
    """Parse the JSON that the supervisor passed to this child process, and set up its descriptors and output."""
    worker = WorkerInfo(**json.loads(text))
    for descriptor in (worker.link, worker.log_lock, *worker.webhook):
        make_non_inheritable(descriptor)
    _enable_line_buffering()
    return worker


def _enable_line_buffering() -> None:
    """Make stdout and stderr line-buffered, because all processes share them."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(line_buffering=True, write_through=False)


@dataclasses.dataclass
class _Settings(Settings):
    """Validate a child process's settings: startup handlers must leave sharding on, and a Lease must be named."""

    number: int = 0

    def check(self) -> None:
        election = self.leader_election
        if election.mode is not LeaderElectionMode.SHARDED:
            raise ValueError(f"settings.leader_election.mode must be sharded with --processes, not {election.mode}")
        if election.lease_name is None and self.name == type(self).name:
            raise ValueError("--processes needs a Lease name; pass --lease")
        if election.identity is not None:
            election.identity = f"{election.identity}-{self.number}"  # each process needs its own identity
        super().check()


class LogLock:
    """Let one process at a time write to the log, so that lines do not interleave."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def __enter__(self) -> None:
        fcntl.lockf(self._descriptor, fcntl.LOCK_EX)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        fcntl.lockf(self._descriptor, fcntl.LOCK_UN)


@contextlib.contextmanager
def log_lock() -> Iterator[tuple[int, LogLock]]:
    """Create the file that processes lock while they write a log record, and yield its descriptor and the lock."""
    # Prefer memory, because the file system may be read-only.
    make = getattr(os, "memfd_create", None)
    with tempfile.TemporaryFile() if make is None else open(make("opkit-log"), "wb") as file:
        yield file.fileno(), LogLock(file.fileno())
