"""
Manage the Redis connections for commands and for notifications, and convert their errors to `QueueBackendError`.

This is the only module that imports the driver.
"""

import asyncio
import contextlib
import json
import re
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any
from urllib.parse import quote

from redis.asyncio import Redis
from redis.asyncio.client import PubSub
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import (
    AuthenticationError,
    ClusterDownError,
    NoPermissionError,
    OutOfMemoryError,
    ReadOnlyError,
    RedisError,
    ResponseError,
    TryAgainError,
)

from opkit._logging import get_logger
from opkit._sharedqueue.backend import WritesRejectedError
from opkit._sharedqueue.backends.redis.scripts import FORMAT, SCRIPT, UNKNOWN_FORMAT
from opkit.errors import QueueBackendError, QueueBackendUnavailable

logger = get_logger("opkit.shared_queue")

TIMEOUT = 10.0
"""The seconds after which a server that does not respond counts as unavailable."""

_PAUSE = 0.2
"""The seconds between attempts to resubscribe to the Redis pub/sub channel."""

# Older servers wrap the code of an error in a script in their own text.
_NO_WRITES: dict[tuple[type[Exception] | tuple[()], str], str] = {
    (ReadOnlyError, "-READONLY"): "connect to the primary",
    (OutOfMemoryError, "-OOM"): "free memory, or raise maxmemory",
    ((), "MISCONF"): "repair the persistence (RDB or AOF) of Redis",
    ((), "NOREPLICAS"): "restore the Redis replicas, or lower min-replicas-to-write",
}
"""The advice to show when Redis rejects writes, by exception class and Redis error code."""


# An @ after the first /, ? or #, other than in the value of a query parameter.
_LATE_AT = re.compile(r"[^/?#]*+(?!(/\d*)?\?\w+=[^#]*$).*@")


def _client(url: str) -> Redis:
    # A repeated request could claim entries that no worker processes, so only the caller retries.
    client: Redis = Redis.from_url(
        url, protocol=2, retry=Retry(NoBackoff(), 0), socket_connect_timeout=TIMEOUT, socket_timeout=TIMEOUT
    )
    pool = client.connection_pool
    pool.connection_class(**pool.connection_kwargs)  # rejects unknown options
    return client


def _text(error: Exception) -> str:
    """Return the message of an error without the arguments that Redis echoes, which may include the password."""
    return re.split(", with args beginning with| script: ", str(error))[0].rstrip(".")


@contextlib.contextmanager
def _cancellable() -> Iterator[None]:
    """Re-raise a cancellation that the driver mistook for its own timeout and swallowed."""
    task = asyncio.current_task()
    assert task is not None
    before = task.cancelling()
    try:
        yield
    finally:
        if task.cancelling() > before:
            raise asyncio.CancelledError


