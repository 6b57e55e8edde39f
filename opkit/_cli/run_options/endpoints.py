"""
Create the HTTP listeners that `opkit run` options request: probes, metrics, reconcile triggers and the web UI.

An invalid option exits with status 2, and a port in use with status 1. An endpoint's code is imported only if it is
enabled.
"""

import contextlib
import dataclasses
import functools
import importlib.util
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from ssl import SSLContext
from typing import Any, Protocol

import click
import msgspec
lazy import cryptography

from opkit._cli.output import Failure
from opkit._cli.reload.worker import current_dev_child
from opkit._cli.supervisor.membership import current_worker
from opkit._endpoints.server.address import Address, is_loopback, parse_address, parse_url
from opkit._endpoints.server.routes import HttpEndpoint, RouteGroup
from opkit._generate.deployment_options.table import REVIEWED, SELF_SIGNED
from opkit._logging import get_logger
lazy from opkit._core.timing.clock import time_of_day
lazy from opkit._endpoints import health, trigger_server
lazy from opkit._endpoints.dashboard import routes as dashboard_routes
lazy from opkit._endpoints.metrics import routes as metrics_routes
lazy from opkit._endpoints.metrics.routes import with_authentication
lazy from opkit._endpoints.server import listeners as server
lazy from opkit._endpoints.server.listeners import Listener, group_by_address
lazy from opkit._endpoints.status.authentication import Authenticator, TokenCheck, TokenFile
lazy from opkit._endpoints.status.state import OperatorStatus
lazy from opkit._endpoints.status.token_review import METRICS_URL, STATUS_URL, ReviewCache, Reviewer
lazy from opkit._endpoints.webhooks import pki
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.metrics")


class RouteProvider(Protocol):
    """Provide the HTTP routes of an operator, which runs either in this process or in several child processes."""

    def health(self, path: str) -> RouteGroup:
        """Return the HTTP routes of the liveness probe (at `path`) and the readiness probe."""

    def metrics(self) -> RouteGroup:
        """Return the metrics route. Raises `ValueError` if prometheus-client is not installed."""

    def triggers(self, check_token: TokenCheck) -> RouteGroup:
        """Return the HTTP routes that trigger a reconcile, protected by a bearer token."""

    def token_reviewer(self, url: str) -> TokenCheck:
        """Return a function that asks the API server whether a bearer token's user may get a non-resource URL."""

    def state(self, authenticator: Authenticator) -> RouteGroup:
        """Return the routes of the status API and the web UI."""


class OperatorRoutes:
    def __init__(self, operator: Operator) -> None:
        self._operator = operator

    def health(self, path: str) -> RouteGroup:
        return health.route_group(self._operator, path)

    def metrics(self) -> RouteGroup:
        return metrics_routes.route_group(self._operator)

    def triggers(self, check_token: TokenCheck) -> RouteGroup:
        return trigger_server.route_group(self._operator, check_token)

    def token_reviewer(self, url: str) -> TokenCheck:
        return ReviewCache(Reviewer(self._operator, url))

    def state(self, authenticator: Authenticator) -> RouteGroup:
        return dashboard_routes.route_group(OperatorStatus(self._operator), authenticator)


class _EnabledEndpoint(msgspec.Struct, frozen=True):
    """Describe an HTTP endpoint that a command-line option enables, before the operator exists."""

    option: str
    address: Address
    group: Callable[[RouteProvider], RouteGroup]
    certificates: Path | SSLContext | None = None


class EndpointOptions(msgspec.Struct, frozen=True):
    """Store all HTTP endpoints that the command line enables."""

    requested: tuple[_EnabledEndpoint, ...]

    def port(self, option: str) -> int | None:
        """Return the port given with a command-line option such as `--trigger`, or `None` if it was not used."""
        return next((one.address.port for one in self.requested if one.option == option), None)

    def listeners(self, provider: RouteProvider) -> list[Listener]:
        """Return the listeners of the enabled endpoints. Raises `UsageError` if their addresses conflict."""
        if not self.requested:
            return []
        with _as_usage_error():
            listeners = group_by_address(
                HttpEndpoint(one.option, one.address, one.group(provider), one.certificates) for one in self.requested
            )
        return [_with_inherited_sockets(listener) for listener in listeners]


def _with_inherited_sockets(listener: Listener) -> Listener:
    """Give the web UI's listener the sockets that `opkit dev` has bound for it."""
    dev_child = current_dev_child()
    if dev_child is None or all(endpoint.option != "--ui" for endpoint in listener.endpoints):
        return listener
    return dataclasses.replace(listener, sockets=dev_child.ui_sockets)


