"""Implement `opkit version`."""

import platform

import click

from opkit import _kopf_version as kopf_version
from opkit._version import __version__


@click.command()
def version() -> None:
    """Show the versions of opkit, kopf and Python."""
    ours, kopf = __version__, kopf_version.installed() or "not installed"
    click.echo(f"opkit {ours} (kopf {kopf}, Python {platform.python_version()})")
