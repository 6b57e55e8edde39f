"""Format durations, local times, tables and the causes of reconciles for display."""

import datetime
from collections.abc import Collection, Mapping, Sequence

from opkit._core.safe_text import escape_line

# The reason shown for each trigger, most informative first.
_REASONS = {
    "DELETED": "the object was deleted",
    "FINALIZER": "the object is being deleted",
    "MODIFIED": "the object changed",
    "ADDED": "the object was first seen",
    "MANUAL": "it was triggered manually",
    "SECONDARY": "a secondary object changed",
    "POLL": "a polled value changed",
    "RETRY": "the previous run failed",
    "REQUEUE": "the handler requested a requeue",
    "RESYNC": "of the periodic resync",
}

# The number of secondary objects that are named as the cause of one run.
_SOURCES = 3

# The maximum number of namespaces, resources or finalizers named in a message.
_MAX_NAMES = 10


def describe_triggers(triggers: Collection[str], sources: Sequence[str] = (), more: int = 0) -> str:
    """
    Return the cause of a reconcile as a phrase, such as "the object changed".

    `sources` names the related objects whose changes triggered the reconcile, if they are known. `more` counts those
    that it omits.
    """
    more += len(sources[_SOURCES:])
    named = [*sources[:_SOURCES], f"{more} more"] if more else sources
    reasons = {**_REASONS, "SECONDARY": f"{one_line(join_names(named))} changed"} if sources else _REASONS
    known = [reason for trigger, reason in reasons.items() if trigger in triggers]
    others = sorted(trigger for trigger in triggers if trigger not in _REASONS)
    return " and ".join([*known, *others][:2]) or "it was due"


def join_names(names: Sequence[str]) -> str:
    """Join names as in "a, b and c"."""
    return " and ".join(filter(None, (", ".join(names[:-1]), names[-1]))) if names else "nothing"


def join_truncated(names: Sequence[str]) -> str:
    """Join names with commas, and only count those beyond the tenth."""
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(names[:_MAX_NAMES]) + more


def describe_not_ready(condition: Mapping[str, str]) -> str:
    """Return the reason and the message of a `Ready` condition on one line. Either may be empty."""
    return one_line(": ".join(filter(None, (condition["reason"], condition["message"])))) or "no reason is given"


def table(rows: Sequence[Sequence[str]]) -> str:
    """Format rows as aligned columns, with control characters escaped."""
    rows = [[escape_line(cell) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*(row[:-1] for row in rows), strict=True)]
    return "\n".join(
        "  ".join([*(cell.ljust(width) for cell, width in zip(row, widths, strict=False)), row[-1]]).rstrip()
        for row in rows
    )


def one_line(text: str) -> str:
    """Collapse untrusted text into one line without control characters."""
    return " ".join("".join(letter if letter.isprintable() else " " for letter in text).split())


def duration(seconds: float) -> str:
    """Format a duration in at most two units, such as "45 s" or "2 h 5 min"."""
    if seconds < 1:
        return f"{seconds * 1000:.0f} ms"
    if seconds < 60:
        return f"{seconds:.0f} s"
    minutes = int(seconds // 60)
    if minutes < 60:
        return f"{minutes} min"
    hours, minutes = divmod(minutes, 60)
    if hours < 24:
        return f"{hours} h {minutes} min"
    return f"{hours // 24} d {hours % 24} h"


def format_time(at: datetime.datetime) -> str:
    """Format a local time, with the date if it is not today."""
    here = at.astimezone()
    return here.strftime("%H:%M:%S" if here.date() == datetime.date.today() else "%Y-%m-%d %H:%M:%S")
