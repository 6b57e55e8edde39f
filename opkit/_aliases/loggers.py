"""Apply the configuration of legacy loggers to the records of the loggers that replace them."""

from __future__ import annotations

import logging

from opkit._aliases.names import LOGGERS


def renamed_logger(name: str) -> logging.Logger:
    """Return a logger for records with this name, which obeys the configuration of both that and its legacy name."""
    (old,) = (old for old, new in LOGGERS.items() if new == name)
    return _RenamedLogger(logging.getLogger(old), logging.getLogger(name))


class _RenamedLogger(logging.Logger):
    """Pass records to the legacy logger, and from there to the current one, as if that were its parent."""

    def __init__(self, old: logging.Logger, new: logging.Logger) -> None:
        super().__init__(new.name)
        self._old, self._new = old, new
        self.parent, old.parent = old, new

    def isEnabledFor(self, level: int) -> bool:
        # `logging.config` disables each logger that it does not name, so one that it names outweighs the other.
        if (self._old.disabled and not _is_configured(self._new)) or (
            self._new.disabled and not _is_configured(self._old)
        ):
            return False
        return level > self.manager.disable and level >= self.getEffectiveLevel()

    def filter(self, record: logging.LogRecord) -> bool | logging.LogRecord:  # type: ignore[override, unused-ignore]
        for apply_filters in (super().filter, self._old.filter, self._new.filter):
            if not (result := apply_filters(record)):
                return False
            record = result if isinstance(result, logging.LogRecord) else record
        return record


def _is_configured(logger: logging.Logger) -> bool:
    return not logger.disabled and bool(logger.level or logger.handlers or logger.filters or not logger.propagate)
