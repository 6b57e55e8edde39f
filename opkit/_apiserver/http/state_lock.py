"""Lock the embedded API server's state file, so that a second process can't overwrite it."""

import contextlib
import errno
import os
import sys
from collections.abc import Iterator
from pathlib import Path

from opkit._apiserver.http.state import StateError


@contextlib.contextmanager
def locked(path: Path) -> Iterator[None]:
    """Lock a state file until the block or the process ends. Raises `StateError`."""
    # The state file itself is replaced by every save, so the lock is on a file beside it.
    lock = path.absolute().with_name(f".{path.name}.lock")
    try:
        if lock.is_symlink() or _has_content(lock):
            raise StateError(
                f"the state file {path} can't be locked, because {lock} is not opkit's lock file; "
                "move that file, or pass another path to --data"
            )
        while (handle := _acquire(lock)) is None:
            pass
    except BlockingIOError:
        raise StateError(
            f"the state file {path} is in use by another process; stop that process, or pass another path to --data"
        ) from None
    except OSError as error:
        raise StateError(f"the state file {path} can't be written: {error.strerror}") from None
    try:
        yield
    finally:
        with contextlib.suppress(OSError):
            lock.unlink()
        os.close(handle)


def _has_content(lock: Path) -> bool:
    try:
        return lock.stat().st_size > 0
    except FileNotFoundError:
        return False


def _acquire(lock: Path) -> int | None:
    """Lock a file and return its descriptor, or `None` if the previous holder deleted the file before it was locked."""
    with contextlib.ExitStack() as stack:
        handle = os.open(lock, os.O_RDWR | os.O_CREAT, 0o600)
        stack.callback(os.close, handle)
        if sys.platform != "win32":
            try:
                # Unlike flock, this lock is not inherited by processes that handlers fork.
                os.lockf(handle, os.F_TLOCK, 0)
            except OSError as error:
                if error.errno in (errno.EAGAIN, errno.EACCES):
                    raise BlockingIOError from None
                if error.errno not in (errno.ENOLCK, errno.ENOTSUP):  # a file system without locks
                    raise
        with contextlib.suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(handle), lock.stat()):
                stack.pop_all()
                return handle
    return None
