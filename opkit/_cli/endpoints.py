"""
The doors of `opkit run`: what is served to the outside, and where.

Takes the options; gives the listeners for an operator, or for several processes as one. Mistakes in the options are
usage errors, a port that is taken is a failure. Nothing is loaded for a door that is not asked for.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import importlib.util
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

import click

from opkit._cli.failure import Failure
from opkit._cli.supervisor.membership import this_one
from opkit._core.files import reader
from opkit._endpoints.server.address import Address, is_loopback, parse_address, parse_url

if TYPE_CHECKING:
    from opkit._endpoints.server.listeners import Listener
    from opkit._endpoints.server.routes import RouteGroup
    from opkit._endpoints.status.authentication import Authenticator, Judge
    from opkit._runtime.operator import Operator

# What stands for a token file if the API server judges tokens. A file of this name is `./kubernetes`.
_REVIEWED = "kubernetes"


class Shown(Protocol):
    """What can be shown at doors."""

    def health(self, path: str) -> RouteGroup:
        """The health at this path."""

    def metrics(self) -> RouteGroup:
        """The metrics. Raises `ValueError` if the library for them is missing."""

    def triggers(self, token: str) -> RouteGroup:
        """Triggers for those who send this token."""

    def reviews(self) -> Judge:
        """The API server as the judge of tokens."""

    def state(self, guard: Authenticator) -> RouteGroup:
        """The state, for those whom the guard lets pass."""


class One:
    """The faces of one operator in this process."""

    def __init__(self, operator: Operator) -> None:
        self._operator = operator

    def health(self, path: str) -> RouteGroup:
        from opkit._endpoints import health

        return health.face(self._operator, path)

    def metrics(self) -> RouteGroup:
        from opkit._endpoints.metrics import routes as page

        return page.face(self._operator)

    def triggers(self, token: str) -> RouteGroup:
        from opkit._endpoints import trigger_server

        return trigger_server.face(self._operator, token)

    def reviews(self) -> Judge:
        from opkit._endpoints.status.token_review import Reviewer, Reviews

        return Reviews(Reviewer(self._operator))

    def state(self, guard: Authenticator) -> RouteGroup:
        from opkit._endpoints.dashboard import routes as face
        from opkit._endpoints.status.state import State

        return face.face(State(self._operator), guard)


@dataclasses.dataclass(frozen=True, slots=True)
class _Asked:
    """A door that was asked for, before there is an operator."""

    option: str
    address: Address
    face: Callable[[Shown], RouteGroup]
    certificates: Path | None = None


@dataclasses.dataclass(frozen=True, slots=True)
class Doors:
    """All doors that were asked for."""

    asked: tuple[_Asked, ...]

    def port(self, option: str) -> int | None:
        """The port that was asked for with this option."""
        return next((one.address.port for one in self.asked if one.option == option), None)

    def listeners(self, shown: Shown) -> list[Listener]:
        """The listeners that show this. Raises `UsageError` for doors that can't be beside each other."""
        if not self.asked:
            return []
        from opkit._endpoints.server.listeners import arrange
        from opkit._endpoints.server.routes import Door

        with _as_usage_error():
            return arrange(Door(one.option, one.address, one.face(shown), one.certificates) for one in self.asked)


