"""
Told: the decisions about an object as sentences, for the command line and the page.

Takes decisions as plain data, oldest first; gives lines with their times. What repeats itself, as a failure that is
retried again and again, is told once, with the last time. Whatever somebody else does to the object begins anew: what
followed from it is told, though the same has happened before.
"""

from __future__ import annotations

import datetime
import math
from collections.abc import Callable, Hashable, Iterable, Iterator
from typing import Any, NamedTuple

from opkit._endpoints.status.formatting import because, duration, listed, one_line

Decision = dict[str, Any]

# What became of a request that is due when it was asked for: also if a later one was planned already.
_AS_ASKED = ("scheduled", "merged-earlier")

# Seconds by which the beginning of a run can seem too early.
_ROUNDING = 0.001


class Line(NamedTuple):
    """One sentence. Times are ISO 8601, since whoever reads them may be in another time zone."""

    at: str
    tone: str
    """What it is about: `event`, `ignored`, `request`, `write`, `next` or `warning`; of a run, how it ended."""
    text: str
    until: str | None = None
    """The moment that ends the sentence, if one does."""


def told(decisions: Iterable[Decision]) -> list[Line]:
    """A line for each decision that still says something."""
    story = _Story()
    for decision in _telling(decisions):
        story.add(decision)
    return [_line(one, _names(story.decisions)) for one in story.decisions]


class _Story:
    """
    The decisions, without repetitions, and without plans that something has come of.

    Those that repeat an earlier one are a single one with their number (`repeats`), at the time of the last.
    """

    def __init__(self) -> None:
        self.decisions: list[Decision] = []
        self._plans: dict[str, Decision] = {}
        self._last: dict[Hashable, tuple[Hashable, Decision | None]] = {}

    def add(self, one: Decision) -> None:
        """Go on with this decision."""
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
        # Runs in a row are compared, and of all else whatever was like it.
        place = ("run", one["controller"]) if one["what"] == "run" else same
        before, repetition = self._last.get(place, (None, None))
        if before != same:
            self._last[place] = same, None
        elif one["what"] == "event" or (one["what"] == "write" and not one["sent"]):
            return  # nothing has come of it once more
        else:
            self._drop(repetition)
            one = {**one, "repeats": 1 + (repetition["repeats"] if repetition is not None else 0)}
            self._last[place] = same, one
        self.decisions.append(one)

    def _drop(self, decision: Decision | None) -> None:
        if decision is not None:
            self.decisions.remove(decision)


def _telling(decisions: Iterable[Decision]) -> Iterator[Decision]:
    """Those that say something, with the deletion as the reason for what a delete handler does: no trigger is."""
    deleted: dict[str, float] = {}
    requests: list[Decision] = []
    for one in decisions:
        if "source" in one:
            requests.append(one)
        elif one["what"] == "run" and "SECONDARY" in one["trigger"]:
            # A request that arrived during this run belongs to the next one.
            began = one["at"] - one["duration"] + _ROUNDING
            causes = [other for other in requests if other["controller"] == one["controller"] and other["at"] <= began]
            requests = [other for other in requests if other not in causes]
            one = {**one, "sources": tuple(dict.fromkeys(other["source"] for other in causes))}
        if one["what"] == "request" and one["added"] in _AS_ASKED and not one["due_in"]:
            continue  # the run itself is the next that is told
        if one["what"] == "event":
            deleted[one["controller"]] = one["at"] if one["type"] == "DELETED" else math.inf
        elif one["what"] == "run" and one["trigger"] == ["MODIFIED"]:
            began = one["at"] - one["duration"] + _ROUNDING
            if began >= deleted.get(one["controller"], math.inf):
                one = {**one, "trigger": ["DELETED"]}
        yield one


def _sameness(one: Decision) -> Hashable:
    """What a decision has in common with those that say the same."""
    names = ("what", "controller", "type", "outcome", "message", "verb", "resource", "subresource", "sent", "why")
    return tuple(one.get(name) for name in (*names, "sources"))


def _names(decisions: Iterable[Decision]) -> dict[str, str]:
    """What the handler of each controller is called: where there is one alone, it needs no name."""
    found = {one["controller"] for one in decisions if "controller" in one}
    return {name: f"the handler of {name}" if len(found) > 1 else "the handler" for name in found}


