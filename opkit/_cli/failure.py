"""Report command errors as one line and an exit status, with a traceback only under `--debug`."""

import contextlib
import dataclasses
import os
import traceback
from collections.abc import Iterator

import click

from opkit._cli.output import echo
from opkit._redaction.text import redact
from opkit._registry.loader import LoadError
from opkit._registry.plan.printing import short_path
from opkit.errors import OpkitError, Problem, RegistrationError


class Failure(click.ClickException):
    """Report an error with exit status 1."""


class UsageFailure(Failure):
    """Report a usage error with exit status 2."""

    exit_code = 2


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
