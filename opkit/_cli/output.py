"""Print a command's results and messages. Text that can come from a cluster has its control characters escaped."""

import contextlib
import os
import sys
from collections.abc import Iterable
from typing import TextIO

import click

from opkit._core.safe_text import escape_controls, escape_line

WHOLE_PROCESS = sentinel("WHOLE_PROCESS")
"""The `obj` of click's context if the process exits with the command, which another program has not just called."""


def owns_process() -> bool:
    """Return whether the process exits when the current command ends."""
    return click.get_current_context().obj is WHOLE_PROCESS


def reserve_stdout() -> None:
    """Keep standard output for this module's functions, and send what other code writes there to standard error."""
    context = click.get_current_context()
    result: TextIO = sys.stdout
    if owns_process() and sys.stdout is sys.__stdout__ and sys.stdout and sys.stderr:
        # The descriptor is not restored, because threads and exit functions can still print.
        sys.stdout.flush()
        result = open(os.dup(1), "w", encoding=sys.stdout.encoding, errors=sys.stdout.errors, closefd=False)  # noqa: SIM115
        os.dup2(2, 1)
    else:
        context.with_resource(contextlib.redirect_stdout(sys.stderr))
    context.meta[__name__] = result


def write(text: str, *, err: bool = False, nl: bool = True) -> None:
    """Print text unchanged."""
    context = click.get_current_context(silent=True)
    click.echo(text, None if err or context is None else context.meta.get(__name__), nl=nl, err=err)


def echo(text: str, *, err: bool = False) -> None:
    """Print text with its control characters escaped."""
    write(escape_controls(text), err=err)


def echo_lines(lines: Iterable[str], *, err: bool = False) -> None:
    """Print each string on one line, escaping line feeds, which names of some kinds (ClusterRoles) can contain."""
    write("\n".join(map(escape_line, lines)), err=err)


def write_lines(lines: Iterable[str], *, err: bool = True) -> bool:
    """Print the lines, and return whether there were any."""
    found = False
    for line in lines:
        write(line, err=err)
        found = True
    return found
