"""Define the shared queue options of `opkit run` and `opkit backlog`."""

from __future__ import annotations

import dataclasses
import functools
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from opkit._core.config.settings import Role, Settings
from opkit.errors import BacklogError

if TYPE_CHECKING:
    from opkit.backlog import Backlog

_ROLES = [role.value for role in Role]


@dataclasses.dataclass(frozen=True, slots=True)
class QueueOptions:
    """Store the shared queue options given on the command line."""

    backlog: Backlog | None
    role: str | None

    def apply(self, settings: Settings) -> None:
        """Copy the options that were given into the settings."""
        if self.backlog is not None:
            settings.queue.strategy = self.backlog
        if self.role is not None:
            settings.queue.role = Role(self.role)


def backlog_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that select a shared queue, which the command receives as `backlog`."""

    @click.option(
        "--queue",
        metavar="URL",
        envvar="OPKIT_QUEUE",
        help="The URL of a shared queue: postgresql://... or redis://...  [env: OPKIT_QUEUE]",
    )
    @click.option(
        "--queue-name",
        metavar="NAME",
        default="opkit",
        envvar="OPKIT_QUEUE_NAME",
        show_default=True,
        help="The queue's name in the backend. Use one per operator and cluster.",
    )
    @functools.wraps(function)
    def wrapper(queue: str | None, queue_name: str, **options: Any) -> Any:
        return function(backlog=_from_url(queue, queue_name) if queue else None, **options)

    return wrapper


def _from_url(url: str, name: str) -> Backlog:
    from opkit.backlog import from_url

    try:
        return from_url(url, name=name)
    except BacklogError as error:
        raise click.UsageError(f"--queue: {error}") from None


def queue_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the shared queue options of `opkit run`, which the command receives as `queue`."""

    @click.option(
        "--role",
        type=click.Choice(_ROLES),
        help="Whether this process fills the shared queue, runs its requests, or both.",
    )
    @backlog_options
    @functools.wraps(function)
    def wrapper(backlog: Backlog | None, role: str | None, **options: Any) -> Any:
        if backlog is not None and (options.get("until_idle") or options.get("processes") is not None):
            other = "--until-idle" if options.get("until_idle") else "--processes"
            raise click.UsageError(f"--queue cannot be combined with {other}")
        return function(queue=QueueOptions(backlog, role), **options)

    return wrapper
