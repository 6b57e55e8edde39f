"""
Keep the exceptions of log handlers and filters from interrupting the code that logs.

`logging` leaves that to each handler's `emit`, and many don't do it.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import sys

from opkit._aliases.loggers import renamed_logger
from opkit._aliases.names import LOGGERS
from opkit._core.safe_text import escape_controls
from opkit._redaction.text import redact

# All of opkit's loggers, because many modules are imported only on demand.
OPKIT_LOGGERS = (
    "opkit", "opkit.activities", "opkit.apiserver", "opkit.apiserver.server", "opkit.apiserver.state", "opkit.cluster",
    "opkit.coordinator", "opkit.discovery", "opkit.events", "opkit.filters", "opkit.finalizers", "opkit.http",
    "opkit.lease", "opkit.metrics", "opkit.objects", "opkit.operator", "opkit.polling", "opkit.run", "opkit.secondary",
    "opkit.shared_queue", "opkit.simulation", "opkit.store", "opkit.testing", "opkit.watchdog", "opkit.watches",
    "opkit.webhooks", *LOGGERS,
)  # fmt: skip


def guard_loggers() -> None:
    """Make the loggers of opkit and asyncio, and kopf's existing ones, report such exceptions instead of raising."""
    of_kopf = [name for name in list(logging.root.manager.loggerDict) if name.startswith("kopf.")]
    named = map(logging.getLogger, (*OPKIT_LOGGERS, "asyncio", *of_kopf))
    for logger in (*named, *map(renamed_logger, LOGGERS.values())):
        vars(logger).setdefault("handle", functools.partial(_handle, logger))


def _handle(logger: logging.Logger, record: logging.LogRecord) -> None:
    try:
        type(logger).handle(logger, record)
    except (Exception, asyncio.CancelledError) as error:
        report_failure(record, error)


def report_failure(record: logging.LogRecord, error: BaseException) -> None:
    """Write a logging error to standard error, with its record, which the remaining handlers have not received."""
    message = str(record.msg)
    with contextlib.suppress(Exception):  # the arguments may be the cause
        message = record.getMessage()
    text = f"A log handler or filter raised {error!r} for this {record.levelname} record of {record.name}: {message}"
    errors = [one for one in (error, *(record.exc_info or ())) if isinstance(one, BaseException)]
    with contextlib.suppress(Exception):  # so may standard error
        sys.stderr.write(escape_controls(redact(text, *errors)).replace("\n", "\n  ") + "\n")
