"""
Configure logging for the command line, in formats compatible with kopf's.

Any record logged during a handler call, also from its threads, gets the object and the controller from a context
variable. Tracebacks omit opkit's own frames.
"""

import contextlib
import copy
import enum
import logging
import os
import re
import sys
import sysconfig
import traceback
from collections.abc import Mapping
from pathlib import Path
from typing import Any

lazy from pythonjsonlogger.core import RESERVED_ATTRS
lazy from pythonjsonlogger.json import JsonFormatter

from opkit import _tracing
from opkit._core.safe_text import escape_controls
from opkit._redaction.records import redact_field, redact_message
from opkit._redaction.text import redact
from opkit._runtime.handlers.run import current_run

_OPKIT = os.path.join(Path(__file__).parent.parent, "")
_STANDARD = os.path.join(sysconfig.get_path("stdlib"), "")


class UserTracebackFormatter(logging.Formatter):
    """Format records with control characters escaped, and with only the user's part of a traceback."""

    shows_all_frames = False
    """Whether tracebacks show all frames, including opkit's own."""

    def format(self, record: logging.LogRecord) -> str:
        if record.exc_info and record.exc_text:  # that text has all frames, and is not indented
            record = copy.copy(record)
            record.exc_text = None
        return escape_controls(super().format(record))

    def formatMessage(self, record: logging.LogRecord) -> str:
        return _indented(super().formatMessage(record))

    def formatException(self, ei: Any) -> str:
        shown = traceback.TracebackException(*ei)
        if not self.shows_all_frames:
            shorten_traceback(shown)
        # Only the separators between chained exceptions start with a line break.
        text = "".join(part if part.startswith("\n") else _indented(part) for part in shown.format())
        return redact(text, ei[1]).rstrip("\n")


def _indented(text: str) -> str:
    """Indent the continuation lines of a log message, so that text from an object cannot look like a log record."""
    return re.sub(r"\n(?=\S)", "\n  ", text)


def shorten_traceback(shown: traceback.TracebackException) -> None:
    """
    Remove opkit's frames and leading standard library frames from a traceback.

    If no user frame would remain, the error is in opkit, so all frames are kept.
    """
    frames = [frame for frame in shown.stack if not frame.filename.startswith(_OPKIT)]
    while frames and _is_standard(frames[0].filename):
        del frames[0]
    if frames:
        shown.stack[:] = frames
    for other in (shown.__cause__, shown.__context__, *(getattr(shown, "exceptions", None) or ())):
        if other is not None:
            shorten_traceback(other)


def _is_standard(file: str) -> bool:
    # site-packages can be inside the standard library's directory.
    return file.startswith("<") or (file.startswith(_STANDARD) and "-packages" not in file)


_FULL = "[%(asctime)s] %(name)-20.20s [%(levelname)-8.8s] %(message)s"
# opkit reports the relevant problems of these libraries itself, without repetition.
_NOISY = ("aiohttp", "kopf", "urllib3", "kubernetes")

# All of opkit's loggers. They are created up front to protect them from `logging.config`.
_OPKIT_LOGGERS = (
    "opkit", "opkit.activities", "opkit.apiserver", "opkit.apiserver.server", "opkit.apiserver.state", "opkit.cluster",
    "opkit.coordinator", "opkit.discovery", "opkit.events", "opkit.filters", "opkit.finalizers", "opkit.http",
    "opkit.lease", "opkit.metrics", "opkit.objects", "opkit.operator", "opkit.polling", "opkit.run", "opkit.secondary",
    "opkit.shared_queue", "opkit.simulation", "opkit.store", "opkit.testing", "opkit.watchdog", "opkit.watches",
    "opkit.webhooks",
)  # fmt: skip


class LogFormat(enum.StrEnum):
    PLAIN = "plain"
    FULL = "full"
    JSON = "json"


class RunFilter(logging.Filter):
    """Add the current reconcile's object, controller, ID, attempt and generation to each log record."""

    def filter(self, record: logging.LogRecord) -> bool:
        run = current_run.get()
        if run is not None:
            for name, value in run.log_fields().items():
                if not hasattr(record, name):
                    setattr(record, name, value)
        return True


class PrefixFormatter(UserTracebackFormatter):
    """Prefix messages with `Kind [namespace/name]` and the controller."""

    def format(self, record: logging.LogRecord) -> str:
        reference = getattr(record, "k8s_ref", None)
        if reference:
            controller, message = getattr(record, "controller", None), record.getMessage()
            # A controller has its handler's name by default, with which the result of a run begins.
            if controller and not message.startswith((f"{controller} succeeded ", f"{controller} failed ")):
                message = f"{controller}: {message}"
            # A copy, since other logging handlers get the same record.
            record = copy.copy(record)
            record.msg = f"{_object_prefix(reference)} {message}"
            record.args = ()
        return super().format(record)


