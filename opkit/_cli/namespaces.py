"""Parse the values of the namespace options, as click callbacks."""

import click

from opkit._core.api import namespace_patterns
from opkit._generate.deployment_options.table import namespace_list


def namespace_names(context: click.Context, option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the namespace names of a repeatable, comma-separated option, and reject patterns such as `team-*`."""
    names = namespace_list(context, option, values)
    if patterns := set(names) - namespace_patterns.exact(names):
        raise click.BadParameter(
            f"{min(patterns)!r} is a pattern; this command needs namespace names, such as 'shop,blog'"
        )
    return names


def one_namespace(_context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    """Reject a comma-separated list of namespaces in a command that looks up a single object."""
    if value is not None and "," in value:
        raise click.BadParameter(f"{value!r} is a list; specify only the namespace of the object")
    return value
