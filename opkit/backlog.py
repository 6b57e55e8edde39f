"""
Backlogs: a work queue that several processes share, kept by PostgreSQL, Redis or an engine of your own.

    settings.queue.strategy = opkit.backlog.postgres("postgresql://opkit@db/opkit")

`Backlog` is the protocol; `opkit.testing.BacklogConformance` has the tests that every engine has to pass.

    memory_engine         in this process: for tests, and as the shortest example of an engine
    postgres_engine       PostgreSQL 13 and newer
    postgres_connections  its connections, and what their errors mean
    postgres_session      opening one connection, also through a pooler
    postgres_url          URLs as libpq reads them
    postgres_statements   its tables, and all that is asked of them
    redis_engine          Redis 6.2 and newer, and Valkey
    redis_connections     its connections, and what their errors mean
    redis_url             URLs as redis-cli reads them
    redis_scripts         what runs inside of it
    texts                 entries as engines store them
"""

from __future__ import annotations

import re

from opkit._workqueue.backlog import (
    Backlog,
    Counts,
    End,
    Entry,
    Hold,
    Place,
    Taken,
    Waiting,
    merge_entries,
    moved,
    returned,
)
from opkit.errors import BacklogError, BacklogUnavailable

__all__ = [
    "Backlog",
    "BacklogError",
    "BacklogUnavailable",
    "Counts",
    "End",
    "Entry",
    "Hold",
    "Place",
    "Taken",
    "Waiting",
    "from_url",
    "memory",
    "merge_entries",
    "moved",
    "postgres",
    "redis",
    "returned",
]


def postgres(url: str, *, name: str = "opkit") -> Backlog:
    """
    Return a backlog in PostgreSQL 13 or newer. Needs asyncpg, which the `postgres` extra installs.

    `url` is a URL that psql accepts, such as `postgresql://user:password@host:5432/database`. `name` is the schema of
    the tables, which is created if it is missing; use one for each operator and cluster. PgBouncer must be in session
    mode. Raises `BacklogError` if the driver is missing, or if the URL is invalid or can't be honored.
    """
    from opkit._workqueue.backends.postgres.backend import PostgresBacklog

    return PostgresBacklog(url, name=name)


def redis(url: str, *, name: str = "opkit") -> Backlog:
    """
    Return a backlog in Redis 6.2 or newer, or in Valkey. Needs redis-py, which the `redis` extra installs.

    `url` is a URL that redis-cli accepts, such as `redis://:password@host:6379/0`, or `rediss://` for TLS. `name` is
    the prefix of the keys; use one for each operator and cluster. Raises `BacklogError` if the driver is missing or the
    URL is invalid.
    """
    from opkit._workqueue.backends.redis.backend import RedisBacklog

    return RedisBacklog(url, name=name)


def memory() -> Backlog:
    """A backlog in this process, for tests: it ends with the process."""
    from opkit._workqueue.backends.memory import MemoryBacklog

    return MemoryBacklog()


def from_url(url: str, *, name: str = "opkit") -> Backlog:
    """The backlog that a URL means, as `opkit run --queue` takes it. Raises `BacklogError` for any other URL."""
    url = url.strip()
    scheme = url.partition("://")[0]  # the rest may be unreadable, and has to be told without its password
    if scheme in ("postgres", "postgresql"):
        return postgres(url, name=name)
    if scheme.lower() in ("redis", "rediss", "valkey", "valkeys"):
        return redis(url, name=name)
    # Anything but a scheme may contain a password, as libpq's `host=... password=...` does.
    problem = f"{scheme}:// is no queue" if re.match(r"[\w+.-]+://", url) else "the address is not a URL"
    raise BacklogError(f"{problem}: use postgresql://user:password@host/database or redis://host")