def _object_prefix(reference: Mapping[str, Any]) -> str:
    """Return `Kind [namespace/name]`, without the parts that the reference lacks."""
    where = "/".join(filter(None, (reference.get("namespace"), reference.get("name"))))
    kind = reference.get("kind")
    return f"{kind} [{where}]" if kind else f"[{where}]"


def configure(
    *,
    verbose: bool = False,
    debug: bool = False,
    quiet: bool = False,
    log_format: LogFormat = LogFormat.FULL,
    prefix: bool | None = None,
    reference_key: str | None = None,
    process: int | None = None,
) -> None:
    """
    Send all logs to standard error in the given format, replacing any earlier configuration.

    `process` is the number that identifies this process in a shared log; 0 is the parent.
    """
    root = logging.getLogger()
    for old in [handler for handler in root.handlers if isinstance(handler, _Handler)]:
        root.removeHandler(old)
    handler = _Handler(sys.stderr)
    handler.addFilter(RunFilter())
    handler.addFilter(redact_message)
    formatter = _formatter(log_format, prefix, reference_key or "object", process)
    formatter.shows_all_frames = debug
    handler.setFormatter(formatter)
    root.addHandler(handler)
    root.setLevel(logging.DEBUG if debug or verbose else logging.WARNING if quiet else logging.INFO)
    for name in _NOISY:
        logging.getLogger(name).setLevel(logging.NOTSET if debug else logging.CRITICAL)
    protect_loggers()
    # asyncio's errors are the only report of failures in tasks that handlers never await.
    logging.getLogger("asyncio").setLevel(logging.NOTSET if debug else logging.ERROR)


def show_kopf_logs() -> None:
    """Stop suppressing kopf's log records, which include those of hosted kopf handlers."""
    logging.getLogger("kopf").setLevel(logging.NOTSET)


def protect_loggers() -> None:
    """
    Prevent `logging.config` from disabling opkit's loggers.

    By default it disables all existing loggers, which users rarely intend. Levels, handlers and setting `disabled`
    directly still work.
    """
    for name in _OPKIT_LOGGERS:
        logger = logging.getLogger(name)
        if type(logger) is logging.Logger:
            logger.__class__ = _ProtectedLogger


class _ProtectedLogger(logging.Logger):
    """Ignore attempts by `logging.config` to disable this logger."""

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "disabled" and sys._getframe(1).f_globals.get("__name__") == "logging.config":
            return
        super().__setattr__(name, value)


class _Handler(logging.StreamHandler[Any]):
    """Write log records to a stream. This subclass lets `configure` recognize and replace its own handler."""

    process_lock: contextlib.AbstractContextManager[object] = contextlib.nullcontext()
    """The lock held while writing a record, if several processes share the stream."""

    def emit(self, record: logging.LogRecord) -> None:
        with self.process_lock:
            super().emit(record)


def use_log_lock(lock: contextlib.AbstractContextManager[object]) -> None:
    """Make the log handler acquire this lock while it writes each record."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, _Handler):
            handler.process_lock = lock


def _formatter(
    log_format: LogFormat, prefix: bool | None, reference_key: str, process: int | None
) -> UserTracebackFormatter:
    if log_format is LogFormat.JSON:
        return _json_formatter(bool(prefix), reference_key, process)
    text = "%(message)s" if log_format is LogFormat.PLAIN else _FULL
    if process is not None:
        text = text.replace("%(name)", f"{process} %(name)") if log_format is LogFormat.FULL else f"{process} {text}"
    return UserTracebackFormatter(text) if prefix is False else PrefixFormatter(text)


def _json_formatter(prefix: bool, reference_key: str, process: int | None) -> UserTracebackFormatter:
    class Formatter(UserTracebackFormatter, JsonFormatter):
        """Format records as JSON with kopf's keys: message, timestamp, severity, and the `--log-refkey` key."""

        def add_fields(self, log_data: dict[str, Any], record: logging.LogRecord, message_dict: dict[str, Any]) -> None:
            super().add_fields(log_data, record, message_dict)
            if "k8s_skip" in log_data:  # kopf adds these for its own use
                del log_data["k8s_skip"]
                log_data.pop("settings", None)
            log_data.update(redact_field(log_data))
            log_data["severity"] = _severity(record.levelno)
            if process is not None:
                log_data["process"] = process
            if "trace_id" not in log_data and "span_id" not in log_data:  # the user's own IDs stay
                log_data |= _tracing.log_fields()
            reference = getattr(record, "k8s_ref", None)
            if reference:
                log_data[reference_key] = reference
                if prefix:
                    log_data["message"] = f"{_object_prefix(reference)} {log_data['message']}"

    return Formatter(reserved_attrs=[*RESERVED_ATTRS, "k8s_ref"], timestamp=True)


def _severity(level: int) -> str:
    for limit, name in (
        (logging.DEBUG, "debug"),
        (logging.INFO, "info"),
        (logging.WARNING, "warn"),
        (logging.ERROR, "error"),
    ):
        if level <= limit:
            return name
    return "fatal"
