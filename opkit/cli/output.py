"""Print text that can contain data from a cluster."""

from __future__ import annotations

import click

from opkit.safe_text import escape_controls


def echo(text: str, *, err: bool = False) -> None:
    """Print text with its control characters escaped."""
    click.echo(escape_controls(text), err=err)
