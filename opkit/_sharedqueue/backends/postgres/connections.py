"""
Manage a small pool of PostgreSQL connections, and one connection that listens for notifications.

They go to the servers of a URL, directly or through a connection pooler. Every failure becomes a one-line
`QueueBackendError` without the password.
"""

import asyncio
import contextlib
import random
import re
import socket
import ssl
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any

import asyncpg

from opkit._sharedqueue.backend import WritesRejectedError
from opkit._sharedqueue.backends.postgres import statements as sql
from opkit._sharedqueue.backends.postgres import url as postgres_url
from opkit._sharedqueue.backends.postgres.url import PostgresTarget, unreadable
from opkit.errors import QueueBackendError, QueueBackendUnavailable

TIMEOUT = 10.0
"""The seconds after which a server that does not respond counts as unavailable."""

MAX_CONNECTIONS = 4
"""The maximum number of concurrent statements. It is low because a server allows 100 connections by default."""

_TRANSIENT = (
    asyncpg.PostgresConnectionError,
    asyncpg.OperatorInterventionError,
    asyncpg.InsufficientResourcesError,
    asyncpg.TransactionRollbackError,
    asyncpg.InterfaceError,
    asyncpg.InternalClientError,
    OSError,
)
"""The driver and socket errors that count as a temporary outage, and so are retried."""

_ADVICE = {
    asyncpg.InvalidAuthorizationSpecificationError: "correct user and password in the queue's URL",
    asyncpg.InvalidCatalogNameError: "create the database, or correct the queue's URL",
    asyncpg.InsufficientPrivilegeError: "grant the queue's user CREATE on the database, or ALL on the schema",
    ssl.SSLCertVerificationError: "add the CA certificate to the queue's URL: sslrootcert=FILE",
    asyncpg.UndefinedObjectError: "correct the parameters in the queue's URL",
}
# PgBouncer reports all its errors as protocol violations, including temporary ones.
_POOLER_ADVICE = {
    "authentication failed": _ADVICE[asyncpg.InvalidAuthorizationSpecificationError],
    "no such user": _ADVICE[asyncpg.InvalidAuthorizationSpecificationError],
    "no such database": "add the database to PgBouncer's [databases], or correct the queue's URL",
    "unsupported startup parameter": "remove the parameter from the URL, or add it to ignore_startup_parameters",
    "SSL required": "set sslmode=require in the queue's URL",
}


_NEXT_HOST = (OSError, asyncpg.CannotConnectNowError, asyncpg.TargetServerAttributeNotMatched)
_CONFIGURE = "SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS setting (name, value)"
_PID = "SELECT pg_backend_pid()"


class PostgresConnections:
    """Manage a process's connections to the PostgreSQL schema that stores a shared work queue."""

    def __init__(self, url: str, name: str, notify: Callable[[str | None], None]) -> None:
        self._target, self._name = postgres_url.parse(url), name
        self._where = self._target.name
        self._notify = notify
        """The callback for PostgreSQL NOTIFY messages. It receives `None` if messages may have been missed."""
        self._idle: list[Any] = []
        self._is_closed = False
        self._slots = asyncio.Semaphore(MAX_CONNECTIONS)
        self._listener: Any = None
        self._listening = asyncio.Lock()
        self._heard = 0.0

    async def open(self) -> None:
        """Connect, and create the tables if they are missing."""
        async with self._mapped_errors():
            await _check_pooler(self._target, TIMEOUT)
        async with self._use() as connection:
            try:
                version = await connection.fetchval(sql.READ_LAYOUT)
            except asyncpg.UndefinedTableError, asyncpg.InvalidSchemaNameError:
                version = await self._create_tables(connection)
        if version > sql.LAYOUT:
            raise QueueBackendError(
                f"the queue {self._name!r} at {self._where} was created by a newer opkit: upgrade opkit, "
                "or use another queue name"
            )
        await self.listen()

    async def _create_tables(self, connection: Any) -> int:
        async with connection.transaction():
            # Several clients may try to create the tables at once.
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
        """Run a statement and return its rows. Retry after a deadlock or a serialization failure."""
        while True:
            async with self._use() as connection:
                try:
                    rows: Sequence[Any] = await connection.fetch(statement, *arguments)
                    return rows
                except asyncpg.DeadlockDetectedError, asyncpg.SerializationError:
                    pass
                except asyncpg.UndefinedTableError:
                    # The table was dropped.
                    await self._create_tables(connection)

    async def listen(self) -> None:
        """Check the connection that listens for PostgreSQL notifications, and reconnect it if it is closed."""
        async with self._mapped_errors(), self._listening:
            if self._listener is not None and not self._listener.is_closed():
                if time.monotonic() - self._heard < sql.SILENCE:
                    return
                async with self._closed_by_errors(self._listener):
                    await self._listener.fetchval("SELECT 1")
            else:
                self._listener = await self._connect()
                self._listener.add_termination_listener(lambda _: self._notify(None))
                async with self._closed_by_errors(self._listener):
                    await self._listener.add_listener(self._name, self._on_message)
                self._notify(None)
            self._heard = time.monotonic()

    def _on_message(self, _connection: object, _pid: int, _channel: str, message: object) -> None:
        self._heard = time.monotonic()
        self._notify(str(message))

    @contextlib.asynccontextmanager
    async def _use(self) -> AsyncIterator[Any]:
        """Yield a connection from the pool, and put it back afterwards."""
        async with self._mapped_errors(), self._slots:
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
        """Close a connection after an error or a cancellation, which leaves it in an unknown state."""
        try:
            yield
        except BaseException:
            connection.terminate()
            raise

    async def _connect(self) -> Any:
        settings = {**sql.SETTINGS, "search_path": _quoted(self._name), "statement_timeout": f"{TIMEOUT:g}s"}
        return await _open_session(self._target, TIMEOUT, settings)

    @contextlib.asynccontextmanager
    async def _mapped_errors(self) -> AsyncIterator[None]:
        """Apply the timeout, and convert driver errors to `QueueBackendError`."""
        try:
            async with asyncio.timeout(TIMEOUT):
                yield
        except TimeoutError:
            self._drop_idle()
            raise QueueBackendUnavailable(f"{self._where} did not respond within {TIMEOUT:g} s") from None
        except (asyncpg.ReadOnlySQLTransactionError, asyncpg.TargetServerAttributeNotMatched) as error:
            # New connections may reach another server.
            self._drop_idle()
            if self._listener is not None:
                self._listener.terminate()
            raise WritesRejectedError(f"{self._where} {_read_only(error)}") from error
        except (asyncpg.PostgresError, *_TRANSIENT) as error:
            advice = _advice(error)
            if advice is None and isinstance(error, _TRANSIENT):
                self._drop_idle()
                raise QueueBackendUnavailable(f"{self._where} can't be reached: {_line(error)}") from error
            message = f"{self._where} returned an error: {_line(error)}"
            raise QueueBackendError(message if advice is None else f"{message}; {advice}") from error

    def _drop_idle(self) -> None:
        """Close the idle connections, because whatever broke one connection has probably broken them too."""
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
        return "the connection was lost"  # the driver's own message describes its internals
    return (str(error) or type(error).__name__).splitlines()[0]


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