def endpoint_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options for the probe, metrics and web UI listeners, which the command receives as `endpoints`."""

    @click.option(
        "-L",
        "--liveness",
        metavar="URL",
        help="Serve the liveness probe at http://HOST:PORT/PATH, and the readiness probe at /readyz.",
    )
    @click.option(
        "--metrics", metavar="ADDRESS", help="Serve Prometheus metrics at /metrics on this address, e.g. :8080."
    )
    @click.option(
        "--metrics-tls",
        metavar="DIR",
        help="A directory with tls.crt and tls.key, or `auto` for a self-signed certificate, to serve --metrics over "
        "HTTPS.",
    )
    @click.option(
        "--metrics-token",
        metavar="FILE",
        help="A file with the bearer token for --metrics, or `kubernetes` to accept the cluster tokens of users who "
        "may get /metrics.",
    )
    @click.option(
        "--trigger",
        metavar="ADDRESS",
        help="Serve an HTTP endpoint that triggers reconciles on this address, e.g. 127.0.0.1:8090.",
    )
    @click.option("--trigger-token", metavar="FILE", help="A file with the bearer token for --trigger.")
    @click.option("--ui", metavar="ADDRESS", help="Serve the web UI and the status API on this address, e.g. :8091.")
    @click.option(
        "--ui-tls",
        metavar="DIR",
        help="A directory with tls.crt and tls.key, to serve the web UI (--ui) over HTTPS.",
    )
    @click.option(
        "--ui-token",
        metavar="FILE",
        help="A file with the bearer token for --ui, or `kubernetes` to authenticate with TokenReview.",
    )
    @click.option(
        "--ui-name",
        metavar="HOST",
        multiple=True,
        help="A host name that the web UI (--ui) accepts in the Host header. May be repeated.",
    )
    @functools.wraps(function)
    def wrapper(
        liveness: str | None,
        metrics: str | None,
        metrics_tls: str | None,
        metrics_token: str | None,
        trigger: str | None,
        trigger_token: str | None,
        ui: str | None,
        ui_tls: str | None,
        ui_token: str | None,
        ui_name: tuple[str, ...],
        **options: Any,
    ) -> Any:
        if current_worker() is not None:  # the parent process serves the endpoints and reads their files
            return function(endpoints=EndpointOptions(()), **options)
        with _as_usage_error():
            requested = (
                *_health(liveness),
                *_metrics(metrics, metrics_tls, metrics_token),
                *_triggers(trigger, trigger_token),
                *_web_ui(ui, ui_tls, ui_token, ui_name),
            )
        return function(endpoints=EndpointOptions(requested), **options)

    return wrapper


@contextlib.contextmanager
def _as_usage_error() -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise click.UsageError(str(error)) from error


def _health(url: str | None) -> Iterator[_EnabledEndpoint]:
    if url is not None:
        address, path = parse_url(url, "--liveness", "/healthz")
        yield _EnabledEndpoint("--liveness", address, lambda provider: provider.health(path))


def _metrics(address: str | None, certificates: str | None, token_from: str | None) -> Iterator[_EnabledEndpoint]:
    if address is None:
        for option, value in (("--metrics-tls", certificates), ("--metrics-token", token_from)):
            if value is not None:
                raise ValueError(f"{option} only works with --metrics ADDRESS")
        return
    if importlib.util.find_spec("prometheus_client") is None:
        raise ValueError("--metrics needs prometheus-client: pip install prometheus-client")
    place = parse_address(address, "--metrics")
    tls = _metrics_certificates(certificates) if certificates is not None else None
    if token_from is None:
        yield _EnabledEndpoint("--metrics", place, lambda provider: provider.metrics(), tls)
        return
    token_file = TokenFile(token_from) if token_from != REVIEWED else None

    def group(provider: RouteProvider) -> RouteGroup:
        if token_from == REVIEWED and tls is None and not is_loopback(place.host):
            logger.warning(
                "Cluster tokens for the metrics at %s cross the network unencrypted; add --metrics-tls.", place
            )
        check_token = token_file or provider.token_reviewer(METRICS_URL)
        return with_authentication(provider.metrics(), Authenticator(check_token=check_token))

    yield _EnabledEndpoint("--metrics", place, group, tls)


def _metrics_certificates(source: str) -> Path | SSLContext:
    """Return the directory that `--metrics-tls` names, or a TLS context with a new certificate."""
    if source != SELF_SIGNED:
        return Path(source)
    if importlib.util.find_spec("cryptography") is None:
        raise ValueError("--metrics-tls auto needs cryptography: run `pip install cryptography`, or name a directory")
    if int(cryptography.__version__.partition(".")[0]) < 42:
        raise ValueError("--metrics-tls auto needs cryptography 42 or newer: upgrade it, or name a directory")
    now = time_of_day()
    return pki.tls_context(pki.new_leaf(pki.new_ca(now), ["localhost"], now))


def _triggers(address: str | None, token_file: str | None) -> Iterator[_EnabledEndpoint]:
    if address is not None:
        if token_file is None:
            raise ValueError("--trigger needs --trigger-token FILE: a file with the token that callers have to send")
        check_token = TokenFile(token_file)
        yield _EnabledEndpoint(
            "--trigger", parse_address(address, "--trigger"), lambda provider: provider.triggers(check_token)
        )


def _web_ui(
    address: str | None, certificates: str | None, token_from: str | None, names: tuple[str, ...]
) -> Iterator[_EnabledEndpoint]:
    if address is None:
        if token_from is not None or certificates is not None or names:
            raise ValueError("--ui-token, --ui-tls and --ui-name only work with --ui ADDRESS")
        return
    place = parse_address(address, "--ui")
    if token_from is None and not is_loopback(place.host):
        raise ValueError(
            f"--ui {address} is not a loopback address, so it needs authentication: add --ui-token "
            "FILE or --ui-token kubernetes"
        )
    is_reviewed = token_from == REVIEWED
    token_file = TokenFile(token_from) if token_from is not None and not is_reviewed else None
    folder = Path(certificates) if certificates is not None else None

    def group(provider: RouteProvider) -> RouteGroup:
        check_token = provider.token_reviewer(STATUS_URL) if is_reviewed else token_file
        return provider.state(Authenticator(names, check_token=check_token, has_tls=folder is not None))

    yield _EnabledEndpoint("--ui", place, group, folder)


@contextlib.asynccontextmanager
async def open_listeners(listeners: list[Listener]) -> AsyncIterator[None]:
    """Keep the HTTP listeners open until the block ends. Raises `Failure` and `UsageError`."""
    async with contextlib.AsyncExitStack() as stack:
        if listeners:
            with _as_usage_error():
                try:
                    await stack.enter_async_context(server.opened(listeners))
                except server.Unavailable as error:
                    raise Failure(str(error)) from error
        yield
