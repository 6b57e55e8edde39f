"""Remove the inputs of validation errors and opkit's variables from log records, before a logging handler gets them."""

import contextlib
import logging
import types
from collections.abc import Callable
from typing import Any

from opkit._redaction.frames import hide_variables, involves_opkit, without_variables
from opkit._redaction.text import redact
from opkit._redaction.values import REDACTED

# The loggers that handlers receive, or that report exceptions from user code. Filters are not inherited.
_LOGGERS = (
    "opkit.activities", "opkit.cluster", "opkit.coordinator", "opkit.finalizers", "opkit.lease", "opkit.metrics",
    "opkit.objects", "opkit.operator", "opkit.polling", "opkit.secondary", "opkit.webhooks", "kopf.objects",
    "kopf.activities.authentication", "kopf.activities.cleanup", "kopf.activities.probe", "kopf.activities.startup",
)  # fmt: skip


def redact_loggers() -> None:
    """Redact the records of opkit's and kopf's loggers, and opkit's frames in all, however logging is configured."""
    for name in _LOGGERS:
        logging.getLogger(name).addFilter(redact_record)
    # A handler may log with any logger, and no filter sees the records of all.
    if not isinstance(factory := logging.getLogRecordFactory(), _RecordFactory):
        logging.setLogRecordFactory(_RecordFactory(factory))


class _RecordFactory:
    """Make log records with another factory, and hide the variables of opkit's frames in their exceptions."""

    def __init__(self, make: Callable[..., logging.LogRecord]) -> None:
        self._make = make

    def __call__(self, *args: Any, **kwargs: Any) -> logging.LogRecord:
        record = self._make(*args, **kwargs)
        _redact_frames(record)
        return record


def _redact_frames(record: logging.LogRecord) -> None:
    match record.exc_info:
        case (_, BaseException() as error, types.TracebackType() | None as frames) if involves_opkit(error):
            hide_variables(error)
            record.exc_info = (type(error), error, without_variables(frames))


def redact_record(record: logging.LogRecord) -> bool:
    """Redact a record's message and traceback text, as a logging filter. `exc_info` keeps the exception."""
    redact_message(record)
    _redact_frames(record)  # the record factory may have been replaced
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
