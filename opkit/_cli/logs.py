"""
Logs: the formats of the command line, which are kopf's, with the object and the controller in each line of a handler.

Any logger that is used inside a handler, in its threads too, is enriched: the run is found by a context variable.

Tracebacks of the author's code: where it has failed, without the frames of opkit that have called it.
"""

from __future__ import annotations

import contextlib
import copy
import enum
import logging
import os
import re
import sys
import sysconfig
import traceback
from pathlib import Path
from typing import Any

from opkit._core.safe_text import escape_controls
from opkit._runtime.handlers.run import current_run

_OPKIT = os.path.join(Path(__file__).parent.parent, "")
_STANDARD = os.path.join(sysconfig.get_path("stdlib"), "")


class AuthorsTraceback(logging.Formatter):
    """Format records with control characters escaped, and with only the user's part of a traceback."""

    is_whole = False
    """Show all frames nevertheless."""

    def format(self, record: logging.LogRecord) -> str:
        return escape_controls(super().format(record))

    def formatMessage(self, record: logging.LogRecord) -> str:  # logging's name for it
        return _indented(super().formatMessage(record))

    def formatException(self, ei: Any) -> str:  # logging's name for it
        shown = traceback.TracebackException(*ei)
        if not self.is_whole:
            shorten(shown)
        # Only the separators between chained exceptions start with a line break.
        return "".join(part if part.startswith("\n") else _indented(part) for part in shown.format()).rstrip("\n")


def _indented(text: str) -> str:
    """Indent continuation lines, so that text from an object cannot pass for a log record."""
    return re.sub(r"\n(?=\S)", "\n  ", text)


def shorten(shown: traceback.TracebackException) -> None:
    """
    Begin with the first frame of the author's, and leave out opkit's.

    If there is none of the author's, it is opkit that has failed, and all frames matter.
    """
    frames = [frame for frame in shown.stack if not frame.filename.startswith(_OPKIT)]
    while frames and _is_standard(frames[0].filename):
        del frames[0]
    if frames:
        shown.stack[:] = frames
    for other in (shown.__cause__, shown.__context__, *(getattr(shown, "exceptions", None) or ())):
        if other is not None:
            shorten(other)


def _is_standard(file: str) -> bool:
    # Where packages are installed can be a folder of the standard library's.
    return file.startswith("<") or (file.startswith(_STANDARD) and "-packages" not in file)


_FULL = "[%(asctime)s] %(name)-20.20s [%(levelname)-8.8s] %(message)s"
# opkit reports what matters of their warnings itself, and only once.
_NOISY = ("aiohttp", "kopf", "urllib3", "kubernetes")

# All loggers of opkit's. They are made beforehand, since what an author configures later may disable those that exist.
_OURS = (
    "opkit", "opkit.activities", "opkit.apiserver", "opkit.apiserver.server", "opkit.apiserver.state", "opkit.backlog",
    "opkit.cluster", "opkit.coordinator", "opkit.discovery", "opkit.doors", "opkit.events",
    "opkit.finalizers", "opkit.lease", "opkit.metrics", "opkit.objects", "opkit.operator", "opkit.polling",
    "opkit.run", "opkit.secondary", "opkit.sieve", "opkit.simulation", "opkit.store", "opkit.stream", "opkit.testing",
    "opkit.watchdog", "opkit.watches",
)  # fmt: skip


class LogFormat(enum.StrEnum):
    PLAIN = "plain"
    FULL = "full"
    JSON = "json"


class RunFilter(logging.Filter):
    """Puts the current run on each record: its object, controller, number, attempt and generation."""

    def filter(self, record: logging.LogRecord) -> bool:
        run = current_run.get()
        if run is not None:
            for name, value in run.log_fields().items():
                if not hasattr(record, name):
                    setattr(record, name, value)
        return True


