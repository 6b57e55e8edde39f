"""
Post Warning Events for failed reconciles.

An Event is posted when an object starts to fail, and whenever it fails differently. Repeated failures are only logged.
"""

import functools
import re
from collections.abc import Callable

from opkit._core.api.body import Raw, metadata
from opkit._core.reconcile.report import Report
from opkit._runtime.recorder.recorder import EventRecorder, cut, event_action_of
from opkit.errors import ApiError, shortened

REASON = "ReconcileFailed"
REASON_INVALID = "ValidationFailed"

_WORD = re.compile(r"[\w.:+-]+")
_DIGIT = re.compile(r"\d")

# Distinct failures remembered per object. Beyond this number, the recorder combines the Events anyway.
_REMEMBERED = 10

_FailureKey = tuple[str, type, int | None, str]


class FailureEvents:
    """Post a Kubernetes Event when a reconcile fails, unless the object has already failed for the same cause."""

    def __init__(self, events: EventRecorder, body_of: Callable[[str], Raw | None]) -> None:
        """Create the poster of failure Events. `body_of` returns an object's newest cached body by UID."""
        self._events = events
        self._body_of = body_of
        # Store hashes, because messages can be long and objects numerous.
        self._posted: dict[str, tuple[int, ...]] = {}

    def post(self, uid: str, report: Report) -> None:
        """Post an Event for a failed reconcile, unless the same failure was already posted."""
        key, posted = hash(failure_key(report)), self._posted.get(uid, ())
        if key in posted:
            return
        self._posted[uid] = (*posted, key)[-_REMEMBERED:]
        raw = report.subject.body if report.subject is not None else self._body_of(uid)
        if raw is not None and not is_event(raw):
            handler, why = report.handler, report.public_why
            is_named = report.is_invalid or why.startswith((f"{handler}:", f"{handler} "))
            message = why if is_named else f"{handler} failed: {why}"
            self._events.post(
                raw,
                REASON_INVALID if report.is_invalid else REASON,
                _fitted(message),
                "Warning",
                action=event_action_of(handler),
                is_ours=True,
                on_loss=functools.partial(self._forget_unposted, uid, key),
            )

    def forget(self, uid: str) -> None:
        """Forget the failures of an object that has recovered or was deleted."""
        self._posted.pop(uid, None)

    def _forget_unposted(self, uid: str, key: int) -> None:
        """
        Forget a reconcile failure whose Kubernetes Event could not be posted, so that it is posted if it happens again.
        """
        if uid in self._posted:
            self._posted[uid] = tuple(one for one in self._posted[uid] if one != key)


def _fitted(message: str) -> str:
    """Shorten a message to the size of an Event's, which is limited in bytes, and keep its end."""
    while (length := len(cut(message))) < len(message):
        message = shortened(message, length)
    return message


def is_event(raw: Raw) -> bool:
    """Return whether an object is itself an Event. Posting a failure Event about an Event could loop forever."""
    return raw.get("kind") == "Event" and str(raw.get("apiVersion")).partition("/")[0] in ("v1", "events.k8s.io")


def failure_key(report: Report) -> _FailureKey:
    """
    Return a key that is equal for reconcile failures with the same cause, so that each cause gets only one Event.

    Words that contain digits are ignored, because timestamps, counters and generated names differ between attempts.
    """
    if report.is_invalid:
        # Report each invalid generation once, because an attempted fix may be invalid again.
        generation = metadata(report.subject.body).get("generation") if report.subject is not None else None
        return report.handler, type(report.error), generation, ""
    status = report.error.status if isinstance(report.error, ApiError) else None
    return report.handler, type(report.error), status, normalize_message(report.public_why)


def normalize_message(message: str) -> str:
    """
    Replace each word that contains a digit with `#`, so that error messages compare equal despite timestamps and IDs.
    """
    return _WORD.sub(lambda word: "#" if _DIGIT.search(word[0]) else word[0], message)
