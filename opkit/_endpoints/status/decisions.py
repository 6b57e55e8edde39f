"""
Format an object's recent watch events, reconciles and writes as lines for `opkit explain` and the web UI.

Repeated entries, such as retries of the same failure, are collapsed into one line with the latest time. Entries before
and after an external change to the object are never collapsed together, so the effects of that change are always shown.
"""

import datetime
import itertools
import math
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._endpoints.status.formatting import describe_triggers, duration, join_names, one_line

Decision = dict[str, Any]

# The outcomes of a request that keeps its requested time, possibly by moving a later request forward.
_AS_ASKED = ("scheduled", "merged-earlier")

# The rounding tolerance, in seconds, for the start time of a run.
_ROUNDING = 0.001


class Line(NamedTuple):
    """Represent one line of `opkit explain`. Times are ISO 8601, because the client may be in another time zone."""

    at: str
    tone: str
    """The line's style: `event`, `ignored`, `request`, `write`, `next`, `warning`, or a reconcile's outcome."""
    text: str
    until: str | None = None
    """The time of the next reconcile, to print after `text`. Only `next` lines have one."""


def describe_decisions(decisions: Iterable[Decision]) -> list[Line]:
    """Return the lines that `opkit explain` prints for an object's history, oldest first."""
    history = _CollapsedHistory()
    for decision in _relevant(decisions):
        history.add(decision)
    prefixes = _prefixes(history.decisions)
    return [_line(part, prefixes) for entry in history.decisions for part in _parts(entry)]


def _parts(entry: Decision) -> list[Decision]:
    """Split a group of writes to other objects into one entry for each line."""
    if entry["what"] != "writes":
        return [entry]
    return [{**entry, "write": one} for one in entry["writes"]] + ([entry] if entry["more"] else [])


class _CollapsedHistory:
    """
    Collect an object's history entries (events, reconciles and writes), dropping outdated "next reconcile" entries.

    Identical entries become one entry with a `repeats` count and the time of the latest one.
    """

    def __init__(self) -> None:
        self.decisions: list[Decision] = []
        self._plans: dict[str, Decision] = {}
        self._last: dict[Hashable, tuple[Hashable, Decision | None]] = {}

    def add(self, entry: Decision) -> None:
        """Append an entry, or count it if it repeats an earlier one."""
        if entry["what"] in ("next", "run", "dropped") or entry.get("type") == "DELETED":
            self._drop(self._plans.pop(entry["controller"], None))
        if entry["what"] == "next":
            self._plans[entry["controller"]] = entry
            self.decisions.append(entry)
        elif entry["what"] == "event" and entry["by"] != "write-echo":
            self._last.clear()
            self.decisions.append(entry)
        else:
            self._add_unless_repeated(entry)

    def _add_unless_repeated(self, entry: Decision) -> None:
        same = _repeat_key(entry)
        # Compare a run with the controller's previous run, and other decisions with any equal one.
        place = ("run", entry["controller"]) if entry["what"] == "run" else same
        before, repetition = self._last.get(place, (None, None))
        if before != same:
            self._last[place] = same, None
        elif entry["what"] == "event" or (entry["what"] == "write" and not entry["sent"]):
            return  # a repeated no-op is not worth a line
        else:
            self._drop(repetition)
            entry = {**entry, "repeats": 1 + (repetition["repeats"] if repetition is not None else 0)}
            self._last[place] = same, entry
        self.decisions.append(entry)

    def _drop(self, decision: Decision | None) -> None:
        if decision is not None:
            self.decisions.remove(decision)


