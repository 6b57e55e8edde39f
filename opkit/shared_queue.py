"""
Share a work queue between processes, in PostgreSQL, Redis or a backend of your own.

Set `settings.queue.strategy` to the result of `postgres`, `redis` or `from_url`. `QueueBackend` is the protocol of a
backend, and `opkit.testing.QueueBackendConformance` has the tests that every backend must pass.
"""

import re

from opkit._sharedqueue.backend import (
    Claim,
    ClaimResult,
    Completion,
    Counts,
    Entry,
    EntryKey,
    QueueBackend,
    Waiting,
    after_expiry,
    merge_entries,
    shift_times,
)
from opkit.errors import QueueBackendError, QueueBackendUnavailable
lazy from opkit._sharedqueue.backends.memory import MemoryBackend
lazy from opkit._sharedqueue.backends.postgres.backend import PostgresBackend
lazy from opkit._sharedqueue.backends.redis.backend import RedisBackend

__all__ = [
    "Claim",
    "ClaimResult",
    "Completion",
    "Counts",
    "Entry",
    "EntryKey",
    "QueueBackend",
    "QueueBackendError",
    "QueueBackendUnavailable",
    "Waiting",
    "after_expiry",
    "from_url",
    "memory",
    "merge_entries",
    "postgres",
    "redis",
    "shift_times",
]


def postgres(url: str, *, name: str = "opkit") -> QueueBackend:
    """
    Return a shared queue in PostgreSQL 13 or newer. Needs asyncpg, which the `postgres` extra installs.

    `url` is a URL that psql accepts, such as `postgresql://user:password@host:5432/database`. `name` is the schema of
    the tables, which is created if it is missing; use one for each operator and cluster. PgBouncer must be in session
    mode. Raises `QueueBackendError` if the driver is missing, or if the URL is invalid or can't be honored.

    ```python
    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.queue.strategy = opkit.shared_queue.postgres("postgresql://opkit@db/opkit")
    ```
    """
    return PostgresBackend(url, name=name)


def redis(url: str, *, name: str = "opkit") -> QueueBackend:
    """
    Return a shared queue in Redis 6.2 or newer, or in Valkey. Needs redis-py, which the `redis` extra installs.

    `url` is a URL that redis-cli accepts, such as `redis://:password@host:6379/0`, or `rediss://` for TLS. `name` is
    the prefix of the keys; use one for each operator and cluster. Raises `QueueBackendError` if the driver is missing
    or the URL is invalid.

    ```python
    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.queue.strategy = opkit.shared_queue.redis("redis://redis:6379/0")
    ```
    """
    return RedisBackend(url, name=name)


def memory() -> QueueBackend:
    """
    Return a shared queue in this process's memory, for tests.

    ```python
    settings = opkit.Settings()
    settings.queue.strategy = opkit.shared_queue.memory()
    ```
    """
    return MemoryBackend()


def from_url(url: str, *, name: str = "opkit") -> QueueBackend:
    """
    Return the shared queue for a PostgreSQL or Redis URL, as `opkit run --queue` does.

    Raises `QueueBackendError` for any other URL.

    ```python
    import os


    @opkit.startup()
    def configure(settings: opkit.Settings):
        settings.queue.strategy = opkit.shared_queue.from_url(os.environ["QUEUE_URL"])
    ```
    """
    url = url.strip()
    scheme = url.partition("://")[0]  # don't parse the rest, which may be malformed and contain a password
    if scheme in ("postgres", "postgresql"):
        return postgres(url, name=name)
    if scheme.lower() in ("redis", "rediss", "valkey", "valkeys"):
        return redis(url, name=name)
    # Anything but a scheme may contain a password, as libpq's `host=... password=...` does.
    problem = (
        f"{scheme}:// is not a supported queue" if re.match(r"[\w+.-]+://", url) else ("the queue address is not a URL")
    )
    raise QueueBackendError(f"{problem}: use postgresql://user:password@host/database or redis://host")