def _line(one: Decision, names: dict[str, str]) -> Line:
    tone, sentence = _SENTENCES.get(one["what"], ("event", lambda one, who: str(one)))
    text = sentence(one, names.get(one.get("controller", ""), ""))
    text = text[:1].upper() + text[1:]
    if one["what"] == "next":
        return Line(one["at_wall"], tone, text, _after(one["at_wall"], one["due_in"]))
    if one["what"] == "run":
        tone = one["outcome"]
    elif one["what"] == "event" and not one["accepted"] and one["by"] != "write-echo":
        tone = "ignored"
    return Line(one["at_wall"], tone, text)


def _after(moment: str, seconds: float) -> str:
    return (datetime.datetime.fromisoformat(moment) + datetime.timedelta(seconds=seconds)).isoformat()


_EVENTS = {"ADDED": "it was seen for the first time", "UPDATED": "it changed", "DELETED": "it was deleted"}


def _event(one: Decision, who: str) -> str:
    what = _EVENTS.get(one["type"], one["type"])
    if one["accepted"] and one["type"] == "DELETED":
        return f"{what}, as {who} has seen"  # whether it has a handler for that is told by its run
    if one["accepted"]:
        return f"{what}: {who} is to run"
    if one["by"] == "write-echo":
        return f"{what}, as {who} has written it: that needs no run"
    if one["by"] != "default":
        return f"{what}: {who} does not run, since the filter {one['by']} refused that"
    if not (changed := one.get("changed")):
        return f"{what}, but nothing that {who} looks at: it does not run (default filters)"
    return f"only its {listed(changed)} changed: {who} runs only for changes of the spec (default filters)"


def _request(one: Decision, who: str) -> str:
    why = because(one["trigger"], [one["source"]] if "source" in one else ())
    match one["added"]:
        case "refused":
            text = f"a run of {who} was refused ({why}): the operator stops, or another replica leads"
        case "discarded":
            text = f"a run of {who} was dropped ({why}): the object was being reconciled"
        case added if added in _AS_ASKED:
            text = f"{who} is to run in {duration(one['due_in'])} because {why}"
        case _:
            text = f"{why}: that became part of a run of {who} that was due anyway"
    return text + _times(one)


def _run(one: Decision, who: str) -> str:
    failed, why = one["outcome"] == "failure", because(one["trigger"], one.get("sources", ()))
    how = f"failed: {one_line(one['message'])}" if failed else one["outcome"]
    if (repeats := one.get("repeats")) is None:
        attempt = f" (attempt {one['attempt']})" if one["attempt"] > 1 else ""
        ran = f"{who} ran for {duration(one['duration'])}{attempt} because {why}"
        return f"{ran}, and {how}" if failed else f"{ran}: {how}"
    if failed:
        attempts = "1 more attempt" if repeats == 1 else f"{repeats} more attempts"
        return f"{attempts} of {who} failed in the same way, the last one was attempt {one['attempt']}"
    runs = "once more" if repeats == 1 else f"{repeats} more times, the last time"
    return f"{who} ran {runs} because {why}: {how}"


def _write(one: Decision, who: str) -> str:
    what = f"{one['verb']} of {one['resource']}" + (f"/{one['subresource']}" if one["subresource"] else "")
    return f"{what} was sent{_times(one)}" if one["sent"] else f"{what} was not sent: it {one['why']}"


def _next(one: Decision, who: str) -> str:
    attempt = f" (attempt {one['attempt']})" if one["attempt"] > 1 else ""
    return f"{who} is to run next{attempt}, because {because(one['trigger'])}, at"


def _dropped(one: Decision, who: str) -> str:
    return f"{who} had nothing to do: {one['why']}{_times(one)}"


def _warning(one: Decision, who: str) -> str:
    return f"warning: {one_line(one['message'])}{_times(one)}"


def _times(one: Decision) -> str:
    repeats = one.get("repeats")
    return "" if repeats is None else " (once more)" if repeats == 1 else f" ({repeats} more times)"


_SENTENCES: dict[str, tuple[str, Callable[[Decision, str], str]]] = {
    "event": ("event", _event),
    "request": ("request", _request),
    "run": ("run", _run),
    "write": ("write", _write),
    "next": ("next", _next),
    "dropped": ("ignored", _dropped),
    "warning": ("warning", _warning),
}
