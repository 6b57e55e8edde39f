"""
Format an object's recent watch events, reconciles and writes as lines for `opkit explain` and the web UI.

Repeated entries, such as retries of the same failure, are collapsed into one line with the latest time. Entries before
and after an external change to the object are never collapsed together, so the effects of that change are always shown.
"""

from __future__ import annotations

import datetime
import itertools
import math
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._endpoints.status.formatting import because, duration, listed, one_line

Decision = dict[str, Any]

# The outcomes of a request that keeps its requested time, possibly by moving a later request forward.
_AS_ASKED = ("scheduled", "merged-earlier")

# The rounding tolerance, in seconds, for the start time of a run.
_ROUNDING = 0.001


class Line(NamedTuple):
    """Represent one line of `opkit explain`. Times are ISO 8601, because the client may be in another time zone."""

    at: str
    tone: str
    """
    The kind of line, which selects its style: `event`, `ignored`, `request`, `write`, `next`, `warning`, or the outcome
    of a reconcile.
    """
    text: str
    until: str | None = None
    """The time of the next reconcile, to print after `text`. Only `next` lines have one."""


def describe_decisions(decisions: Iterable[Decision]) -> list[Line]:
    """
    Return the lines that `opkit explain` prints for an object's recent events, reconciles and writes, oldest first.
    """
    story = _Collapsed()
    for decision in _relevant(decisions):
        story.add(decision)
    return [_line(one, _prefixes(story.decisions)) for one in story.decisions]


class _Collapsed:
    """
    Collect an object's history entries (events, reconciles and writes), dropping outdated "next reconcile" entries.

    Identical entries become one entry with a `repeats` count and the time of the latest one.
    """

    def __init__(self) -> None:
        self.decisions: list[Decision] = []
        self._plans: dict[str, Decision] = {}
        self._last: dict[Hashable, tuple[Hashable, Decision | None]] = {}

    def add(self, one: Decision) -> None:
        """
        Append an entry to the object's history. If it repeats an earlier entry, count it instead of listing it again.
        """
        if one["what"] in ("next", "run", "dropped") or one.get("type") == "DELETED":
            self._drop(self._plans.pop(one["controller"], None))
        if one["what"] == "next":
            self._plans[one["controller"]] = one
            self.decisions.append(one)
        elif one["what"] == "event" and one["by"] != "write-echo":
            self._last.clear()
            self.decisions.append(one)
        else:
            self._add_unless_repeated(one)

    def _add_unless_repeated(self, one: Decision) -> None:
        same = _sameness(one)
        # Compare a run with the controller's previous run, and other decisions with any equal one.
        place = ("run", one["controller"]) if one["what"] == "run" else same
        before, repetition = self._last.get(place, (None, None))
        if before != same:
            self._last[place] = same, None
        elif one["what"] == "event" or (one["what"] == "write" and not one["sent"]):
            return  # a repeated no-op is not worth a line
        else:
            self._drop(repetition)
            one = {**one, "repeats": 1 + (repetition["repeats"] if repetition is not None else 0)}
            self._last[place] = same, one
        self.decisions.append(one)

    def _drop(self, decision: Decision | None) -> None:
        if decision is not None:
            self.decisions.remove(decision)


