"""
Post Warning Events for failed reconciles.

An Event is posted when an object starts to fail, and whenever it fails differently. Repeated failures are only logged.
"""

import re

from opkit._core.api.body import Raw, metadata
from opkit._core.reconcile.report import Report
from opkit._runtime.recorder.recorder import EventRecorder, cut, event_action_of
from opkit._runtime.resource.object_state import ObjectState
from opkit.errors import ApiError, shortened

REASON = "ReconcileFailed"
REASON_INVALID = "ValidationFailed"

_WORD = re.compile(r"[\w.:+-]+")
_DIGIT = re.compile(r"\d")

# Distinct failures remembered per object. Beyond this number, the recorder combines the Events anyway.
_REMEMBERED = 10

_FailureKey = tuple[str, type, int | None, str]


def post_failure(events: EventRecorder, state: ObjectState, raw: Raw | None, report: Report) -> None:
    """Post an Event for a failed reconcile of the object `raw`, unless it has already failed for the same cause."""
    key = hash(failure_key(report))  # a hash, because messages can be long and objects numerous
    if key in state.posted_failures:
        return
    state.posted_failures = (*state.posted_failures, key)[-_REMEMBERED:]
    if raw is None or is_event(raw):
        return

    def post_again_next_time() -> None:
        state.posted_failures = tuple(one for one in state.posted_failures if one != key)

    handler, why = report.handler, report.public_why
    is_named = report.is_invalid or why.startswith((f"{handler}:", f"{handler} "))
    events.post(
        raw,
        REASON_INVALID if report.is_invalid else REASON,
        _fitted(why if is_named else f"{handler} failed: {why}"),
        "Warning",
        action=event_action_of(handler),
        is_ours=True,
        on_loss=post_again_next_time,
    )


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
    """Replace each word that has a digit with `#`, so that messages are equal despite timestamps and IDs."""
    return _WORD.sub(lambda word: "#" if _DIGIT.search(word[0]) else word[0], message)
