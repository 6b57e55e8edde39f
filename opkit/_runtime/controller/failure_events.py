"""
Failures: the Events by which opkit tells that an object fails.

Takes the reports of failed runs; posts a Warning when an object begins to fail, and another one when it fails in a new
way. Retries that end as one before them did are no news: they are in the log. Never decides what a failure is.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable

from opkit._core.api.body import Raw, metadata
from opkit._core.reconcile.report import Report
from opkit._runtime.recorder.recorder import EventRecorder, as_word
from opkit.errors import ApiError

REASON = "ReconcileFailed"
REASON_INVALID = "ValidationFailed"

_WORD = re.compile(r"[\w.:+-]+")
_DIGIT = re.compile(r"\d")

# So many ways of an object are remembered. With more of them, their Events are combined anyway.
_REMEMBERED = 10

_Way = tuple[str, type, int | None, str]


class Failures:
    """The objects of one controller that fail, and how."""

    def __init__(self, events: EventRecorder, body_of: Callable[[str], Raw | None]) -> None:
        """`body_of` gives the newest body of an object (UID)."""
        self._events = events
        self._body_of = body_of
        # By the hashes of ways: messages can be long, and objects many.
        self._told: dict[str, tuple[int, ...]] = {}

    def tell(self, uid: str, report: Report) -> None:
        """A run of this object has failed."""
        way, told = hash(way_of(report)), self._told.get(uid, ())
        if way in told:
            return
        self._told[uid] = (*told, way)[-_REMEMBERED:]
        raw = report.subject.body if report.subject is not None else self._body_of(uid)
        if raw is not None and not _is_event(raw):
            who, why = report.handler, report.why
            is_told = report.is_invalid or why.startswith((f"{who}:", f"{who} "))
            message = why if is_told else f"{who} failed: {why}"
            self._events.post(
                raw,
                REASON_INVALID if report.is_invalid else REASON,
                message,
                "Warning",
                action=as_word(who),
                is_ours=True,
                on_loss=functools.partial(self._take_back, uid, way),
            )

    def forget(self, uid: str) -> None:
        """The object does not fail any more, or is gone."""
        self._told.pop(uid, None)

    def _take_back(self, uid: str, way: int) -> None:
        """Nobody has been told: the next retry that fails in this way is to tell."""
        if uid in self._told:
            self._told[uid] = tuple(one for one in self._told[uid] if one != way)


def _is_event(raw: Raw) -> bool:
    """Whether an object is an Event of Kubernetes: one about it would be the next object to fail."""
    return raw.get("kind") == "Event" and str(raw.get("apiVersion")).partition("/")[0] in ("v1", "events.k8s.io")


def way_of(report: Report) -> _Way:
    """
    What two failures have in common that are the same to people.

    Words with digits in them are left out: times, counters, and the names that are made up for each try.
    """
    if report.is_invalid:
        # Each generation that does not fit is told, and once: what people have tried to mend may be wrong again.
        generation = metadata(report.subject.body).get("generation") if report.subject is not None else None
        return report.handler, type(report.error), generation, ""
    status = report.error.status if isinstance(report.error, ApiError) else None
    return report.handler, type(report.error), status, alike(report.why)


def alike(message: str) -> str:
    """What a message has in common with others that say the same: it without words that have digits in them."""
    return _WORD.sub(lambda word: "#" if _DIGIT.search(word[0]) else word[0], message)
