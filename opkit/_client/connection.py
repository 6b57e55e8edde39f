"""Send authenticated requests to an API server, with retries and credential refresh."""

import asyncio
import functools
import itertools
import math
import os
import urllib.parse
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from opkit._client.auth.connection_info import Infos
from opkit._client.auth.credential_cache import CredentialCache, in_daemon_thread
from opkit._client.auth.logins import login
from opkit._client.auth.proxies import ignored_proxy_hint
from opkit._client.decoding import decode
from opkit._client.permissions import with_rbac_hint
from opkit._client.timeouts import Timeouts
from opkit._client.transport.fence import Fence, is_write
from opkit._client.transport.http import Response
from opkit._client.transport.kopf_logins import call_login_handlers
from opkit._client.transport.responses import (
    ServerWarnings,
    error_message,
    is_transient,
    response_error,
    unreadable_response_error,
)
from opkit._client.transport.retries import has_unknown_outcome, is_repeatable, is_version_on_create
from opkit._client.transport.sessions import HttpSessions, LiveCredentials, Session
from opkit._core.api.body import Raw, serialize
from opkit._core.safe_text import without_credentials
from opkit._logging import get_logger
from opkit.errors import ApiError, CredentialsError, Unreachable

logger = get_logger("opkit.cluster")

OnAttempt = Callable[[str, str, str, float | None], None]
"""
A callback for each HTTP request attempt.

It receives the host, the method, the status code or `<error>`, and the latency in seconds (`None` for watches).
"""

# The delays in seconds between attempts. The caller handles longer outages.
RETRIES = (0.5, 1.0, 2.0)

# Seconds after which a cancelled first request counts as a failure to connect.
_HANGING = 10.0

# The initial backoff in seconds between logins while the server rejects all credentials.
_LOGIN_PAUSE = 5.0

# The maximum number of logins for one request.
_MAX_LOGINS_PER_REQUEST = 3


