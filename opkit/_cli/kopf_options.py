"""Kopf's options: those of `kopf run` that `opkit run` has no use for, with what to use instead."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click


def kopf_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Refuse them with a hint. None is in the help."""
    options = (
        click.option("--dev", is_flag=True, hidden=True, expose_value=False, callback=_refusing("use `opkit dev`")),
        click.option("-P", "--peering", hidden=True, expose_value=False, callback=_refusing(_ELECTION)),
        click.option("-p", "--priority", hidden=True, expose_value=False, callback=_refusing(_ELECTION)),
    )
    for option in options:
        function = option(function)
    return function


_ELECTION = "for several replicas, use --leader-election single --lease NAME"


def _refusing(instead: str) -> Callable[[click.Context, click.Parameter, Any], None]:
    def refuse(context: click.Context, parameter: click.Parameter, value: Any) -> None:
        if value and not context.resilient_parsing:
            raise click.UsageError(f"{parameter.opts[-1]} is an option of kopf: {instead}")

    return refuse