class RedisConnections:
    """Manage one client's connections. `notify` gets each message, or `None` if some may be missing."""

    def __init__(self, url: str, name: str, notify: Callable[[str | None], None]) -> None:
        self._name, self._notify = f"{{{name}}}", notify
        try:
            self._clients = [_client(reading) for reading in url_interpretations(url)]
        except TypeError, ValueError:  # the message may contain part of the password
            raise QueueBackendError(
                "the queue's URL can't be read: use redis://user:password@host:6379/0, with %40 for an @ "
                "in the password, rediss:// for TLS, and only redis-py's options in the query"
            ) from None
        self._client = self._clients[0]
        options = self._client.connection_pool.connection_kwargs
        self._where = f"Redis at {options.get('path') or options.get('host', 'localhost')}"
        if "path" not in options:
            self._where += f":{options.get('port', 6379)}"
        self._script = self._client.register_script(SCRIPT)
        self._subscribed = asyncio.Event()
        self._breaks = 0
        self._listener: asyncio.Task[None] | None = None

    async def open(self) -> None:
        try:
            async with self._mapped_errors():
                await self._authenticate()
                await self._check_server()
                await self.run("check")
                channel = await self._subscribe()
        except BaseException:
            await self._client.aclose()
            raise
        self._subscribed.set()
        self._listener = asyncio.create_task(self._listen(channel), name="opkit queue notifications")

    async def _authenticate(self) -> None:
        """
        Log in to Redis with each possible meaning of the URL's credentials, and keep the first client that is accepted.

        The last client is kept without a check. A URL is ambiguous if it has only one word before the `@`, which may be
        a password or a user name.
        """
        for client in self._clients:
            self._client, self._script = client, client.register_script(SCRIPT)
            if client is self._clients[-1]:
                return
            try:
                with contextlib.suppress(NoPermissionError):
                    await client.ping()
                return
            except AuthenticationError:
                await client.aclose()

    async def close(self) -> None:
        if self._listener is not None:
            while not self._listener.done():  # the driver may mistake a cancellation for its own timeout
                self._listener.cancel()
                await asyncio.wait([self._listener], timeout=0.1)
            self._listener = None
        await self._client.aclose()

    async def run(self, command: str, *request: object) -> list[Any]:
        """Run a command of the Lua script, and return the server's time in microseconds followed by the results."""
        text = json.dumps(request, ensure_ascii=False, separators=(",", ":"))
        async with self._mapped_errors():
            response = await self._script(keys=[self._name], args=[command, text])
        now, *results = json.loads(response)
        return [int(now), *results]

    async def identity(self) -> str:
        """Return a string that changes when the data is lost or the server restarts."""
        async with self._mapped_errors():
            pipeline = self._client.pipeline(transaction=False)
            pipeline.set(f"{self._name}:identity", uuid.uuid4().hex, nx=True)
            pipeline.get(f"{self._name}:identity")
            pipeline.info("server")
            made, mark, server = await pipeline.execute(raise_on_error=False)
            for response in (mark, made):
                if isinstance(response, Exception):
                    raise response
        # Without permission for INFO, assume that every broken connection was a restart.
        started = server.get("run_id", self._breaks) if isinstance(server, dict) else self._breaks
        return f"{mark.decode()}-{started}"

    async def wait_subscribed(self) -> None:
        """Wait until the subscription to the Redis pub/sub channel is active."""
        async with self._mapped_errors():
            await self._subscribed.wait()

    async def _subscribe(self) -> PubSub:
        channel = self._client.pubsub()
        try:
            await channel.subscribe(f"{self._name}:news")
            if await channel.get_message(timeout=TIMEOUT) is None:
                raise TimeoutError
        except BaseException:
            await channel.aclose()
            raise
        return channel

    async def _listen(self, channel: PubSub) -> None:
        while True:
            try:
                await self._receive_messages(channel)
            except Exception:  # any error: clients must not keep waiting on a dead subscription
                self._subscribed.clear()
                self._breaks += 1
                self._notify(None)  # woken clients detect the outage themselves
            finally:
                await channel.aclose()
            channel = await self._subscribe_again()
            self._subscribed.set()
            self._notify(None)

    async def _receive_messages(self, channel: PubSub) -> None:
        """Forward messages to `notify`, until the connection breaks or a ping gets no response."""
        is_asked = False
        while True:
            message = await channel.get_message(timeout=TIMEOUT / 2)
            if message is None:
                if is_asked:
                    raise TimeoutError
                await channel.ping()
            elif message["type"] == "message":
                self._notify(message["data"].decode())
            is_asked = message is None

    async def _subscribe_again(self) -> PubSub:
        while True:
            await asyncio.sleep(_PAUSE)
            with contextlib.suppress(Exception):
                async with asyncio.timeout(TIMEOUT):
                    return await self._subscribe()

    @contextlib.asynccontextmanager
    async def _mapped_errors(self) -> AsyncIterator[None]:
        """Apply the timeout, and convert driver errors to `QueueBackendError`."""
        try:
            async with asyncio.timeout(TIMEOUT):
                with _cancellable():
                    yield
        except TimeoutError:
            raise QueueBackendUnavailable(f"{self._where} did not respond within {TIMEOUT:g} s") from None
        except (AuthenticationError, NoPermissionError) as error:
            raise QueueBackendError(
                f"{self._where} returned an error: {_text(error)}; put an authorized user in the URL, as "
                "in redis://user:password@host"
            ) from error
        except (RedisError, OSError) as error:
            text = _text(error)
            if text.startswith(UNKNOWN_FORMAT):
                raise QueueBackendError(
                    f"the queue {self._name[1:-1]!r} in {self._where} has format version {text.partition(' ')[2]}, "
                    f"but this opkit supports only version {FORMAT}: upgrade to the newer opkit that wrote it, or use "
                    "another queue name"
                ) from None
            fix = next((fix for (kind, code), fix in _NO_WRITES.items() if isinstance(error, kind) or code in text), "")
            is_temporary = fix or isinstance(error, (ClusterDownError, TryAgainError)) or "BUSY" in text
            if isinstance(error, ResponseError) and not is_temporary:
                raise QueueBackendError(f"{self._where} returned an error: {text}") from None
            # After a failover, the name may lead to another server. A full server would only briefly gain memory.
            if "maxmemory" not in text:
                await self._client.connection_pool.disconnect(inuse_connections=False)
            if fix:
                raise WritesRejectedError(f"{self._where} rejects writes: {text}; {fix}") from error
            raise QueueBackendUnavailable(f"{self._where} can't be used now: {text}") from error

    async def _check_server(self) -> None:
        """Reject a server that is too old, and warn if its settings can lose entries."""
        try:
            facts = await self._client.info()
        except ResponseError:
            return  # INFO is denied or renamed; any other problem also fails the next command
        version = str(facts.get("redis_version", "6.2"))
        if tuple(int(part) for part in version.split(".")[:2]) < (6, 2):
            raise QueueBackendError(
                f"{self._where} is version {version}: the queue needs Redis 6.2 or newer, or Valkey"
            )
        policy = str(facts.get("maxmemory_policy", ""))
        if facts.get("maxmemory") and policy.startswith("allkeys"):
            logger.warning(
                "%s drops entries of the queue when it is full: set maxmemory-policy to noeviction, not %s",
                self._where,
                policy,
            )
        if not facts.get("aof_enabled"):
            with contextlib.suppress(ResponseError):
                if not (await self._client.config_get("save")).get("save"):
                    logger.warning("%s loses the queue when it restarts: set appendonly to yes", self._where)