class Connection:
    """
    Send requests to an API server. Create it in the event loop that uses it, and call `close` at the end.

    `kubeconfig` and `context` override the default credential lookup. `settings` is the `kopf.OperatorSettings`, or
    `None` if the operator never accessed `settings.kopf`. `on_attempt` is called after each HTTP attempt. `retries` are
    the default delays between attempts, in seconds. `fence` is the leadership check that runs before each write.
    """

    def __init__(
        self,
        *,
        settings: Any = None,
        logins: Iterable[Callable[..., Any]] = (),
        kubeconfig: str | Path | None = None,
        context: str | None = None,
        on_attempt: OnAttempt | None = None,
        retries: Sequence[float] = RETRIES,
        fence: Fence | None = None,
    ) -> None:
        networking = getattr(settings, "networking", None)
        self._timeouts = Timeouts.of(settings)
        self._on_attempt = on_attempt
        self._loop = asyncio.get_running_loop()
        self._trust_env = networking is not None and networking.trust_env
        handlers = list(logins)
        self._login = login(
            functools.partial(call_login_handlers, handlers, settings, self._loop),
            has_handlers=bool(handlers),
            path=kubeconfig,
            context=context,
            trust_env=self._trust_env,
        )
        self._cache: CredentialCache[Infos] = CredentialCache(self._login.read, first_pause=_LOGIN_PAUSE)
        self._logging_in = asyncio.Lock()
        self._used: Infos = ()
        self._sessions = HttpSessions(fence, connect=self._timeouts.connect)
        self._retries = retries
        self._is_closed = False
        self.warnings = ServerWarnings()
        self._may_need_proxy = True

    async def open(self) -> None:
        """Load the credentials. Raises `CredentialsError` if there are none."""
        infos = await in_daemon_thread(self._cache.start)
        if not infos:
            raise CredentialsError(
                "no cluster to connect to: set KUBECONFIG to a kubeconfig file (or put it at ~/.kube/config), "
                "run inside a pod with a service account, or use --embedded for an API server in this process"
            )
        self._sessions.open(infos)
        self._used = infos
        is_from_handlers = not self._login.works_without_loop
        has_proxy = getattr(infos[0], "proxy_url", None) or self._sessions.current[0].transport.session.trust_env
        if self._trust_env and is_from_handlers and not has_proxy:
            logger.warning(
                "settings.kopf.networking.trust_env has no effect on the credentials of a login handler: "
                "pass proxy_url= or trust_env=True to its kopf.ConnectionInfo."
            )

    async def close(self) -> None:
        self._is_closed = True
        await self._sessions.close()

    @property
    def default_namespace(self) -> str | None:
        return next((session.info.default_namespace for session in self._sessions.current), None)

    def credentials(self) -> LiveCredentials:
        """Return self-refreshing credentials for the `kubernetes` and pykube clients that handlers use."""
        return LiveCredentials(self._cache, None if self._login.works_without_loop else self._loop)

    def _is_stale(self) -> bool:
        """Return whether the credentials need a refresh, or an HTTP session with old credentials needs closing."""
        return self._cache.is_due() or self._cache.value is not self._used or bool(self._sessions.retired)

    async def _refresh_credentials(self) -> None:
        """Reload the credentials if they changed or expired, and replace the HTTP sessions that use the old ones."""
        if self._cache.is_due() and not self._is_closed:
            async with self._logging_in:
                if self._cache.is_due() and not self._is_closed:
                    await in_daemon_thread(self._cache.renewed)
        if self._cache.value is not self._used and not self._is_closed:
            self._used = self._cache.value
            self._sessions.switch(self._used)
        if self._sessions.retired:
            await self._sessions.sweep()

    async def _reload_after_401(self, rejected: Infos) -> bool:
        """Reload the credentials after a 401, and return whether that produced different ones."""
        async with self._logging_in:
            if self._is_closed:
                return False
            return await in_daemon_thread(self._cache.after_rejection, rejected) is not None

    async def request(
        self,
        method: str,
        path: str,
        *,
        payload: Any = None,
        params: Mapping[str, str] | None = None,
        media_type: str = "application/json",
        accept: str | None = None,
        user_agent: str | None = None,
        backoffs: Sequence[float] | None = None,
        total: float | None = None,
        read_timeout: float | None = None,
        is_list: bool = False,
        takes_turns: bool = False,
    ) -> Response:
        """
        Send one request; return the response, which the caller must close. Raises `ApiError`.

        A 401 is retried with new credentials. A temporary failure is retried after each of the `backoffs`, unless that
        could apply a write twice, or an equally slow attempt would exceed the timeout, counting the earlier ones.
        `total` limits the whole response and `read_timeout` each wait for data, in seconds; 0 means no limit. With
        `is_list`, the default total timeout is longer, as long as data keeps arriving.
        `takes_turns` waits for a turn to connect. Watches and their lists do, because each namespace has its own.
        """
        target = f"{path}?{_encode_query(tuple(params.items()))}" if params else path
        body = None if payload is None else serialize(payload)
        headers = _headers(None if body is None else media_type, accept, user_agent)
        if total is None:
            total, read_timeout = self._timeouts.total_and_read(read_timeout, is_list=is_list)
        pauses = iter(self._retries if backoffs is None else backoffs)
        time_left = min(total or math.inf, read_timeout or math.inf)
        logins = 0
        unconfirmed: ApiError | None = None
        attempts = itertools.count()
        while True:
            if self._is_stale():
                await self._refresh_credentials()
            used, started = self._used, self._loop.time()
            try:
                response = await self._send(method, target, body, headers, total, read_timeout, attempts, takes_turns)
            except ApiError as error:
                # A new login does not count as a retry, because the server is reachable.
                if error.status == 401 and logins < _MAX_LOGINS_PER_REQUEST and await self._reload_after_401(used):
                    logins += 1
                    continue
                took = self._loop.time() - started
                time_left -= took
                pause = next(pauses, None) if took < time_left and _may_retry(error, method, payload) else None
                if pause is None:
                    self._on_failure(error, path)
                failure = with_rbac_hint(error, method, path, params=params, media_type=media_type, payload=payload)
                if pause is None:
                    failure._unconfirmed = unconfirmed
                    raise failure from error.__cause__
                if is_write(method) and has_unknown_outcome(error):
                    unconfirmed = failure
                await asyncio.sleep(pause if error.retry_after is None else max(0.0, error.retry_after))
                continue
            if logins:
                self._cache.mark_accepted(used)
            return response

    def _on_failure(self, error: ApiError, path: str) -> None:
        """Do nothing. Subclasses override this hook, which is called when a request fails and will not be retried."""

    async def _send(
        self,
        method: str,
        target: str,
        body: bytes | None,
        headers: Mapping[str, str],
        total: float | None,
        read_timeout: float | None,
        attempts: Iterator[int],
        takes_turns: bool,
    ) -> Response:
        """Send one attempt of an HTTP request, trying each set of credentials until the server does not return 401."""
        error: ApiError | None = None
        for session in self._sessions.current:
            started, code = self._loop.time(), "<error>"
            send = session.transport.send_in_turn if takes_turns else session.transport.send
            try:
                response = await send(
                    method,
                    target,
                    body,
                    headers=headers,
                    total=total,
                    read_timeout=read_timeout,
                    resends=next(attempts),
                )
                code, self._may_need_proxy = str(response.status), False
                if "Warning" in response.headers:
                    self.warnings.log(response.headers.getall("Warning"))
                if response.status < 300:
                    return response
                error = await _read_error(response)
            except ApiError as unsent:
                code = str(unsent.status)
                raise
            except OSError as failure:
                self._cache.recheck_files()
                self._report_ignored_proxy(session)
                raise Unreachable(f"no response from the API server: {error_message(failure)}") from failure
            except asyncio.CancelledError:
                # A firewall that drops packets makes discovery time out before the connection does.
                if self._loop.time() - started >= _HANGING:
                    self._report_ignored_proxy(session)
                raise
            finally:
                self._report_attempt(session, method, target, code, started)
            if error.status != 401:
                raise error
        raise error or ApiError("the API server rejected the credentials", status=401, reason="Unauthorized")

    def _report_ignored_proxy(self, session: Session) -> None:
        """Log at most once that opkit ignores a proxy variable, if the API server has never responded."""
        if self._may_need_proxy and (hint := ignored_proxy_hint(session.info, os.environ)):
            logger.warning("Can't connect to %s directly. %s", session.host, hint)
        self._may_need_proxy = False

    def _report_attempt(self, session: Session, method: str, target: str, code: str, started: float) -> None:
        if self._on_attempt is not None:
            # Watches have no meaningful latency.
            took = None if "watch=" in target else self._loop.time() - started
            self._on_attempt(session.host, method, code, took)

    async def json(self, method: str, path: str, **options: Any) -> Raw:
        """Send a request and return the decoded response. Raises `ApiError`."""
        return await read_json(await self.request(method, path, **options), method, path)


