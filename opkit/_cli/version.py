"""Implement `opkit version`."""

from __future__ import annotations

import importlib.metadata
import platform

import click

from opkit import _kopf_version as kopf_version


@click.command()
def version() -> None:
    """Show the versions of opkit, kopf and Python."""
    ours, kopf = importlib.metadata.version("opkit-k8s"), kopf_version.installed() or "not installed"
    click.echo(f"opkit {ours} (kopf {kopf}, Python {platform.python_version()})")
