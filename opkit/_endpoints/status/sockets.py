"""
Create and find the Unix sockets of the operators that this user runs on this machine.

Each process has one socket in a directory that only the user can open. Stale sockets are removed when found.
"""

import os
import socket
import stat
from pathlib import Path

# The connect timeout in seconds.
_TIMEOUT = 1.0

# Used if TMPDIR is unset. /dev/shm is writable even in a container with a read-only file system.
_USUAL = ("/tmp", "/dev/shm")


def folders() -> list[Path]:
    """Return the candidate socket directories in order of preference. They may not exist."""
    named = [os.environ.get("XDG_RUNTIME_DIR"), os.environ.get("TMPDIR")]
    places = named if named[1] else [named[0], *_USUAL]
    return [Path(place) / f"opkit-{os.getuid()}" for place in dict.fromkeys(places) if place]


def listen() -> tuple[socket.socket, Path]:
    """Return a listening socket and its path. Raises `OSError` if no directory is usable."""
    error = OSError("no directory is available for the status API's Unix socket")
    for folder in folders():
        try:
            _make_private(folder)
            _clean_up(folder)
            return _listen_in(folder)
        except OSError as other:
            error = other
    raise error


def _make_private(folder: Path) -> None:
    """Create the directory. Raises `PermissionError` if another user owns it or can access it."""
    folder.mkdir(mode=0o700, exist_ok=True)
    if not _is_private(folder):
        raise PermissionError(
            f"cannot put the status socket in {folder}: it must be a directory that only this user can access"
        )


def _is_private(folder: Path) -> bool:
    found = os.lstat(folder)
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not stat.S_IMODE(found.st_mode) & 0o077


def _listen_in(folder: Path) -> tuple[socket.socket, Path]:
    # Two containers may share the directory and have the same PID.
    path = folder / f"{os.getpid()}-{os.urandom(4).hex()}.sock"
    unfinished = path.with_suffix(".new")
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(unfinished))
        listener.listen()
        # Rename only after `listen`, or another process could remove the socket as stale.
        unfinished.rename(path)
    except BaseException:
        listener.close()
        unfinished.unlink(missing_ok=True)
        raise
    listener.setblocking(False)
    return listener, path


def live_sockets() -> list[Path]:
    """Return the paths of the Unix sockets on which an operator is listening, and delete the stale socket files."""
    return [path for folder in folders() for path in _found_in(folder) if _is_alive(path)]


def _found_in(folder: Path) -> list[Path]:
    try:
        return sorted(filter(Path.is_socket, folder.glob("*.sock"))) if _is_private(folder) else []
    except OSError:
        return []


def _is_alive(path: Path) -> bool:
    """Return whether a process listens on a Unix socket. If none does, delete the socket file."""
    try:
        connect(path).close()
    except ConnectionRefusedError:
        path.unlink(missing_ok=True)
        return False
    except OSError:
        return False  # removed meanwhile, or too busy to accept
    return True


def _clean_up(folder: Path) -> None:
    """Delete the socket files of processes that have exited. Sockets whose PID still exists are not probed."""
    for path in _found_in(folder):
        try:
            os.kill(pid_of(path), 0)
        except OSError, ValueError:
            _is_alive(path)  # the process may be alive in another container


def pid_of(path: Path) -> int:
    """Return the PID in a socket's name, which is valid only in its creator's PID namespace."""
    return int(path.name.partition("-")[0])


def connect(path: Path) -> socket.socket:
    """Connect to an operator's Unix socket. Raises `OSError`."""
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(_TIMEOUT)
        connection.connect(str(path))
    except BaseException:
        connection.close()
        raise
    return connection
