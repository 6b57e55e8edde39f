"""
Cache credentials and refresh them when needed. The cache is thread-safe.

Credentials are reloaded when their files change, once a minute if reloading is cheap, shortly before they expire, and
when the server rejects them. Repeated rejections cause exponential backoff.
"""

import asyncio
import concurrent.futures
import dataclasses
import datetime
import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any

from opkit._core.timing.clock import time_of_day
from opkit._logging import get_logger
from opkit.errors import CredentialsError

logger = get_logger("opkit.cluster")


# Seconds after which files are reread regardless, because some file systems have no reliable modification time.
_MAX_AGE = 60.0

# The maximum backoff in seconds after rejections. Files are cheap to read, but a plugin or login handler may prompt the
# user or call a rate-limited service.
_MAX_BACKOFF, _MAX_FILE_BACKOFF = 60.0, 1.0

# The minimum seconds between reloads after one has succeeded.
_MIN_RELOAD_INTERVAL = 1.0

_Signature = tuple[tuple[int, int, int] | None, ...]


@dataclasses.dataclass(frozen=True, slots=True, repr=False)
class LoadedCredentials[T]:
    """
    Hold loaded credentials with their source files, their expiry, and whether reloading them is cheap.

    `files` are checked for changes before each request. `slow_files` are checked only once a minute, or after a
    connection failure.
    """

    value: T
    files: Sequence[str] = ()
    is_cheap: bool = False
    expiration: datetime.datetime | None = None
    slow_files: Sequence[str] = ()

    @property
    def all_files(self) -> tuple[str, ...]:
        return (*self.files, *self.slow_files)


class CredentialCache[T]:
    """Cache the latest credentials. Unchanged credentials stay the same object, so callers can compare with `is`."""

    def __init__(
        self,
        read: Callable[[], LoadedCredentials[T]],
        *,
        first_pause: float = 5.0,
        now: Callable[[], float] = time.monotonic,
        wall: Callable[[], datetime.datetime] = time_of_day,
    ) -> None:
        self._read = read
        self._first_pause = first_pause
        self._now, self._wall = now, wall
        self._lock = threading.RLock()
        self._reading: LoadedCredentials[T] | None = None
        # The file signatures at the last successful read, and at the last attempt.
        self._signature: _Signature = ()
        self._attempted_signature: _Signature = ()
        self._has_failed = False
        self._must_check_files = False
        self._loaded_at = 0.0
        self._expires: float | None = None
        self._backoff = 0.0
        self._not_before = 0.0
        self._last_error = ""

    @property
    def value(self) -> T:
        if self._reading is None:
            raise CredentialsError("no credentials have been loaded yet")
        return self._reading.value

    def start(self) -> T:
        """Load the credentials for the first time. Raises `CredentialsError`."""
        with self._lock:
            self._load()
            return self.value

    def is_due(self) -> bool:
        """Return whether the credentials should be reloaded, without reloading them."""
        if self._reading is None:
            return False
        reading, now = self._reading, self._now()
        files = reading.all_files if self._must_check_files or now >= self._loaded_at + _MAX_AGE else reading.files
        if files and _signature(files) != self._attempted_signature[: len(files)]:
            return True
        self._must_check_files = False
        if now < self._loaded_at + self._backoff:
            return False
        is_expired = self._expires is not None and now >= self._expires
        is_old = bool(files) and reading.is_cheap and now >= self._loaded_at + _MAX_AGE
        return self._has_failed or is_expired or is_old

    def recheck_files(self) -> None:
        """
        Make the next `is_due` call check every credential file for changes, even those normally checked once a minute.

        Call this after a connection failure, which a rotated CA file may have caused.
        """
        self._must_check_files = True

    def renewed(self) -> T:
        """Return the credentials, reloaded if they changed or expired. If reloading fails, keep the old ones."""
        with self._lock:
            if self.is_due() and not self._try_load():
                self._increase_backoff()
            return self.value

    def after_rejection(self, rejected: T) -> T | None:
        """Return new credentials to replace those that the server rejected, or `None` if there are no new ones yet."""
        with self._lock:
            if self.value is rejected and (self.is_due() or self._now() >= self._not_before):
                # Increase the backoff first; `mark_accepted` resets it if the new credentials work.
                self._increase_backoff()
                self._not_before = self._now() + self._backoff
                self._try_load()
            return self.value if self.value is not rejected else None

    def mark_accepted(self, value: T) -> None:
        """Reset the delay between reloads, because the API server accepted the reloaded credentials."""
        with self._lock:
            if self._reading is not None and value is self._reading.value and self._backoff:
                self._backoff = 0.0
                self._not_before = self._loaded_at + (
                    0.0 if self._reading.is_cheap else min(_MIN_RELOAD_INTERVAL, self._first_pause)
                )

    def _increase_backoff(self) -> None:
        longest = _MAX_FILE_BACKOFF if self._reading is not None and self._reading.is_cheap else _MAX_BACKOFF
        self._backoff = min(longest, self._backoff * 2 or self._first_pause)

    def _try_load(self) -> bool:
        try:
            self._load()
        except CredentialsError as error:
            if str(error) != self._last_error:
                logger.warning("Failed to reload the credentials, so the previous ones stay in use: %s", error)
            self._last_error = str(error)
            return False
        self._last_error = ""
        return True

    def _load(self) -> None:
        old = self._reading
        # Take the signature first, so that a change during the read causes another read.
        self._attempted_signature = _signature(old.all_files) if old is not None else ()
        self._has_failed = True
        try:
            new = self._read()
        finally:
            self._loaded_at = self._now()
        self._has_failed = False
        is_seen = old is not None and new.all_files == old.all_files
        signature = self._attempted_signature if is_seen else _signature(new.all_files)
        if old is not None and new.value == old.value and signature == self._signature:
            new = dataclasses.replace(new, value=old.value)
        self._reading, self._signature, self._attempted_signature = new, signature, signature
        self._expires = self._monotonic_expiry(new.expiration)

    def _monotonic_expiry(self, expiration: datetime.datetime | None) -> float | None:
        """
        Return the monotonic time at which credentials expire, or `None` if they have no expiry or it has already
        passed.

        Credentials that were already expired when loaded are used until the server rejects them.
        """
        if expiration is None:
            return None
        if expiration.tzinfo is None:
            expiration = expiration.replace(tzinfo=datetime.UTC)
        left = (expiration - self._wall()).total_seconds()
        return self._now() + left if left > 0 else None


async def in_daemon_thread[T](function: Callable[..., T], *arguments: Any) -> T:
    """Call a function in a new thread, which neither waits behind busy handlers nor delays the process's exit."""
    result: concurrent.futures.Future[T] = concurrent.futures.Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(function(*arguments))
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=run, name="opkit-login", daemon=True).start()
    return await asyncio.wrap_future(result)


def _signature(files: Sequence[str]) -> _Signature:
    """Return the modification time, inode and size of each file."""

    def one(path: str) -> tuple[int, int, int] | None:
        try:
            found = os.stat(path)
        except OSError:
            return None
        return found.st_mtime_ns, found.st_ino, found.st_size

    return tuple(one(path) for path in files)
