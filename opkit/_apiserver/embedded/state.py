"""
Persist the store in a file, with one JSON line for the header and one for each object. A lock keeps others out.

The file is replaced atomically, so a crash leaves either the old or the new state. Changes since the last save (a
fraction of a second, or more for a large state) are lost.
"""

import asyncio
import contextlib
import errno
import hashlib
import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from opkit._apiserver.embedded.state_migration import Migration
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.storage.records import Record, encode
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._core.api.marks import STORED_VERSION_ANNOTATION
from opkit._logging import get_logger
from opkit.errors import OpkitError

logger = get_logger("opkit.apiserver.state")

# New defaults or merge rules of built-in kinds change the format too, and need a migration.
_FORMAT = 2
# The save delay in seconds. Changes come in bursts, and each save writes the whole state.
_DELAY = 0.2

# After a crash, clients may have seen versions newer than the file. This gap avoids reusing them.
_VERSION_GAP = 100_000


class StateError(OpkitError):
    """Report a state file that is invalid, unreadable or unwritable."""


def load(path: Path, store: ClusterStore) -> bool:
    """
    Restore a state file into an empty store, and return whether the file existed. Raises `StateError`.

    Resource versions keep increasing, and a watch from an earlier version gets 410.
    """
    try:
        text = path.read_bytes()
    except FileNotFoundError:
        return False
    except OSError as error:
        raise StateError(f"the state file {path} can't be read: {error.strerror}") from None
    migration = Migration()
    try:
        header, entries = _parse(path, text)
        for entry in entries:
            key, body = (entry["group"], entry["plural"]), entry["object"]
            body = migration.migrate(key, body) if header["opkit-state"] == 1 else body
            store.restore(key, body, entry["version"], _take_stored_version(body))
        store.resume(header["version"] + _VERSION_GAP)
    except (ValueError, KeyError, IndexError, TypeError, AttributeError) as error:
        raise StateError(
            f"the file {path} is not a state of the embedded API server, or is damaged: {error}; "
            "restore it from a backup, or pass another path to --data"
        ) from None
    if migration.changed:
        backup = _back_up(path, text)
        logger.warning("Migrated %d objects of the state file %s; the original is %s", migration.changed, path, backup)
    return True


def _take_stored_version(body: Raw) -> str:
    """Remove the annotation that `_line` added to an object, and return its value, or else an empty string."""
    annotations = body["metadata"].get("annotations") or {}
    version: str = annotations.pop(STORED_VERSION_ANNOTATION, "")
    if version and not annotations:
        del body["metadata"]["annotations"]
    return version


def _parse(path: Path, text: bytes) -> tuple[Raw, list[Raw]]:
    """Return the header and the saved objects of an embedded API server's state file, with CRDs first."""
    first, _, rest = text.partition(b"\n")
    header, lines = json.loads(first), rest.splitlines()
    number = header["opkit-state"]
    if type(number) is not int or number < 1:
        raise ValueError(f"{number!r} is not a format number")
    if number > _FORMAT:
        raise StateError(
            f"the state file {path} was written by a newer opkit (format {number}; this one reads up to {_FORMAT}) "
            "and is left unchanged; upgrade opkit, or pass another path to --data"
        )
    if header["objects"] != len(lines):
        raise ValueError(f"the file contains {len(lines)} objects, but its header says {header['objects']}")
    entries = [json.loads(line) for line in lines]
    return header, sorted(entries, key=lambda entry: (entry["group"], entry["plural"]) != crds.KEY)


def _back_up(path: Path, text: bytes) -> Path:
    """Back up a state file, under a name with a hash of its content. Raises `StateError`."""
    backup = path.with_name(f"{path.name}.{hashlib.sha256(text).hexdigest()[:8]}.bak")
    try:
        if backup.exists() and backup.read_bytes() != text:
            raise StateError(
                f"the state file {path} needs a migration, but its backup would replace {backup}; move that file"
            )
        _replace(backup, text)
    except OSError as error:
        raise StateError(
            f"the state file {path} needs a migration, but its backup {backup} can't be written: {error.strerror}; "
            "move the file to a writable directory with free space"
        ) from None
    return backup


def open_store(path: Path | None, make: Callable[[bool], ClusterStore]) -> ClusterStore:
    """
    Return an in-memory store with the objects of a state file, or a new store if there is no file.

    `make` creates the store; its argument is true if the store must omit the default namespaces, because they will be
    restored. Raises `StateError`.
    """
    if path is not None and path.exists():
        store = make(True)
        load(path, store)
        return store
    return make(False)


def save(path: Path, version: int, records: Iterable[tuple[Kind, Record]]) -> None:
    """Write the embedded API server's objects to a state file, atomically. Raises `StateError`."""
    lines = [_line(kind, record) for kind, record in records]
    header = {"opkit-state": _FORMAT, "version": version, "objects": len(lines)}
    text = b"\n".join([json.dumps(header).encode(), *lines, b""])
    try:
        _replace(path, text)
    except OSError as error:
        raise StateError(f"the state file {path} can't be written: {error.strerror}") from None


def _line(kind: Kind, record: Record) -> bytes:
    head = {"group": kind.key[0], "plural": kind.key[1], "version": record.version}
    data = record.data
    if record.stored_as != kind.storage_version:
        body = record.body()
        body["metadata"].setdefault("annotations", {})[STORED_VERSION_ANNOTATION] = record.stored_as
        data = encode(body)
    return json.dumps(head).encode()[:-1] + b', "object": ' + data + b"}"


def _replace(path: Path, text: bytes) -> None:
    handle, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with open(handle, "wb") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
    folder = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(folder)  # make the rename durable
    finally:
        os.close(folder)


class StateSaver:
    """Save the store to a file on entering the `async with` block, after changes, and on exit."""

    def __init__(self, store: ClusterStore, path: Path) -> None:
        self._store = store
        self._path = path
        self._dirty = asyncio.Event()
        self._writing = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None

    async def __aenter__(self) -> StateSaver:
        # Save immediately, so that an unwritable file is reported at startup.
        await self._save()
        self._store.observe(self._dirty.set)
        self._task = asyncio.create_task(self._save_on_changes())
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait([self._task])
        await self._save()

    async def _save_on_changes(self) -> None:
        while True:
            await self._dirty.wait()
            await asyncio.sleep(_DELAY)
            try:
                # Do not interrupt a save in progress; the final save waits for it.
                await asyncio.shield(self._save())
            except StateError as error:
                logger.error(
                    "Failed to save the embedded API server's objects, and will retry after the next change: %s", error
                )

    async def _save(self) -> None:
        async with self._writing:
            self._dirty.clear()
            # Records never change, so this snapshot stays consistent while a thread writes it.
            version, records = self._store.version, list(self._store.all_records())
            await asyncio.to_thread(save, self._path, version, records)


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
