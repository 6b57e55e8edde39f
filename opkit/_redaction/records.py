"""Remove the input values of validation errors from log records, before any logging handler gets them."""

from __future__ import annotations

import contextlib
import logging
from typing import Any

from opkit._redaction.text import redact
from opkit._redaction.values import REDACTED

# The loggers that handlers receive, or that report exceptions from user code. Filters are not inherited.
_LOGGERS = (
    "opkit.activities", "opkit.cluster", "opkit.coordinator", "opkit.finalizers", "opkit.lease", "opkit.metrics",
    "opkit.objects", "opkit.operator", "opkit.polling", "opkit.secondary", "opkit.webhooks", "kopf.objects",
    "kopf.activities.authentication", "kopf.activities.cleanup", "kopf.activities.probe", "kopf.activities.startup",
)  # fmt: skip


def redact_loggers() -> None:
    """Redact the records of opkit's and kopf's loggers, however logging is configured."""
    for name in _LOGGERS:
        logging.getLogger(name).addFilter(redact_record)


def redact_record(record: logging.LogRecord) -> bool:
    """Redact a record's message and traceback text, as a logging filter. `exc_info` keeps the exception."""
    redact_message(record)
    if record.exc_info and record.exc_info[1] is not None:
        text = logging.Formatter().formatException(record.exc_info)
        if (redacted := redact(text, record.exc_info[1])) != text:
            record.exc_text = redacted
    return True


def redact_message(record: logging.LogRecord) -> bool:
    """Redact a record's message, as a logging filter. Other records keep their arguments."""
    with contextlib.suppress(Exception):  # the logging handler reports a message that can't be formatted
        candidates = (record.msg, *(record.args or ()), *(record.exc_info or ()))
        text = record.getMessage()
        redacted = redact(text, *[error for error in candidates if isinstance(error, BaseException)])
        if redacted != text:
            record.msg = redact_field(record.msg) if isinstance(record.msg, dict) else redacted
            record.args = ()
    return True


def redact_field(value: Any) -> Any:
    """Return a redacted copy of a field of a structured log record."""
    if isinstance(value, str):
        return redact(value)
    if isinstance(value, dict):
        is_detail = isinstance(value.get("loc"), list | tuple)
        return {key: REDACTED if key == "input" and is_detail else redact_field(value[key]) for key in value}
    if isinstance(value, list | tuple):
        return [redact_field(item) for item in value]
    if isinstance(value, BaseException):
        return redact(f"{type(value).__name__}: {value}", value)
    return value