def url_interpretations(url: str) -> list[str]:
    """
    Return the redis-py URLs that a redis-cli URL may mean, in the order to try them.

    In `redis://word@host`, the word is the password for redis-cli, and a user without a password for redis-py. Raises
    `ValueError` if it is unclear where the password ends.
    """
    scheme, _, rest = url.strip().partition("://")
    scheme = re.sub("^valkey", "redis", scheme.lower())
    if scheme == "unix":
        return [f"unix://{rest}"]
    if _LATE_AT.match(rest):
        # redis-cli ends the password at the first @, so it may contain /, ? and #.
        credentials, _, address = rest.partition("@")
        if "@" in address.partition("?")[0] or _LATE_AT.match(address):
            raise ValueError(
                "the end of the password in the Redis URL is ambiguous; redis-py could show part of it as "
                "the host in errors"
            )
    else:
        credentials = re.split("[/?#]", rest)[0].rpartition("@")[0]
        address = rest[len(credentials) :].removeprefix("@")
    if not credentials:
        return [f"{scheme}://{address}"]
    tail = f"{quote(credentials, safe=':%')}@{address}"
    if ":" in credentials or re.search("[?&]password=", address):
        return [f"{scheme}://{tail}"]
    return [f"{scheme}://:{tail}", f"{scheme}://{tail}"]
