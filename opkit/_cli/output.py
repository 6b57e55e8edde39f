"""
Print a command's results, messages and errors.

Text that can come from a cluster has its control characters escaped. An error is one line and an exit status, with a
traceback only under `--debug`.
"""

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator
from typing import TextIO
lazy import dataclasses
lazy import traceback

import click

from opkit._core.safe_text import escape_controls, escape_line
lazy from opkit._redaction.text import redact
lazy from opkit._registry.loader import LoadError
lazy from opkit._registry.plan.printing import short_path
lazy from opkit.errors import OpkitError, Problem, RegistrationError

WHOLE_PROCESS = sentinel("WHOLE_PROCESS")
"""The `obj` of click's context if the process exits with the command, which another program has not just called."""


output_option = click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True, help="The output format."
)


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


class Failure(click.ClickException):
    """Report an error with exit status 1."""


class UsageFailure(Failure):
    """Report a usage error with exit status 2."""

    exit_code = 2


class NotFoundFailure(click.ClickException):
    """Report, with exit status 3, that the requested object or resource was not found."""

    exit_code = 3


@contextlib.contextmanager
def report_errors(*, debug: bool = False) -> Iterator[None]:
    """
    Convert an `OpkitError` raised in the block into a `Failure`. With `debug`, print its traceback first.

    Other exceptions are bugs, and propagate unchanged.
    """
    try:
        yield
    except OpkitError as error:
        if debug:
            echo(redact("".join(traceback.format_exception(error))).rstrip(), err=True)
        failure = UsageFailure if isinstance(error, LoadError) and error.is_usage else Failure
        raise failure(redact(_message(error))) from error


def with_relative_paths(problem: Problem) -> Problem:
    """Return a handler validation problem with its file paths, also those in its message, made relative."""
    here = os.path.join(os.getcwd(), "")
    message = problem.message.replace(f"({here}", "(")
    return dataclasses.replace(problem, file=short_path(problem.file), message=message)


def _message(error: OpkitError) -> str:
    if not isinstance(error, RegistrationError):
        return str(error)
    if len(error.problems) == 1:
        return str(with_relative_paths(error.problems[0]))
    lines = [
        f"{len(error.problems)} problems in the handlers:",
        *(str(with_relative_paths(one)) for one in error.problems),
    ]
    return "\n  ".join(lines)