async def read_json(response: Response, method: str, path: str) -> Raw:
    """Read and decode the response to a request. Raises `ApiError`."""
    try:
        found: Raw = decode(await response.read())
    except (OSError, ValueError) as error:
        raise unreadable_response_error(error, f"{method} {path}") from error
    return found


@functools.lru_cache(maxsize=256)
def _encode_query(params: tuple[tuple[str, str], ...]) -> str:
    """Encode a query string. Cached, because most requests use the same few queries."""
    return urllib.parse.urlencode(params)


async def _read_error(response: Response) -> ApiError:
    try:
        body = await response.read()
    except OSError:
        body = b""  # the status code is enough
    if response.status < 400:
        place = without_credentials(response.headers.get("location", "elsewhere"))
        return ApiError(f"the server redirects to {place}: use that address instead", status=response.status)
    return response_error(response.status, response.headers, body)


@functools.lru_cache(maxsize=32)
def _headers(media_type: str | None, accept: str | None, user_agent: str | None) -> Mapping[str, str]:
    headers = {} if media_type is None else {"Content-Type": media_type}
    if accept:
        headers["Accept"] = accept
    if user_agent:
        headers["User-Agent"] = user_agent
    return headers


def _may_retry(error: ApiError, method: str, payload: Any) -> bool:
    """Return whether a failure is temporary, and another attempt can't apply a write twice."""
    is_safe = is_repeatable(method, payload) or not has_unknown_outcome(error)
    return is_transient(error) and is_safe and not is_version_on_create(error)
