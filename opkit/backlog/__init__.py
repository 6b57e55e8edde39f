"""
Backlogs: a work queue that several processes share, kept by PostgreSQL, Redis or an engine of your own.

    settings.queue.strategy = opkit.backlog.postgres("postgresql://opkit@db/opkit")

`Backlog` is the protocol; `opkit.testing.BacklogConformance` has the tests that every engine has to pass.

    memory_engine         in this process: for tests, and as the shortest example of an engine
    postgres_engine       PostgreSQL 13 and newer
    postgres_connections  its connections, and what their errors mean
    postgres_statements   its tables, and all that is asked of them
    redis_engine          Redis 6.2 and newer, and Valkey
    redis_connections     its connections, and what their errors mean
    redis_scripts         what runs inside of it
    texts                 entries as engines store them
"""

from __future__ import annotations

import re

from opkit.errors import BacklogError, BacklogUnavailable
from opkit.flow.workqueue.backlog import (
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
    A backlog in PostgreSQL 13 or newer. Needs `opkit-k8s[postgres]`.

    `url` is as psql takes it, `postgresql://user:password@host:5432/database`. `name` is the schema that its tables are
    in, made if it is missing: one for each operator and cluster. It can't be reached through PgBouncer in transaction
    mode. Raises `BacklogError` if the driver is not installed.
    """
    from opkit.backlog.postgres_engine import PostgresBacklog

    return PostgresBacklog(url, name=name)


def redis(url: str, *, name: str = "opkit") -> Backlog:
    """
    A backlog in Redis 6.2 or newer, or in Valkey. Needs `opkit-k8s[redis]`.

    `url` is as redis-cli takes it, `redis://:password@host:6379/0`, or `rediss://` for TLS. `name` stands before all of
    its keys: one for each operator and cluster. Raises `BacklogError` if the driver is not installed.
    """
    from opkit.backlog.redis_engine import RedisBacklog

    return RedisBacklog(url, name=name)


def memory() -> Backlog:
    """A backlog in this process, for tests: it ends with the process."""
    from opkit.backlog.memory_engine import MemoryBacklog

    return MemoryBacklog()


def from_url(url: str, *, name: str = "opkit") -> Backlog:
    """The backlog that a URL means, as `opkit run --queue` takes it. Raises `BacklogError` for any other URL."""
    scheme = url.partition("://")[0]  # the rest may be unreadable, and has to be told without its password
    if scheme in ("postgres", "postgresql"):
        return postgres(url, name=name)
    if scheme in ("redis", "rediss", "valkey", "valkeys"):
        return redis(url, name=name)
    # Anything but a scheme may contain a password, as libpq's `host=... password=...` does.
    problem = f"{scheme}:// is no queue" if re.match(r"[\w+.-]+://", url) else "the address is not a URL"
    raise BacklogError(f"{problem}: use postgresql://user:password@host/database or redis://host")
