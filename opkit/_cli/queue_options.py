"""
The options of `opkit run` for a queue that several processes share, and of the commands that look into it.

Takes them over the settings in a file of handlers; what is not given here stays as it is there.
"""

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
    """What was asked for."""

    backlog: Backlog | None
    role: str | None

    def apply(self, settings: Settings) -> None:
        """Put it into the settings."""
        if self.backlog is not None:
            settings.queue.strategy = self.backlog
        if self.role is not None:
            settings.queue.role = Role(self.role)


def backlog_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """The options that choose a shared queue, which is given to the command as `backlog`."""

    @click.option(
        "--queue",
        metavar="URL",
        envvar="OPKIT_QUEUE",
        help="Share a work queue in PostgreSQL or Redis: postgresql://... or redis://...  [env: OPKIT_QUEUE]",
    )
    @click.option(
        "--queue-name",
        metavar="NAME",
        default="opkit",
        envvar="OPKIT_QUEUE_NAME",
        show_default=True,
        help="Its name there: one for each operator and cluster.",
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
    """The options of an operator, given to the command as `queue`."""

    @click.option("--role", type=click.Choice(_ROLES), help="What this process does for the shared queue.")
    @backlog_options
    @functools.wraps(function)
    def wrapper(backlog: Backlog | None, role: str | None, **options: Any) -> Any:
        if backlog is not None and (options.get("until_idle") or options.get("processes") is not None):
            other = "--until-idle" if options.get("until_idle") else "--processes"
            raise click.UsageError(f"--queue shares the work with others: it can't be combined with {other}")
        return function(queue=QueueOptions(backlog, role), **options)

    return wrapper
