"""
Connections to PostgreSQL: a few for statements, and one that hears what other clients have changed.

Takes statements and gives their rows. Whatever goes wrong becomes a `BacklogError` of one line, without the password.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any

import asyncpg

from opkit._workqueue.backends.postgres import session
from opkit._workqueue.backends.postgres import statements as sql
from opkit._workqueue.backends.postgres import url as postgres_url
from opkit._workqueue.backlog import WritesRejectedError
from opkit.errors import BacklogError, BacklogUnavailable

PATIENCE = 10.0
"""Seconds after which a server that does not answer is away."""

MOST = 4
"""Statements that run at the same time. Further ones wait: a server has a hundred connections for all its clients."""

_AWAY = (
    asyncpg.PostgresConnectionError,
    asyncpg.OperatorInterventionError,
    asyncpg.InsufficientResourcesError,
    asyncpg.TransactionRollbackError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,
    OSError,
)
"""Errors that pass by themselves."""

_ADVICE = {
    asyncpg.InvalidAuthorizationSpecificationError: "correct user and password in the queue's URL",
    asyncpg.InvalidCatalogNameError: "create it, or correct the queue's URL",
    asyncpg.InsufficientPrivilegeError: "grant the queue's user CREATE on the database, or all rights on the schema",
    ssl.SSLCertVerificationError: "name the authority in the queue's URL: sslrootcert=FILE",
    asyncpg.UndefinedObjectError: "correct the parameters in the queue's URL",
}
# PgBouncer reports all its errors as protocol violations, including temporary ones.
_POOLER_ADVICE = {
    "authentication failed": _ADVICE[asyncpg.InvalidAuthorizationSpecificationError],
    "no such user": _ADVICE[asyncpg.InvalidAuthorizationSpecificationError],
    "no such database": "add it to PgBouncer's [databases], or correct the queue's URL",
    "unsupported startup parameter": "remove it from the queue's URL, or add it to ignore_startup_parameters",
    "SSL required": "set sslmode=require in the queue's URL",
}


class Connections:
    """Those of one client to the schema of one backlog."""

    def __init__(self, url: str, name: str, hear: Callable[[str | None], None]) -> None:
        self._target, self._name = postgres_url.parse(url), name
        self._where = self._target.name
        self._hear = hear
        """Told what other clients say; `None`: something may have been missed."""
        self._idle: list[Any] = []
        self._is_closed = False
        self._slots = asyncio.Semaphore(MOST)
        self._listener: Any = None
        self._listening = asyncio.Lock()
        self._heard = 0.0

    async def open(self) -> None:
        """Connect, and make the tables if they are missing."""
        async with self._told():
            await session.check_pooler(self._target, PATIENCE)
        async with self._use() as connection:
            try:
                version = await connection.fetchval(sql.READ_LAYOUT)
            except (asyncpg.UndefinedTableError, asyncpg.InvalidSchemaNameError):
                version = await self._make(connection)
        if version > sql.LAYOUT:
            raise BacklogError(
                f"the queue {self._name!r} at {self._where} was made by a newer opkit: update this one, or give the "
                "queue another name"
            )
        await self.listen()

    async def _make(self, connection: Any) -> int:
        """Make what is missing; the version of the tables."""
        async with connection.transaction():
            # Several clients may find no tables at the same moment.
            await connection.execute(sql.LOCK_LAYOUT, self._name)
            if not await connection.fetchval("SELECT to_regnamespace($1) IS NOT NULL", _quoted(self._name)):
                await connection.execute(f"CREATE SCHEMA {_quoted(self._name)}")
            await connection.execute(sql.MAKE)
            return int(await connection.fetchval(sql.READ_LAYOUT))

    async def close(self) -> None:
        self._is_closed = True
        idle, self._idle = self._idle, []
        if self._listener is not None:
            idle.append(self._listener)
        await asyncio.gather(*(connection.close(timeout=1) for connection in idle), return_exceptions=True)

    async def fetch(self, statement: str, *arguments: object) -> Sequence[Any]:
        """Run a statement, again if it was in the way of another one; its rows."""
        while True:
            async with self._use() as connection:
                try:
                    rows: Sequence[Any] = await connection.fetch(statement, *arguments)
                    return rows
                except (asyncpg.DeadlockDetectedError, asyncpg.SerializationError):
                    pass
                except asyncpg.UndefinedTableError:
                    # Somebody has dropped it.
                    await self._make(connection)

    async def listen(self) -> None:
        """See that the listening connection works, or make another one."""
        async with self._told(), self._listening:
            if self._listener is not None and not self._listener.is_closed():
                if time.monotonic() - self._heard < sql.SILENCE:
                    return
                async with self._closed_by_errors(self._listener):
                    await self._listener.fetchval("SELECT 1")
            else:
                self._listener = await self._connect()
                self._listener.add_termination_listener(lambda _: self._hear(None))
                async with self._closed_by_errors(self._listener):
                    await self._listener.add_listener(self._name, self._on_message)
                self._hear(None)
            self._heard = time.monotonic()

    def _on_message(self, _connection: object, _pid: int, _channel: str, message: object) -> None:
        self._heard = time.monotonic()
        self._hear(str(message))

    @contextlib.asynccontextmanager
    async def _use(self) -> AsyncIterator[Any]:
        """A connection that nobody else uses."""
        async with self._told(), self._slots:
            connection = None
            while self._idle and (connection is None or connection.is_closed()):
                connection = self._idle.pop()
            if connection is None or connection.is_closed():
                connection = await self._connect()
            async with self._closed_by_errors(connection):
                yield connection
            if self._is_closed:
                connection.terminate()
            else:
                self._idle.append(connection)

    @contextlib.asynccontextmanager
    async def _closed_by_errors(self, connection: Any) -> AsyncIterator[None]:
        """Nobody knows what a connection does after an error, or when its caller has gone."""
        try:
            yield
        except BaseException:
            connection.terminate()
            raise

    async def _connect(self) -> Any:
        settings = {**sql.SETTINGS, "search_path": _quoted(self._name), "statement_timeout": f"{PATIENCE:g}s"}
        return await session.connect(self._target, PATIENCE, settings)

    @contextlib.asynccontextmanager
    async def _told(self) -> AsyncIterator[None]:
        """Make errors of opkit out of all others."""
        try:
            async with asyncio.timeout(PATIENCE):
                yield
        except TimeoutError:
            self._drop_idle()
            raise BacklogUnavailable(f"{self._where} does not answer for {PATIENCE:g} s") from None
        except (asyncpg.ReadOnlySQLTransactionError, asyncpg.TargetServerAttributeNotMatched) as error:
            # New connections may reach another server.
            self._drop_idle()
            if self._listener is not None:
                self._listener.terminate()
            raise WritesRejectedError(f"{self._where} {_read_only(error)}") from error
        except (asyncpg.PostgresError, *_AWAY) as error:
            advice = _advice(error)
            if advice is None and isinstance(error, _AWAY):
                self._drop_idle()
                raise BacklogUnavailable(f"{self._where} can't be reached: {_line(error)}") from error
            told = f"{self._where} refuses the queue: {_line(error)}"
            raise BacklogError(told if advice is None else f"{told}; {advice}") from error

    def _drop_idle(self) -> None:
        """What has broken one connection has broken others, too, and not all of them know it."""
        while self._idle:
            self._idle.pop().terminate()


def _read_only(error: Exception) -> str:
    if re.search("standby|read-only", str(error)) and isinstance(error, asyncpg.TargetServerAttributeNotMatched):
        return "has no host that matches target_session_attrs; the queue writes, so set it to read-write"
    return "is read-only; connect to the primary, or turn off default_transaction_read_only"


def _advice(error: BaseException) -> str | None:
    if isinstance(error, asyncpg.ProtocolViolationError):
        return next((text for words, text in _POOLER_ADVICE.items() if words in str(error)), None)
    return next((text for kind, text in _ADVICE.items() if isinstance(error, kind)), None)


def _line(error: BaseException) -> str:
    if isinstance(error, asyncpg.InternalClientError):
        return "the connection was lost"  # which the driver tells in terms of its own
    return (str(error) or type(error).__name__).splitlines()[0]


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