def door_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options of all doors, given to the command as `doors`."""

    @click.option("-L", "--liveness", metavar="URL", help="Serve health at http://HOST:PORT/PATH, and /readyz.")
    @click.option("--metrics", metavar="ADDRESS", help="Serve metrics for Prometheus at /metrics, as on :8080.")
    @click.option("--metrics-tls", metavar="DIR", help="A folder with tls.crt and tls.key for --metrics.")
    @click.option("--trigger", metavar="ADDRESS", help="Accept triggers over HTTP, as on 127.0.0.1:8090.")
    @click.option("--trigger-token", metavar="FILE", help="A file with the bearer token for --trigger.")
    @click.option("--page", metavar="ADDRESS", help="Show the operator as a page for browsers, as on :8091.")
    @click.option("--page-tls", metavar="DIR", help="A folder with tls.crt and tls.key for --page.")
    @click.option(
        "--page-token",
        metavar="FILE",
        help="A file with the bearer token for --page, or `kubernetes`: the API server judges tokens.",
    )
    @click.option("--page-name", "page_names", metavar="HOST", multiple=True, help="A name under which --page is used.")
    @functools.wraps(function)
    def wrapper(
        liveness: str | None,
        metrics: str | None,
        metrics_tls: str | None,
        trigger: str | None,
        trigger_token: str | None,
        page: str | None,
        page_tls: str | None,
        page_token: str | None,
        page_names: tuple[str, ...],
        **options: Any,
    ) -> Any:
        if this_one() is not None:  # its parent has them, and has read the files that they need
            return function(doors=Doors(()), **options)
        with _as_usage_error():
            asked = (
                *_health(liveness),
                *_metrics(metrics, metrics_tls),
                *_triggers(trigger, trigger_token),
                *_state(page, page_tls, page_token, page_names),
            )
        return function(doors=Doors(asked), **options)

    return wrapper


@contextlib.contextmanager
def _as_usage_error() -> Iterator[None]:
    """What is wrong with an address is the user's to know."""
    try:
        yield
    except ValueError as error:
        raise click.UsageError(str(error)) from error


def _health(url: str | None) -> Iterator[_Asked]:
    if url is not None:
        address, path = parse_url(url, "--liveness", "/healthz")
        yield _Asked("--liveness", address, lambda shown: shown.health(path))


def _metrics(address: str | None, certificates: str | None) -> Iterator[_Asked]:
    if certificates is not None and address is None:
        raise ValueError("--metrics-tls only works with --metrics ADDRESS")
    if address is not None:
        if importlib.util.find_spec("prometheus_client") is None:
            raise ValueError("--metrics needs prometheus-client: pip install prometheus-client")
        folder = Path(certificates) if certificates is not None else None
        yield _Asked("--metrics", parse_address(address, "--metrics"), lambda shown: shown.metrics(), folder)


def _triggers(address: str | None, token_file: str | None) -> Iterator[_Asked]:
    if address is not None:
        if token_file is None:
            raise ValueError("--trigger needs --trigger-token FILE: a file with the token that callers have to send")
        token = _read_token(token_file)
        yield _Asked("--trigger", parse_address(address, "--trigger"), lambda shown: shown.triggers(token))


def _state(
    address: str | None, certificates: str | None, token_from: str | None, names: tuple[str, ...]
) -> Iterator[_Asked]:
    if address is None:
        if token_from is not None or certificates is not None or names:
            raise ValueError("--page-token, --page-tls and --page-name only work with --page ADDRESS")
        return
    place = parse_address(address, "--page")
    if token_from is None and not is_loopback(place.host):
        raise ValueError(
            f"--page {address} can be reached from outside: it needs --page-token FILE, a file with the token that "
            "callers have to send, or --page-token kubernetes"
        )
    is_reviewed = token_from == _REVIEWED
    token = _read_token(token_from) if token_from is not None and not is_reviewed else None
    folder = Path(certificates) if certificates is not None else None

    def face(shown: Shown) -> RouteGroup:
        from opkit._endpoints.status.authentication import Authenticator

        judge = shown.reviews() if is_reviewed else None
        return shown.state(Authenticator(names, token, judge=judge, has_tls=folder is not None))

    yield _Asked("--page", place, face, folder)


def _read_token(file: str) -> str:
    try:
        token = reader.read_token(file)
    except OSError as error:
        raise ValueError(f"the token can't be read from {file}: {error.strerror}") from error
    if not token:
        raise ValueError(f"the file {file} contains no token")
    return token


@contextlib.asynccontextmanager
async def opened(listeners: list[Listener]) -> AsyncIterator[None]:
    """Keep the listeners open until the block ends. Raises `Failure` and `UsageError`."""
    async with contextlib.AsyncExitStack() as stack:
        if listeners:
            from opkit._endpoints.server import listeners as doors

            with _as_usage_error():
                try:
                    await stack.enter_async_context(doors.opened(listeners))
                except doors.Unavailable as error:
                    raise Failure(str(error)) from error
        yield