def _relevant(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """Yield the entries of an object's history that are worth showing, with what the other entries say about them."""
    for entry in _with_subjects(_with_sources(_with_rejections(decisions))):
        # A request that was due at once is shown as its run.
        if not (entry["what"] == "request" and entry["added"] in _AS_ASKED and not entry["due_in"]):
            yield entry


def _with_rejections(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """Mark each event whose request the queue has rejected."""
    for entry, following in itertools.pairwise([*decisions, {}]):
        is_next_rejected = following.get("added") in ("refused", "discarded")
        if entry["what"] == "event" and is_next_rejected and following["controller"] == entry["controller"]:
            entry = {**entry, "queued": False}
        yield entry


def _with_sources(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """Extend each run with the secondary objects whose changes have caused it."""
    requests: list[Decision] = []
    for entry in decisions:
        if "source" in entry:
            requests.append(entry)
        elif entry["what"] == "run" and "SECONDARY" in entry["trigger"]:
            # A request that arrived during this run belongs to the next one.
            began = _start_of(entry)
            causes = [
                other for other in requests if other["controller"] == entry["controller"] and other["at"] <= began
            ]
            requests = [other for other in requests if other not in causes]
            entry = {**entry, "sources": tuple(dict.fromkeys(other["source"] for other in causes))}
            entry["more_sources"] = sum(other.get("more_sources", 0) for other in causes)
        yield entry


def _with_subjects(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """Extend each past and planned run with the kind of handler that it calls, and with a deletion as its cause."""
    deleted: dict[str, float] = {}
    subjects: dict[str, str] = {}  # the kind of handler that each controller called last
    for entry in decisions:
        if entry["what"] == "event":
            deleted[entry["controller"]] = entry["at"] if entry["type"] == "DELETED" else math.inf
        elif entry["what"] == "run":
            is_gone = _start_of(entry) >= deleted.get(entry["controller"], math.inf)
            if is_gone and entry["trigger"] == ["MODIFIED"]:
                entry = {**entry, "trigger": ["DELETED"]}
            subject = "finalizer" if entry.get("finalizing") else "delete handler" if is_gone else "reconcile"
            named = f"{subject} {one_line(entry['finalizer'])}" if "finalizer" in entry else subject
            entry = {"subject": named, **entry}  # a kopf handler has its own
            subjects[entry["controller"]] = subject
        elif entry["what"] == "next":
            subject = subjects.get(entry["controller"], "reconcile")
            entry = {**entry, "subject": subject if subject == "reconcile" else f"{subject} call"}
        yield entry


def _start_of(run: Decision) -> float:
    return float(run["at"] - run["duration"] + _ROUNDING)


def _repeat_key(entry: Decision) -> Hashable:
    """Return a key that is equal for two entries of an object's history if one merely repeats the other."""
    names = ("what", "controller", "type", "outcome", "message", "verb", "resource", "subresource", "sent", "why")
    writes = tuple(tuple(one.values()) for one in entry.get("writes") or entry.get("children", ()))
    return (writes, *(entry.get(name) for name in (*names, "sources", "subject", "more", "more_deletions")))


def _prefixes(decisions: Iterable[Decision]) -> dict[str, str]:
    """Return the "name: " prefix of each controller's lines, or "" if there is only one controller."""
    found = {entry["controller"] for entry in decisions if "controller" in entry}
    return {name: f"{name}: " if len(found) > 1 else "" for name in found}


def _line(entry: Decision, prefixes: dict[str, str]) -> Line:
    tone, sentence = _SENTENCES.get(entry["what"], ("event", str))
    text = sentence(entry)
    text = prefixes.get(entry.get("controller", ""), "") + text[:1].upper() + text[1:]
    if entry["what"] == "next":
        return Line(entry["at_wall"], tone, text, _after(entry["at_wall"], entry["due_in"]))
    if entry["what"] == "run":
        tone = entry["outcome"]
    elif entry["what"] == "event" and not entry["accepted"] and entry["by"] != "write-echo":
        tone = "ignored"
    return Line(entry["at_wall"], tone, text)


def _after(moment: str, seconds: float) -> str:
    return (datetime.datetime.fromisoformat(moment) + datetime.timedelta(seconds=seconds)).isoformat()


_EVENTS = {"ADDED": "object first seen", "UPDATED": "object updated", "DELETED": "object deleted"}


def _event(entry: Decision) -> str:
    what: str = _EVENTS.get(entry["type"]) or entry["type"]
    old, new = entry.get("generations") or (None, None)
    if None not in (old, new) and old != new:
        what = f"generation {old} -> {new}"
    if entry["accepted"] and (entry["type"] == "DELETED" or not entry.get("queued", True)):
        return what  # the delete handler's run, or the reason why nothing was queued, has its own line
    if entry["accepted"]:
        return f"{what}: reconcile queued"
    if entry["by"] == "write-echo":
        return "update ignored: caused by this controller"
    if entry["by"] != "default":
        return f"{what}: ignored by the filter {entry['by']}"
    if not (changed := entry.get("changed")):
        return f"{what}: ignored by the default filters, because no relevant field changed"
    return f"update ignored by the default filters: only {join_names(changed)} changed, not the spec"


def _request(entry: Decision) -> str:
    why = describe_triggers(entry["trigger"], [entry["source"]] if "source" in entry else ())
    match entry["added"]:
        case "refused":
            text = f"request rejected ({why}): the operator is stopping or is not the leader"
        case "discarded":
            text = f"request dropped ({why}): the object was already being reconciled"
        case added if added in _AS_ASKED:
            text = f"reconcile scheduled in {duration(entry['due_in'])} because {why}"
        case _:
            text = f"request merged into one that was already queued ({why})"
    return text + _times(entry)


def _run(entry: Decision) -> str:
    failed = entry["outcome"] == "failure"
    why = describe_triggers(entry["trigger"], entry.get("sources", ()), entry.get("more_sources", 0))
    again = " again" if "RETRY" in entry["trigger"] else ""
    how = f"failed{again}: {one_line(entry['message'])}" if failed else entry["outcome"]
    if entry["outcome"] == "throttled":
        how = f"throttled, because {one_line(entry['message'])}"
    subject = entry["subject"]
    if (repeats := entry.get("repeats")) is None:
        attempt = f" (attempt {entry['attempt']})" if entry["attempt"] > 1 else ""
        ran = f"{subject} ran for {duration(entry['duration'])}{attempt} because {why}"
        return f"{ran}, and {how}" if failed else f"{ran}: {how}"
    if failed:
        attempts = "1 more attempt" if repeats == 1 else f"{repeats} more attempts"
        return f"{attempts} failed with the same error; the last was attempt {entry['attempt']}"
    runs = "once more" if repeats == 1 else f"{repeats} more times, most recently"
    return f"{subject} ran {runs} because {why}: {how}"


def _write(entry: Decision) -> str:
    what = f"{entry['verb']} of {entry['resource']}" + (f"/{entry['subresource']}" if entry["subresource"] else "")
    return f"{what} was sent{_times(entry)}" if entry["sent"] else f"{what} was not sent: it {entry['why']}"


_DONE = {"apply": "applied", "create": "created", "delete": "deleted", "patch": "patched", "replace": "replaced"}


def _writes(entry: Decision) -> str:
    if (write := entry.get("write")) is None:
        more, deletions = entry["more"], entry["more_deletions"]
        including = f", including {deletions} deletion{'s' if deletions > 1 else ''}" if deletions else ""
        return f"and {more} more write{'s' if more > 1 else ''} to other objects{including}{_times(entry)}"
    target = _target(write)
    target = one_line(f"the {write['subresource']} of {target}" if write["subresource"] else target)
    if not write["confirmed"]:
        return f"tried to {write['verb']} {target}; the outcome is unknown{_times(entry)}"
    return f"{_DONE.get(write['verb'], write['verb'])} {target}{_times(entry)}"


def _skipped_applies(entry: Decision) -> str:
    count = len(entry["children"]) + entry["more"]
    names = ", ".join(map(_target, entry["children"])) + (f" and {entry['more']} more" if entry["more"] else "")
    applies = "1 apply" if count == 1 else f"{count} applies"
    return f"skipped {applies} that would change nothing: {one_line(names)}{_times(entry)}"


def _target(write: Decision) -> str:
    return f"{write['kind']} {'/'.join(filter(None, (write['namespace'], write['name'])))}"


def _next(entry: Decision) -> str:
    attempt = f" (attempt {entry['attempt']})" if entry["attempt"] > 1 else ""
    return f"next {entry['subject']}{attempt}, because {describe_triggers(entry['trigger'])}, at"


def _delayed(entry: Decision) -> str:
    return f"reconcile delayed by {duration(entry['due_in'])}, because {entry['why']}{_times(entry)}"


def _dropped(entry: Decision) -> str:
    return f"reconcile skipped: {entry['why']}{_times(entry)}"


def _warning(entry: Decision) -> str:
    return f"warning: {one_line(entry['message'])}{_times(entry)}"


def _times(entry: Decision) -> str:
    repeats = entry.get("repeats")
    return "" if repeats is None else " (once more)" if repeats == 1 else f" ({repeats} more times)"


_SENTENCES: dict[str, tuple[str, Callable[[Decision], str]]] = {
    "event": ("event", _event),
    "request": ("request", _request),
    "run": ("run", _run),
    "write": ("write", _write),
    "writes": ("write", _writes),
    "skipped_applies": ("ignored", _skipped_applies),
    "next": ("next", _next),
    "delayed": ("request", _delayed),
    "dropped": ("ignored", _dropped),
    "warning": ("warning", _warning),
}
