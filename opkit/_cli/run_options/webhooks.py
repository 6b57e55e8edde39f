"""Implement the `--webhook` options of `opkit run`. The webhook server is imported only if they are given."""

import contextlib
import functools
import importlib.util
import re
import socket
import ssl
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any

import click
import msgspec

from opkit._cli.output import Failure
from opkit._cli.supervisor.membership import current_worker
from opkit._endpoints.server.address import Address, parse_address
from opkit._logging import get_logger
lazy from opkit._cli.run_options.endpoints import EndpointOptions
lazy from opkit._endpoints.server.listeners import Unavailable, bind, load_certificates
lazy from opkit._endpoints.webhooks.bundles import Service
lazy from opkit._endpoints.webhooks.rotation import managed_certificate
lazy from opkit._endpoints.webhooks.routes import SHUTDOWN_DELAY, Tls, serving
lazy from opkit._registry.plan.plan import Plan
lazy from opkit._runtime.operator import Operator

logger = get_logger("opkit.run")

# The --webhook-certs value that selects generated certificates. Write `./auto` for a directory of that name.
_AUTO = "auto"

_LABEL = r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?"


class WebhookOptions(msgspec.Struct, frozen=True):
    """Store the address of the webhook listener, and the source of its certificate."""

    address: Address
    certificates: Path | tuple[str, str]
    """The directory with the certificate or, for `auto`, the namespace and name of the Service."""

    @contextlib.contextmanager
    def bound(self) -> Iterator[list[socket.socket]]:
        """Yield the listening sockets, which a child process inherits from the supervisor. Raises `Failure`."""
        worker = current_worker()
        try:
            sockets = bind(self.address) if worker is None else [socket.socket(fileno=one) for one in worker.webhook]
        except OSError as error:
            raise Failure(f"cannot serve webhooks at {self.address}: {error.strerror or error}") from error
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(one) for one in sockets]

    @contextlib.asynccontextmanager
    async def serving(self, operator: Operator, *, lingers: bool) -> AsyncIterator[None]:
        """Serve the webhooks of the operator that runs in the block; with `lingers`, also briefly after a signal."""
        tls, delay = self._tls(operator), SHUTDOWN_DELAY if lingers else 0.0
        with self.bound() as sockets:
            async with serving(operator, self.address, sockets, tls, delay):
                yield

    def _tls(self, operator: Operator) -> Tls:
        if not isinstance(self.certificates, Path):
            return functools.partial(managed_certificate, operator, Service(*self.certificates), self.address.host)
        try:
            certificates = load_certificates(self.certificates)
        except Unavailable as error:
            raise Failure(str(error)) from error

        @contextlib.asynccontextmanager
        async def from_files() -> AsyncIterator[ssl.SSLContext]:
            certificates.reload()  # startup handlers may have taken long
            async with certificates.reloading():
                yield certificates.context

        return from_files


def webhook_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the webhook options, which the command receives as `webhook`. Apply it below `endpoint_options`."""

    @click.option(
        "--webhook",
        metavar="ADDRESS",
        help="Serve the admission and conversion webhooks over HTTPS on this address, e.g. *:9443.",
    )
    @click.option(
        "--webhook-certs",
        metavar="DIR|auto",
        help="A directory with tls.crt and tls.key for --webhook, or `auto` to generate and renew them in a Secret.",
    )
    @click.option(
        "--webhook-service",
        metavar="NAMESPACE/NAME",
        help="The webhooks' Service, for --webhook-certs auto. It also names the Secret and the configurations.",
    )
    @functools.wraps(function)
    def wrapper(webhook: str | None, webhook_certs: str | None, webhook_service: str | None, **options: Any) -> Any:
        try:
            parsed = _parse(webhook, webhook_certs, webhook_service, options["endpoints"])
        except ValueError as error:
            raise click.UsageError(str(error)) from error
        return function(webhook=parsed, **options)

    return wrapper


def _parse(
    text: str | None, certificates: str | None, service: str | None, others: EndpointOptions
) -> WebhookOptions | None:
    if text is None:
        if certificates is not None or service is not None:
            raise ValueError("--webhook-certs and --webhook-service only work with --webhook ADDRESS")
        return None
    address = parse_address(text, "--webhook")
    for other in others.requested:
        if address.port and other.address.port == address.port:
            raise ValueError(f"--webhook and {other.option} both use port {address.port}; give --webhook its own port")
    if not certificates:
        raise ValueError("--webhook needs --webhook-certs: a directory with tls.crt and tls.key, or `auto`")
    if certificates != _AUTO:
        if service is not None:
            raise ValueError("--webhook-service only works with --webhook-certs auto")
        return WebhookOptions(address, Path(certificates).absolute())  # handlers may change the directory
    if service is None:
        raise ValueError("--webhook-certs auto needs --webhook-service NAMESPACE/NAME, to name the certificate")
    if (found := re.fullmatch(f"({_LABEL})/({_LABEL})", service)) is None:
        raise ValueError(f"--webhook-service needs a namespace and a name like shop/shop-webhook, not {service!r}")
    if importlib.util.find_spec("cryptography") is None:
        raise ValueError(
            "--webhook-certs auto needs cryptography: run `pip install cryptography`, "
            "or install opkit with the extra `webhooks`"
        )
    return WebhookOptions(address, (found[1], found[2]))


def check_webhooks(plan: Plan, options: WebhookOptions | None, *, is_embedded: bool) -> None:
    """Report webhooks that nothing would call, and a listener without webhooks. Raises `UsageError`."""
    if options is not None and not plan.has_webhooks:
        raise click.UsageError("--webhook needs a handler with @opkit.validate, @opkit.mutate or @opkit.convert")
    if options is not None or not plan.has_webhooks or is_embedded:
        return
    fix = "add --webhook ADDRESS and --webhook-certs DIR|auto"
    if plan.has_only_webhooks:
        raise click.UsageError(f"the operator has only webhooks, and no address to serve them at: {fix}, or --embedded")
    if (worker := current_worker()) is None or worker.number == 1:
        logger.warning("This process does not serve the operator's webhooks; to serve them, %s.", fix)