async def _open_session(target: PostgresTarget, timeout: float, settings: Mapping[str, str]) -> Any:
    """Connect to PostgreSQL, apply the session `settings`, and return the connection. All hosts share the `timeout`."""
    connection = await _first_host(target, timeout)
    try:
        if (version := connection.get_server_version()).major < 13:
            raise QueueBackendError(f"{target.name} is PostgreSQL {version.major}: the queue needs 13 or newer")
        _set_socket_options(connection, target)
        # PgBouncer rejects these as startup parameters.
        await connection.execute(_CONFIGURE, list(settings), list(settings.values()))
    except BaseException:
        connection.terminate()
        raise
    return connection


async def _check_pooler(target: PostgresTarget, timeout: float) -> None:
    """
    Raise `QueueBackendError` if a connection pooler, such as PgBouncer, shares server sessions among its clients.

    Such a pooler loses notifications, and leaks the queue's session settings to other applications.
    A busy pool can hide its mode from this check.
    """
    async with contextlib.AsyncExitStack() as stack:

        async def probe() -> Any:
            connection = await _first_host(target, timeout, statement_cache_size=0)
            stack.callback(connection.terminate)
            return connection

        first = await probe()
        with contextlib.suppress(asyncpg.InvalidSQLStatementNameError):  # the session changed within a query
            if (pid := await first.fetchval(_PID)) == first.get_server_pid():
                await first.close()
                return
            second = await probe()
            if pid != await second.fetchval(_PID) and pid == await first.fetchval(_PID):
                await second.close()
                await first.close()
                return
    raise QueueBackendError(
        f"{target.name} is a pooler in transaction or statement mode, but the queue needs sessions of its own; set "
        "pool_mode = session in PgBouncer, or connect to PostgreSQL directly"
    )


async def _first_host(target: PostgresTarget, timeout: float, **options: object) -> Any:
    """Connect to the first host that accepts. If none does, raise the most informative error."""
    addresses = random.sample(target.addresses, len(target.addresses)) if target.shuffle else target.addresses
    each = min(target.connect_timeout or timeout, timeout / len(addresses))
    errors: list[Exception] = []
    for host, port in addresses:
        try:
            return await asyncpg.connect(
                target.dsn, host=host, port=port, timeout=each, server_settings=target.startup, **options
            )
        except TimeoutError:
            errors.append(ConnectionError(f"no response within {each:g} s"))
        except _NEXT_HOST as error:
            if isinstance(error, FileNotFoundError) and host and not host.startswith("/"):
                raise QueueBackendError(
                    "a TLS file of the queue does not exist; correct sslrootcert, sslcert, sslkey or sslcrl in its URL"
                ) from None
            errors.append(error)
        except ValueError as error:
            if str(error).startswith("root certificate file"):
                raise QueueBackendError(
                    "the queue's sslmode needs a CA; add sslrootcert=FILE or sslrootcert=system to its URL"
                ) from None
            if isinstance(error, asyncpg.ClientConfigurationError):  # about a TLS or GSS parameter
                raise QueueBackendError(f"the queue's URL is invalid: {str(error).splitlines()[0]}") from None
            raise unreadable() from None
    raise max(errors, key=lambda error: isinstance(error, asyncpg.TargetServerAttributeNotMatched))


def _set_socket_options(connection: Any, target: PostgresTarget) -> None:
    # asyncpg has no public access to its socket.
    sock = connection._transport.get_extra_info("socket")
    if sock is not None and sock.family in (socket.AF_INET, socket.AF_INET6):
        for option in target.socket_options:
            sock.setsockopt(*option)
