"""
Start and stop the child processes of `opkit dev` and `opkit run --processes`.

Parent and child share a socket pair, over which the parent sends a start message. The system closes a socket
when its process exits, however that happens, so each side notices the other's exit.
"""

import asyncio
import contextlib
import os
import signal
import socket
import sys
from collections.abc import Callable, Sequence

lazy from opkit._runtime.operator import Operator

_GO = b"!"


class ChildProcess:
    """Control one child process and its subprocesses from the parent."""

    def __init__(self, process: asyncio.subprocess.Process, link: socket.socket) -> None:
        self._process = process
        self.link = link
        """The parent's end of the socket pair, in non-blocking mode."""

    @classmethod
    async def start(
        cls,
        command: Sequence[str],
        variables: Callable[[int], dict[str, str]],
        pass_fds: Sequence[int] = (),
        *,
        shares_stdin: bool = False,
    ) -> ChildProcess:
        """
        Start a child process that shares a socket pair with this process.

        `variables` is called with the file descriptor of the child's socket, and returns extra environment variables.
        """
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        with theirs:
            try:
                process = await asyncio.create_subprocess_exec(
                    *command,
                    stdin=None if shares_stdin else asyncio.subprocess.DEVNULL,
                    env={**os.environ, **variables(theirs.fileno())},
                    pass_fds=(theirs.fileno(), *pass_fds),
                    # Only the parent should receive the terminal's signals.
                    start_new_session=True,
                )
            except BaseException:
                ours.close()
                raise
        return cls(process, ours)

    def send_start_message(self) -> None:
        """Send the start message, which the child process is waiting for before it continues its startup."""
        with contextlib.suppress(ConnectionError):  # the process has exited
            self.link.send(_GO)

    async def wait(self) -> int:
        """Wait for the process to exit, kill its leftover subprocesses, and return its shell-style exit status."""
        status = await self._process.wait()
        # Leftover subprocesses could still work on objects that the next process takes over.
        self.kill()
        return status if status >= 0 else 128 - status

    def terminate(self) -> None:
        """Send SIGTERM to the child process. A second SIGTERM aborts its graceful shutdown."""
        with contextlib.suppress(ProcessLookupError):
            self._process.terminate()

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)

    def close(self) -> None:
        self.link.close()


def wait_for_start_message(link: socket.socket, report: bytes = b"") -> None:
    """Send `report` to the parent process, and block until it allows this child to start. Exit if it is gone."""
    with contextlib.suppress(ConnectionError):
        if report:
            link.sendall(report)
        if link.recv(len(_GO)) == _GO:
            return
    sys.exit(1)


def stop_orphan(operator: Operator) -> None:
    """Stop this process gracefully after its parent has exited. Safe to call from a thread."""
    if not operator.is_stopping:  # a second signal would abort the graceful shutdown
        os.kill(os.getpid(), signal.SIGTERM)
