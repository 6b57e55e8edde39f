"""Print text with control characters escaped, because it can contain untrusted data from a cluster."""

from __future__ import annotations

from collections.abc import Iterable

import click

from opkit._core.safe_text import escape_controls, escape_line


def echo(text: str, *, err: bool = False) -> None:
    """Print text with its control characters escaped."""
    click.echo(escape_controls(text), err=err)


def echo_lines(lines: Iterable[str], *, err: bool = False) -> None:
    """Print each string on one line, escaping line feeds, which names of some kinds (ClusterRoles) can contain."""
    click.echo("\n".join(map(escape_line, lines)), err=err)
