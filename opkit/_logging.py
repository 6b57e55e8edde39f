"""
Provide loggers whose handlers and filters can't interrupt the code that logs.

`logging` leaves it to each handler's `emit` to catch its exceptions, and many don't.
"""

import contextlib
import functools
import logging
import sys

from opkit._redaction.text import redact


def get_logger(name: str) -> logging.Logger:
    """Return the logger with this name, guarded against the exceptions of its handlers and filters."""
    return _guarded(logging.getLogger(name))


def guard_library_loggers() -> None:
    """Guard the existing loggers of kopf and asyncio, which also log in the operator's tasks."""
    for name, logger in list(logging.root.manager.loggerDict.items()):
        if name.partition(".")[0] in ("kopf", "asyncio") and isinstance(logger, logging.Logger):
            _guarded(logger)


def _guarded(logger: logging.Logger) -> logging.Logger:
    vars(logger).setdefault("handle", functools.partial(_handle, logger))
    return logger


def _handle(logger: logging.Logger, record: logging.LogRecord) -> None:
    try:
        type(logger).handle(logger, record)
    except BaseException as error:
        asyncio = sys.modules.get("asyncio")  # importing it would slow `import opkit`
        if not isinstance(error, (Exception, asyncio.CancelledError) if asyncio else Exception):
            raise
        with contextlib.suppress(Exception):  # standard error may be the cause
            report_failure(record, error)


def report_failure(record: logging.LogRecord, error: BaseException) -> None:
    """Write a logging error to standard error, with its record, which the remaining handlers have not received."""
    message = str(record.msg)
    with contextlib.suppress(Exception):  # the arguments may be the cause
        message = record.getMessage()
    errors = [one for one in (error, *(record.exc_info or ())) if isinstance(one, BaseException)]
    # `repr` escapes line feeds and control characters.
    cause, message = (repr(redact(text, *errors)) for text in (f"{type(error).__name__}: {error}", message))
    sys.stderr.write(f"Logging failed with {cause} for this {record.levelname} record of {record.name}: {message}\n")
