"""Define the options of `opkit run` and `opkit queue` for a work queue shared through PostgreSQL or Redis."""

import functools
from collections.abc import Callable
from typing import Any

import click
import msgspec

from opkit._core.config.settings import Role, Settings
from opkit.errors import QueueBackendError
lazy from opkit.shared_queue import QueueBackend, from_url

# A dataclass evaluates its annotations, so an alias keeps this import lazy.
type _QueueBackend = QueueBackend

_ROLES = [role.value for role in Role]


class QueueOptions(msgspec.Struct, frozen=True):
    """Store the command-line options for a work queue that several processes share."""

    backend: _QueueBackend | None
    role: str | None

    def apply(self, settings: Settings) -> None:
        """Copy the `--queue` and `--role` options, if given, into the operator's settings."""
        if self.backend is not None:
            settings.queue.strategy = self.backend
        if self.role is not None:
            settings.queue.role = Role(self.role)


def backend_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--queue` and `--queue-name`. The command receives the shared work queue that they name as `backend`."""

    @click.option(
        "--queue",
        metavar="URL",
        envvar="OPKIT_QUEUE",
        help="The URL of a work queue that several processes share: postgresql://... or redis://...  [env: "
        "OPKIT_QUEUE]",
    )
    @click.option(
        "--queue-name",
        metavar="NAME",
        default="opkit",
        envvar="OPKIT_QUEUE_NAME",
        show_default=True,
        help="The queue's name in PostgreSQL or Redis. Use a different name for each operator and cluster.",
    )
    @functools.wraps(function)
    def wrapper(queue: str | None, queue_name: str, **options: Any) -> Any:
        return function(backend=_from_url(queue, queue_name) if queue else None, **options)

    return wrapper


def _from_url(url: str, name: str) -> QueueBackend:
    try:
        return from_url(url, name=name)
    except QueueBackendError as error:
        raise click.UsageError(f"--queue: {error}") from None


def queue_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--queue`, `--queue-name` and `--role` to `opkit run`, which receives them as `queue`."""

    @click.option(
        "--role",
        type=click.Choice(_ROLES),
        help="With --queue: only watch objects and enqueue reconcile requests (watch), only run handlers "
        "(work), or do both (all).",
    )
    @backend_options
    @functools.wraps(function)
    def wrapper(backend: QueueBackend | None, role: str | None, **options: Any) -> Any:
        if backend is not None and (options.get("until_idle") or options.get("processes") is not None):
            other = "--until-idle" if options.get("until_idle") else "--processes"
            raise click.UsageError(f"--queue cannot be combined with {other}")
        return function(queue=QueueOptions(backend, role), **options)

    return wrapper
