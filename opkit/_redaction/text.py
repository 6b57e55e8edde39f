"""Remove the input values of validation errors from text that is about to be printed or stored."""

import contextlib
import contextvars
import re
import sys
from collections.abc import Iterator

from opkit._redaction.inputs import repeated_inputs
from opkit._redaction.values import REDACTED, without_values

MORE_LINES = " … (more lines in the log)"
"""The end of a description that has only the first of an error's lines. The log must have the others."""

# pydantic shortens the value, but it can span lines. A truncated message has no `input_type`.
_INPUT_VALUE = re.compile(r"(\[type=[^\n,]{1,100}, input_value=)(?:(?s:.{0,400}?)(?=, input_type=[\w.]+\])|.*)")
# The models of older Kubernetes clients.
_INVALID_CHOICE = re.compile(r"(Invalid value for `\w+` \()(?:.*?(?=\), must be )|.*)")
# An item of `error.errors()` or `error.json()`. Its quotes are escaped if it is within another string.
_LOCATION_KEY = re.compile(r"""['"]loc\\*['"]: ?[(\[]""")
_INPUT_KEY = re.compile(r"""(['"])input(\\*)\1: ?""")
_TOKEN = re.compile(r"""'(?:[^'\\]|\\.)*+'?|"(?:[^"\\]|\\.)*+"?|[][(){},]""", re.DOTALL)
_FREE_MESSAGE = re.compile(r"(Value error, |Assertion failed, |Input tag ).*?(?= \[type=|$)", re.DOTALL)

_handled: contextvars.ContextVar[BaseException | None] = contextvars.ContextVar("handled error", default=None)


@contextlib.contextmanager
def handling(error: BaseException) -> Iterator[None]:
    """Redact an error's inputs also in the threads and tasks of a block, which don't see its `except` clause."""
    token = _handled.set(error)
    try:
        yield
    finally:
        _handled.reset(token)


def redact(text: str, *errors: BaseException | None) -> str:
    """
    Return a text without the input values of the validation errors that it quotes.

    The values that validators repeat in their messages come from `errors` and the exception that is being handled.
    """
    redacted = text
    if "input_value=" in text:
        redacted = _INPUT_VALUE.sub(rf"\1{REDACTED}", redacted)
    if "Invalid value for " in text:
        redacted = _INVALID_CHOICE.sub(rf"\1{REDACTED}", redacted)
    if "input" in text and _LOCATION_KEY.search(text):
        redacted = _without_input_items(redacted)
    known = [error for error in (*errors, sys.exception(), _handled.get()) if error is not None]
    if known and (values := repeated_inputs(*known)) is not None:
        return without_values(redacted, values)
    # Without the error, any part of a validator's message may be the input.
    return text if redacted == text else _FREE_MESSAGE.sub(rf"\1{REDACTED}", redacted)


def summary_line(text: str, error: BaseException, mark: str = "") -> str:
    """Return the first line of an error's text, redacted. If there are more lines, it ends with `mark`."""
    first, *rest = redact(text, error).strip().splitlines() or [""]
    return first + mark if rest else first


def _without_input_items(text: str) -> str:
    parts: list[str] = []
    position = 0
    while key := _INPUT_KEY.search(text, position):
        quote, escapes = key.groups()
        parts += (text[position : key.end()], f"{quote}{REDACTED}{quote}")
        position = len(text) if escapes else _end_of_value(text, key.end())
    return "".join(parts) + text[position:]


def _end_of_value(text: str, start: int) -> int:
    """Return where a value in a printed dict or JSON object ends."""
    depth = 0
    for token in _TOKEN.finditer(text, start):
        if depth == 0 and token[0] in ",}":
            return token.start()
        depth += (token[0] in "([{") - (token[0] in ")]}")
    return len(text)
