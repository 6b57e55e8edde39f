"""Open sessions on the servers of a PostgreSQL URL, directly or through a connection pooler."""

import contextlib
import random
import socket
from collections.abc import Mapping
from typing import Any

import asyncpg

from opkit._sharedqueue.backends.postgres.url import PostgresTarget, unreadable
from opkit.errors import QueueBackendError

_NEXT_HOST = (OSError, asyncpg.CannotConnectNowError, asyncpg.TargetServerAttributeNotMatched)
_CONFIGURE = "SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) AS setting (name, value)"
_PID = "SELECT pg_backend_pid()"


async def connect(target: PostgresTarget, timeout: float, settings: Mapping[str, str]) -> Any:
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


async def check_pooler(target: PostgresTarget, timeout: float) -> None:
    """
    Raise `QueueBackendError` if a connection pooler, such as PgBouncer, shares server sessions among its clients.

    Such a pooler loses notifications, and leaks the queue's session settings to other applications.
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
