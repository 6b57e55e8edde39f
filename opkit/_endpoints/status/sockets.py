"""
Sockets: where operators on this machine can be reached by the same user.

There is one Unix socket for each process, in a folder that nobody else can open. Both sides know it from here: the one
that listens, and the one that looks for operators. What a killed process has left is removed by whoever finds it dead.
"""

from __future__ import annotations

import os
import socket
import stat
from pathlib import Path

# Seconds for a process on this machine to take a connection.
_PATIENCE = 1.0

# Without any variable. In a container whose file system is read-only, the second one can be written to nevertheless.
_USUAL = ("/tmp", "/dev/shm")


def folders() -> list[Path]:
    """Where sockets may be, the best place first. They may not be there."""
    named = [os.environ.get("XDG_RUNTIME_DIR"), os.environ.get("TMPDIR")]
    places = named if named[1] else [named[0], *_USUAL]
    return [Path(place) / f"opkit-{os.getuid()}" for place in dict.fromkeys(places) if place]


def listen() -> tuple[socket.socket, Path]:
    """A socket that listens for the same user, and its path. Raises `OSError` where there can't be one."""
    error = OSError("there is no folder for it")
    for folder in folders():
        try:
            _make_private(folder)
            _clean_up(folder)
            return _listen_in(folder)
        except OSError as other:
            error = other
    raise error


def _make_private(folder: Path) -> None:
    """Make the folder. Raises `PermissionError` if others can open it, or it is theirs."""
    folder.mkdir(mode=0o700, exist_ok=True)
    if not _is_private(folder):
        raise PermissionError(f"{folder} can be opened by others")


def _is_private(folder: Path) -> bool:
    found = os.lstat(folder)
    return stat.S_ISDIR(found.st_mode) and found.st_uid == os.getuid() and not stat.S_IMODE(found.st_mode) & 0o077


def _listen_in(folder: Path) -> tuple[socket.socket, Path]:
    # Two containers may share the folder, and have the same process number.
    path = folder / f"{os.getpid()}-{os.urandom(4).hex()}.sock"
    unfinished = path.with_suffix(".new")
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(unfinished))
        listener.listen()
        # Only now under its name: whoever found it before it listens would take it for dead.
        unfinished.rename(path)
    except BaseException:
        listener.close()
        unfinished.unlink(missing_ok=True)
        raise
    listener.setblocking(False)
    return listener, path


def living() -> list[Path]:
    """The sockets behind which there is a process; the others are removed."""
    return [path for folder in folders() for path in _found_in(folder) if _is_living(path)]


def _found_in(folder: Path) -> list[Path]:
    try:
        return sorted(folder.glob("*.sock")) if _is_private(folder) else []
    except OSError:
        return []


def _is_living(path: Path) -> bool:
    """Whether a process listens; if none does, the socket is removed."""
    try:
        connect(path).close()
    except ConnectionRefusedError:
        path.unlink(missing_ok=True)
        return False
    except OSError:
        return False  # gone meanwhile, or too busy to answer
    return True


def _clean_up(folder: Path) -> None:
    """Remove what killed processes have left. Those that live are not disturbed."""
    for path in _found_in(folder):
        try:
            os.kill(pid_of(path), 0)
        except (OSError, ValueError):
            _is_living(path)  # it may, in another container


def pid_of(path: Path) -> int:
    """The number of the process behind a socket, as it knows itself."""
    return int(path.name.partition("-")[0])


def connect(path: Path) -> socket.socket:
    """A connection to the process behind a socket. Raises `OSError`."""
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(_PATIENCE)
        connection.connect(str(path))
    except BaseException:
        connection.close()
        raise
    return connection
