"""
Reject the `OPKIT_RUN_*` environment variables that match no option of `opkit run` or `opkit dev`.

click ignores them, so a misspelled name could leave an operator in all namespaces, or without leader election.
"""

import os
import re
from collections.abc import Sequence
lazy import difflib

import click

from opkit._core.safe_text import escape_line

_PREFIX = "OPKIT_RUN_"

# Kubernetes gives a Pod variables for each Service in its namespace, and a Service may be called opkit-run-metrics.
_SERVICE_VARIABLE = re.compile(r"\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP|SCTP)(_ADDR|_PORT|_PROTO)?)")
_SERVICE_URL = re.compile(r"(tcp|udp|sctp)://")


DEV_OPTIONS = (
    click.Option(
        ["--cluster"], is_flag=True, help="Connect to the cluster in the kubeconfig, not to an embedded server."
    ),
    click.Option(["--browser/--no-browser"], default=True, help="Open the web UI in a browser (desktop only)."),
)
"""The options that `opkit dev` has in addition to those of `opkit run`."""


def reject_unknown_variables(context: click.Context) -> None:
    """Raise `UsageError` if a variable matches no option. Its value may be a secret, so the error omits it."""
    # Both commands accept the same variables, because `opkit dev` starts `opkit run` with its own environment.
    parameters = (*context.command.get_params(context), *DEV_OPTIONS)
    options = {str(one.name).upper(): one for one in parameters if isinstance(one, click.Option)}
    documented = [name for name, option in options.items() if not option.hidden]
    problems = [
        _problem(name, documented, str(context.command.name))
        for name, value in sorted(os.environ.items())
        # For click, an empty variable is unset.
        if value and name.startswith(_PREFIX)
        if name.removeprefix(_PREFIX) not in options and not _is_from_service(name, value)
    ]
    if problems:
        raise click.UsageError("\n".join(problems))


def _is_from_service(name: str, value: str) -> bool:
    # Only the value tells a Service's OPKIT_RUN_METRICS_PORT from a mistake for OPKIT_RUN_METRICS.
    return bool(_SERVICE_VARIABLE.fullmatch(name) or (name.endswith("_PORT") and _SERVICE_URL.match(value)))


def _problem(name: str, options: Sequence[str], command: str) -> str:
    # Without the prefix, which would make all names similar.
    similar = difflib.get_close_matches(name.removeprefix(_PREFIX).upper(), options)
    hint = f" (similar: {', '.join(_PREFIX + one for one in similar)})" if similar else ""
    return (
        f"the environment variable {escape_line(name)} matches no option; unset it, or name it after an option in "
        f"`opkit {command} --help`{hint}"
    )
