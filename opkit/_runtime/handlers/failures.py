"""Describe a handler's exception on one line, without losing the cause of an API error that it holds or quotes."""

import contextlib
import json
import re

from opkit._core.api.body import Raw, metadata
from opkit._core.api.secret_errors import redact_error
from opkit._redaction.text import MORE_LINES, redact, summary_line
from opkit.errors import (
    ApiError,
    Throttled,
    describe,
    describe_for_users,
    describe_group,
    errors_in,
    joined_lines,
    shortened,
)

# A validation error names its kind, and so is known to quote no Secret.
_ABOUT_ANOTHER_KIND = re.compile(r'(?!Secret )[A-Z][\w.-]* "[^"]*" is invalid')


def describe_failure(error: BaseException, handled: Raw | None, mark: str = MORE_LINES) -> str:
    """Return the cause of a failure for the object `handled`, and name an API error's object in another namespace."""
    if isinstance(error, BaseExceptionGroup):
        return describe_group(error, lambda member: describe_failure(member, handled, mark))
    text = _first_line(error, mark)
    if isinstance(error, ApiError) and error._target is not None:
        kind, namespace, name = error._target
        reference = f"{namespace}/{name or ''}"
        if namespace not in (None, metadata(handled or {}).get("namespace")) and reference not in text:
            return f"{text} ({kind} {reference})"
    return text


def describe_failure_for_users(error: BaseException, handled: Raw | None) -> str:
    """Return the cause of a failure as `describe_failure` does, but only the type of an unexpected exception."""
    return describe_for_users(error, lambda member: describe_failure(member, handled, mark=""))


def with_all_lines(why: str, error: BaseException | None) -> str:
    """Return a failure's description for the log, with the lines of its error for which `MORE_LINES` stands."""
    if error is None or MORE_LINES not in why:
        return why
    rest = [line for one in errors_in(error) for line in redact(_text(one), one).strip().splitlines()[1:]]
    return f"{why.replace(MORE_LINES, '')}\n{shortened('\n'.join(rest))}"


def _first_line(error: BaseException, mark: str) -> str:
    """Return an exception's type and first line, with the whole message of any API error in it."""
    line = summary_line(_text(error), error, mark)
    return shortened(f"{type(error).__name__}: {line}") if line else describe(error)


def _text(error: BaseException) -> str:
    """Return an exception's message, with any API error in it on one line."""
    text = ""
    with contextlib.suppress(Exception):  # a user-defined `__str__` may raise, and a response may not be JSON
        text, cause = str(error), error.__cause__ or error.__context__
        if (found := _library_error(error)) is not None:
            text = str(found)
        elif isinstance(cause, ApiError) and cause.message:
            text = text.replace(cause.message, joined_lines(cause.message))
        elif cause is not None and (found := _library_error(cause)) is not None:
            text = text.replace(str(cause).strip(), str(found))
    return text


def split_throttled(error: BaseException) -> tuple[list[Throttled], list[BaseException]]:
    """Return the `Throttled` errors and the other errors in an exception, which may be a nested group."""
    errors = errors_in(error)
    refusals = [member for member in errors if isinstance(member, Throttled)]
    return refusals, [member for member in errors if not isinstance(member, Throttled)]


def _library_error(error: BaseException) -> ApiError | None:
    """Return the response in an exception of a Kubernetes client, whose own text may begin with only a status code."""
    library, fields = type(error).__module__.partition(".")[0], vars(error)
    if library == "pykube" and "code" in fields:
        found = ApiError.of(fields["code"], message=str(error))
    elif library in ("kubernetes", "kubernetes_asyncio") and fields.get("body"):
        found = ApiError.of_body(json.loads(fields["body"]), http_status=fields["status"])
    else:
        return None
    # A client that the handler has made itself redacts nothing, and the request is unknown.
    if not _ABOUT_ANOTHER_KIND.match(found.message):
        redact_error(found, None)
    return found