class PrefixFormatter(AuthorsTraceback):
    """Puts `[namespace/name]` and the controller before the message."""

    def format(self, record: logging.LogRecord) -> str:
        reference = getattr(record, "k8s_ref", None)
        if reference:
            namespace, name = reference.get("namespace"), reference.get("name")
            where = f"{namespace}/{name}" if namespace else str(name)
            controller = getattr(record, "controller", None)
            # A copy, since other logging handlers get the same record.
            record = copy.copy(record)
            record.msg = f"[{where}] {f'{controller}: ' if controller else ''}{record.getMessage()}"
            record.args = ()
        return super().format(record)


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
    Send all logs to the standard error, in this format. Replaces what an earlier call has set up.

    `process` tells the lines of several processes apart, which write to the same place; 0 is their parent.
    """
    root = logging.getLogger()
    for old in [handler for handler in root.handlers if isinstance(handler, _Handler)]:
        root.removeHandler(old)
    handler = _Handler(sys.stderr)
    handler.addFilter(RunFilter())
    formatter = _formatter(log_format, prefix, reference_key or "object", process)
    formatter.is_whole = debug
    handler.setFormatter(formatter)
    root.addHandler(handler)
    root.setLevel(logging.DEBUG if debug or verbose else logging.WARNING if quiet else logging.INFO)
    for name in _NOISY:
        logging.getLogger(name).setLevel(logging.NOTSET if debug else logging.CRITICAL)
    keep_switched_on()
    # Its errors are those of an author's forgotten tasks: nobody else would tell them.
    logging.getLogger("asyncio").setLevel(logging.NOTSET if debug else logging.ERROR)


def keep_switched_on() -> None:
    """
    Keep `logging.config` from disabling opkit's loggers, whenever an author calls it.

    It disables all loggers that exist unless it is told not to, which nobody means who configures the logs of an
    operator. Levels, handlers and a `disabled` of the author's own hold.
    """
    for name in _OURS:
        logger = logging.getLogger(name)
        if type(logger) is logging.Logger:
            logger.__class__ = _KeptLogger


class _KeptLogger(logging.Logger):
    """A logger that `logging.config` can't disable."""

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "disabled" and sys._getframe(1).f_globals.get("__name__") == "logging.config":
            return
        super().__setattr__(name, value)


class _Handler(logging.StreamHandler[Any]):
    """Our own, to be found and replaced."""

    turn: contextlib.AbstractContextManager[object] = contextlib.nullcontext()
    """Entered for each record, where other processes write to the same place."""

    def emit(self, record: logging.LogRecord) -> None:
        with self.turn:
            super().emit(record)


def take_turns(turn: contextlib.AbstractContextManager[object]) -> None:
    """Enter this for each record from now on."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, _Handler):
            handler.turn = turn


def _formatter(log_format: LogFormat, prefix: bool | None, reference_key: str, process: int | None) -> AuthorsTraceback:
    if log_format is LogFormat.JSON:
        return _json_formatter(bool(prefix), reference_key, process)
    text = "%(message)s" if log_format is LogFormat.PLAIN else _FULL
    if process is not None:
        text = text.replace("%(name)", f"{process} %(name)") if log_format is LogFormat.FULL else f"{process} {text}"
    return AuthorsTraceback(text) if prefix is False else PrefixFormatter(text)


def _json_formatter(prefix: bool, reference_key: str, process: int | None) -> AuthorsTraceback:
    from pythonjsonlogger.core import RESERVED_ATTRS
    from pythonjsonlogger.json import JsonFormatter

    class Formatter(AuthorsTraceback, JsonFormatter):
        """kopf's keys: message, timestamp, severity, and the object under the reference key."""

        def add_fields(self, log_data: dict[str, Any], record: logging.LogRecord, message_dict: dict[str, Any]) -> None:
            super().add_fields(log_data, record, message_dict)
            log_data["severity"] = _severity(record.levelno)
            if process is not None:
                log_data["process"] = process
            reference = getattr(record, "k8s_ref", None)
            if reference:
                log_data[reference_key] = reference
                if prefix:
                    where = "/".join(filter(None, (reference.get("namespace"), reference.get("name"))))
                    log_data["message"] = f"[{where}] {log_data['message']}"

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