def _relevant(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """
    Yield the entries of an object's history that are worth showing.

    Each reconcile entry is extended with its cause, if that was the object's deletion or a change to a related object.
    """
    deleted: dict[str, float] = {}
    subjects: dict[str, str] = {}  # the kind of handler that each controller called last
    requests: list[Decision] = []
    for one, following in itertools.pairwise([*decisions, {}]):
        is_next_rejected = following.get("added") in ("refused", "discarded")
        if one["what"] == "event" and is_next_rejected and following["controller"] == one["controller"]:
            one = {**one, "queued": False}
        if "source" in one:
            requests.append(one)
        elif one["what"] == "run" and "SECONDARY" in one["trigger"]:
            # A request that arrived during this run belongs to the next one.
            began = one["at"] - one["duration"] + _ROUNDING
            causes = [other for other in requests if other["controller"] == one["controller"] and other["at"] <= began]
            requests = [other for other in requests if other not in causes]
            one = {**one, "sources": tuple(dict.fromkeys(other["source"] for other in causes))}
        if one["what"] == "request" and one["added"] in _AS_ASKED and not one["due_in"]:
            continue  # the run itself is shown instead
        if one["what"] == "event":
            deleted[one["controller"]] = one["at"] if one["type"] == "DELETED" else math.inf
        elif one["what"] == "run":
            subject = "finalizer" if one.get("finalizing") else "reconcile"
            if one["at"] - one["duration"] + _ROUNDING >= deleted.get(one["controller"], math.inf):
                subject = "finalizer" if one.get("finalizing") else "delete handler"
                one = {**one, "trigger": ["DELETED"]} if one["trigger"] == ["MODIFIED"] else one
            one = {**one, "subject": subject}
            subjects[one["controller"]] = subject
        elif one["what"] == "next":
            subject = subjects.get(one["controller"], "reconcile")
            one = {**one, "subject": subject if subject == "reconcile" else f"{subject} call"}
        yield one


def _sameness(one: Decision) -> Hashable:
    """Return a key that is equal for two entries of an object's history if one merely repeats the other."""
    names = ("what", "controller", "type", "outcome", "message", "verb", "resource", "subresource", "sent", "why")
    return tuple(one.get(name) for name in (*names, "sources"))


def _prefixes(decisions: Iterable[Decision]) -> dict[str, str]:
    """
    Return the "name: " prefix for each controller's lines of `opkit explain`, or "" if there is only one controller.
    """
    found = {one["controller"] for one in decisions if "controller" in one}
    return {name: f"{name}: " if len(found) > 1 else "" for name in found}


def _line(one: Decision, prefixes: dict[str, str]) -> Line:
    tone, sentence = _SENTENCES.get(one["what"], ("event", str))
    text = sentence(one)
    text = prefixes.get(one.get("controller", ""), "") + text[:1].upper() + text[1:]
    if one["what"] == "next":
        return Line(one["at_wall"], tone, text, _after(one["at_wall"], one["due_in"]))
    if one["what"] == "run":
        tone = one["outcome"]
    elif one["what"] == "event" and not one["accepted"] and one["by"] != "write-echo":
        tone = "ignored"
    return Line(one["at_wall"], tone, text)


def _after(moment: str, seconds: float) -> str:
    return (datetime.datetime.fromisoformat(moment) + datetime.timedelta(seconds=seconds)).isoformat()


_EVENTS = {"ADDED": "object first seen", "UPDATED": "object updated", "DELETED": "object deleted"}


def _event(one: Decision) -> str:
    what: str = _EVENTS.get(one["type"]) or one["type"]
    old, new = one.get("generations") or (None, None)
    if None not in (old, new) and old != new:
        what = f"generation {old} -> {new}"
    if one["accepted"] and (one["type"] == "DELETED" or not one.get("queued", True)):
        return what  # the delete handler's run, or the reason why nothing was queued, has its own line
    if one["accepted"]:
        return f"{what}: reconcile queued"
    if one["by"] == "write-echo":
        return "update ignored: caused by this controller"
    if one["by"] != "default":
        return f"{what}: ignored by the filter {one['by']}"
    if not (changed := one.get("changed")):
        return f"{what}: ignored by the default filters, because no relevant field changed"
    return f"update ignored by the default filters: only {listed(changed)} changed, not the spec"


def _request(one: Decision) -> str:
    why = because(one["trigger"], [one["source"]] if "source" in one else ())
    match one["added"]:
        case "refused":
            text = f"request rejected ({why}): the operator is stopping or is not the leader"
        case "discarded":
            text = f"request dropped ({why}): the object was already being reconciled"
        case added if added in _AS_ASKED:
            text = f"reconcile scheduled in {duration(one['due_in'])} because {why}"
        case _:
            text = f"request merged into one that was already queued ({why})"
    return text + _times(one)


def _run(one: Decision) -> str:
    failed, why = one["outcome"] == "failure", because(one["trigger"], one.get("sources", ()))
    how = f"failed: {one_line(one['message'])}" if failed else one["outcome"]
    subject = one["subject"]
    if (repeats := one.get("repeats")) is None:
        attempt = f" (attempt {one['attempt']})" if one["attempt"] > 1 else ""
        ran = f"{subject} ran for {duration(one['duration'])}{attempt} because {why}"
        return f"{ran}, and {how}" if failed else f"{ran}: {how}"
    if failed:
        attempts = "1 more attempt" if repeats == 1 else f"{repeats} more attempts"
        return f"{attempts} failed with the same error; the last was attempt {one['attempt']}"
    runs = "once more" if repeats == 1 else f"{repeats} more times, most recently"
    return f"{subject} ran {runs} because {why}: {how}"


def _write(one: Decision) -> str:
    what = f"{one['verb']} of {one['resource']}" + (f"/{one['subresource']}" if one["subresource"] else "")
    return f"{what} was sent{_times(one)}" if one["sent"] else f"{what} was not sent: it {one['why']}"


def _next(one: Decision) -> str:
    attempt = f" (attempt {one['attempt']})" if one["attempt"] > 1 else ""
    return f"next {one['subject']}{attempt}, because {because(one['trigger'])}, at"


def _dropped(one: Decision) -> str:
    return f"reconcile skipped: {one['why']}{_times(one)}"


def _warning(one: Decision) -> str:
    return f"warning: {one_line(one['message'])}{_times(one)}"


def _times(one: Decision) -> str:
    repeats = one.get("repeats")
    return "" if repeats is None else " (once more)" if repeats == 1 else f" ({repeats} more times)"


_SENTENCES: dict[str, tuple[str, Callable[[Decision], str]]] = {
    "event": ("event", _event),
    "request": ("request", _request),
    "run": ("run", _run),
    "write": ("write", _write),
    "next": ("next", _next),
    "dropped": ("ignored", _dropped),
    "warning": ("warning", _warning),
}
