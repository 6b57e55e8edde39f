"""
Record each object's recent history for `opkit explain`: filter results, queued and finished reconciles, and writes.

Each entry, called a decision, is stored as a tuple, which is cheap enough for every event, and is rendered only on
demand. Object bodies are never kept.
"""

import itertools
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from opkit._core.api.body import Raw
from opkit._core.bounded_dict import BoundedDict
from opkit._core.reconcile.report import Report, run_id
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.predicates.defaults import ignored_parts
from opkit._runtime.observers.observer import Observer, Write

KEPT = 50
"""The number of history entries that are kept per object for `opkit explain`."""

_FULL = KEPT + 10  # trim in batches, not after every decision

_CHANGES = 5
"""The number of updates by other clients that always stay in an object's history. Retries would soon push them out."""

_WRITES = 10
"""The number of consecutive writes to other objects that are named. Deletions come first, up to twice as many."""

_SOURCES = 10
"""The number of consecutive requests by secondary objects that are kept. The last one counts any further requests."""

_GONE = 200
"""The number of most recently deleted objects per kind whose history is kept for `opkit explain`."""

# The field names of each kind of decision, which follow (at, kind) in its tuple.
_FIELDS: dict[str, tuple[str, ...]] = {
    "event": ("type", "controller", "accepted", "by", "changed"),
    "request": ("controller", "trigger", "added", "due_in", "attempt"),
    "run": ("controller", "handler", "attempt", "trigger", "outcome", "duration", "message", "run", "finalizing"),
    "write": ("verb", "resource", "subresource", "sent", "why"),
    "writes": ("controller", "writes", "more", "more_deletions"),
    "skipped_applies": ("controller", "children", "more"),
    "next": ("controller", "due_in", "trigger", "attempt"),
    "delayed": ("controller", "due_in", "why"),
    "dropped": ("controller", "why"),
    "warning": ("message",),
}

_NO_PROGRESS = frozenset({"event", "request", "writes", "skipped_applies"})

Decision = tuple[Any, ...]

Child = tuple[str, str | None, str | None]
"""A kind, a namespace and a name."""


class OtherWrite(NamedTuple):
    """Describe a reconcile's write to another object, such as a child."""

    verb: str
    kind: str
    namespace: str | None
    name: str | None
    subresource: str | None
    confirmed: bool


class DecisionLog(Observer):
    """Keep the recent watch events, reconciles and writes of each object of one kind, for `opkit explain`."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._decisions: dict[str, list[Decision]] = {}
        self._gone: BoundedDict[str, list[Decision]] = BoundedDict(_GONE)
        self._names_of_gone: BoundedDict[str, str] = BoundedDict(_GONE)

    def on_event(self, uid: str, type: str, controller: str, accepted: bool, by: str) -> None:
        decisions = self._decisions.get(uid)
        if decisions is None:  # a new object, or one that has reappeared
            decisions = self._decisions[uid] = self._gone.pop(uid, [])
        decisions.append((self._now(), "event", type, controller, accepted, by, ()))
        if len(decisions) > _FULL:
            _cut(decisions)

    def on_ignored(self, uid: str, new: Raw, old: Raw) -> None:
        if decisions := self._decisions.get(uid):
            decisions[-1] = (*decisions[-1][:-1], ignored_parts(new, old))

    def note_generations(self, uid: str, old: int, new: int) -> None:
        """Add the old and the new generation to an object's last event. Call this after `on_ignored`."""
        if (decisions := self._decisions.get(uid)) and decisions[-1][1] == "event":
            decisions[-1] += (old, new)

    def on_request(
        self, uid: str, controller: str, triggers: frozenset[Trigger], added: str, due_in: float, attempt: int
    ) -> None:
        if (decisions := self._decisions.get(uid)) is not None:
            decisions.append((self._now(), "request", controller, triggers, added, due_in, attempt))
            if len(decisions) > _FULL:
                _cut(decisions)

    def note_source(self, uid: str, resource: str, namespace: str | None, name: str) -> None:
        """Record which secondary object's change caused the reconcile that was just queued for an object."""
        if not (decisions := self._decisions.get(uid)) or decisions[-1][1] != "request":
            return
        request = decisions.pop()
        # Deleting many children queues a request for each, which would push out the rest of the history.
        places = [at for at in _since_progress(decisions) if len(decisions[at]) > 7 and decisions[at][1] == "request"]
        places = [at for at in places if decisions[at][2] == request[2]]
        if len(places) < _SOURCES:
            decisions.append((*request[:7], resource, namespace, name, 0))
        else:
            last = decisions[places[0]]
            decisions[places[0]] = (*last[:-1], last[-1] + 1)

    def note_write(self, uid: str, controller: str, write: OtherWrite) -> None:
        """Add a write to another object to the history of the reconciled one. Consecutive writes share one entry."""
        decisions = self._decisions.get(uid)
        if decisions is None and (decisions := self._gone.get(uid)) is None:
            return
        writes: tuple[OtherWrite, ...] = ()
        more = more_deletions = 0
        if (place := _place_of("writes", controller, decisions)) is not None:
            *_, writes, more, more_deletions = decisions.pop(place)
        if len(writes) < _WRITES:
            writes += (write,)
        elif write.verb != "delete":
            more += 1
        elif others := [at for at, one in enumerate(writes) if one.verb != "delete"][1:]:
            writes, more = (*writes[: others[-1]], *writes[others[-1] + 1 :], write), more + 1
        elif len(writes) < 2 * _WRITES:
            writes += (write,)
        else:
            more, more_deletions = more + 1, more_deletions + 1
        self._note(uid, "writes", controller, _shared(writes, decisions, "writes"), more, more_deletions)

    def note_skipped_applies(self, uid: str, controller: str, children: tuple[Child, ...]) -> None:
        """Add children to the applies that an object's current reconcile has skipped."""
        if (decisions := self._decisions.get(uid)) is None:
            return
        more = 0
        if (place := _place_of("skipped_applies", controller, decisions)) is not None:
            _, _, _, earlier, more = decisions.pop(place)
            children = earlier + children
        named = _shared(children[:_WRITES], decisions, "skipped_applies")
        self._note(uid, "skipped_applies", controller, named, more + len(children) - len(named))

    def knows(self, uid: str) -> bool:
        """Return whether an object has a history, even if it was deleted."""
        return uid in self._decisions or uid in self._gone

    def on_run(self, uid: str, controller: str, attempt: int, triggers: frozenset[Trigger], report: Report) -> None:
        if report.is_skipped:
            self._note(uid, "dropped", controller, report.why)
            return
        run = report.subject.run if report.subject is not None else 0
        outcome = (report.outcome, report.duration, report.why)
        finalizing = report.finalizer or report.finalizing  # one field for both, because every object keeps many runs
        self._note(uid, "run", controller, report.handler, attempt, triggers, *outcome, run, finalizing)

    def on_next(self, uid: str, controller: str, due_in: float, triggers: frozenset[Trigger], attempt: int) -> None:
        self._note(uid, "next", controller, due_in, triggers, attempt)

    def note_delay(self, uid: str, controller: str, due_in: float, why: str) -> None:
        """Record that an object's reconcile was due, but must wait."""
        self._note(uid, "delayed", controller, due_in, why)

    def on_settled_write(self, uid: str, write: Write, sent: bool, why: str) -> None:
        if uid in self._decisions or uid in self._gone:  # most children have no history
            self._note(uid, "write", write.verb, write.resource, write.subresource, sent, why)

    def on_warning(self, uid: str, message: str) -> None:
        self._note(uid, "warning", message)

    def _note(self, uid: str, kind: str, *details: Any) -> None:
        decisions = self._decisions.get(uid)
        # A delete handler runs after its object's history has moved to `_gone`.
        if decisions is None and (decisions := self._gone.get(uid)) is None:
            return  # the object was forgotten, or no controller has seen it
        decisions.append((self._now(), kind, *details))
        if len(decisions) > _FULL:
            _cut(decisions)

    def open(self, uid: str) -> None:
        """Start the history of an object that was taken over from another replica, and so has no event."""
        self._decisions.setdefault(uid, [])

    def close(self, uid: str, name: str) -> None:
        """Archive a deleted object's history, so that `opkit explain` can still find it by name for a while."""
        decisions = self._decisions.pop(uid, None)
        if decisions is None:
            return
        self._gone[uid] = decisions
        self._names_of_gone.pop(name, None)
        self._names_of_gone[name] = uid

    def explain_gone(self, name: str) -> list[dict[str, Any]]:
        """Return the history of the last deleted object with this `namespace/name`."""
        return self.explain(self._names_of_gone.get(name, ""))

    def gone(self) -> list[str]:
        """Return the names of the deleted objects whose history is still kept for `opkit explain`."""
        return [name for name, uid in self._names_of_gone.items() if self.knows(uid)]

    def explain(self, uid: str) -> list[dict[str, Any]]:
        """Return an object's history, oldest first. Each `at` is in monotonic seconds."""
        decisions = list(self._decisions.get(uid) or self._gone.get(uid) or ())
        _cut(decisions)
        return [_render(decision) for decision in decisions]

    def __len__(self) -> int:
        """Return the number of existing objects that have a recorded history."""
        return len(self._decisions)


def _since_progress(decisions: list[Decision]) -> Iterator[int]:
    """Yield the positions of the trailing events, requests and writes or skips of other objects, newest first."""
    for place in reversed(range(len(decisions))):
        if decisions[place][1] not in _NO_PROGRESS:
            return
        yield place


def _place_of(kind: str, controller: str, decisions: list[Decision]) -> int | None:
    """Return the position of a controller's entry of this kind among those that `_since_progress` yields."""
    place = len(decisions) - 1
    while place >= 0 and (found := decisions[place])[1] in _NO_PROGRESS:
        if found[1] == kind and found[2] == controller:
            return place
        place -= 1
    return None


def _shared[T](writes: tuple[T, ...], decisions: list[Decision], kind: str) -> tuple[T, ...]:
    """Reuse the records in the previous entry of this kind, because most reconciles repeat their writes."""
    for decision in reversed(decisions):
        if decision[1] == kind:
            known: tuple[T, ...] = decision[3]
            if known == writes:
                return known
            return tuple([known[known.index(one)] if one in known else one for one in writes])
    return writes


def _cut(decisions: list[Decision]) -> None:
    """Trim a history to its latest entries, but keep the latest updates by other clients."""
    begin = len(decisions) - KEPT
    if begin <= 0:
        return
    # Search backwards: the hot case is frequent updates, where the search ends early.
    newest = (place for place in reversed(range(len(decisions))) if _is_change(decisions[place]))
    changes = sorted(itertools.islice(newest, _CHANGES))
    while (older := sum(place < begin for place in changes)) + len(decisions) - begin > KEPT:
        begin += 1
    decisions[:begin] = [decisions[place] for place in changes[:older]]


def _is_change(decision: Decision) -> bool:
    """Return whether an entry in an object's history records an update by another client."""
    return bool(decision[1] == "event" and decision[2] == "UPDATED" and decision[5] != "write-echo")


def _render(decision: Decision) -> dict[str, Any]:
    at, kind, *details = decision
    record: dict[str, Any] = {"at": at, "what": kind}
    if kind == "request" and len(details) > len(_FIELDS[kind]):
        *details, resource, namespace, source, more = details
        if more:
            record["more_sources"] = more
        record["source"] = f"{resource} {namespace}/{source}" if namespace else f"{resource} {source}"
    elif kind == "event" and len(details) > len(_FIELDS[kind]):
        *details, old, new = details
        record["generations"] = [old, new]
    for name, value in zip(_FIELDS[kind], details, strict=True):
        record[name] = sorted(str(item) for item in value) if isinstance(value, frozenset) else _plain(value)
    if kind == "writes":
        record["writes"] = [one._asdict() for one in details[1]]
    elif kind == "skipped_applies":
        record["children"] = [dict(zip(("kind", "namespace", "name"), one, strict=True)) for one in details[1]]
    elif kind == "run":
        record["run"] = run_id(record["run"]) if record["run"] else None
        if isinstance(record["finalizing"], str):
            record |= {"finalizing": True, "finalizer": record["finalizing"]}
    return record


def _plain(value: Any) -> Any:
    if isinstance(value, tuple):
        return [str(item) for item in value]
    return value if value is None or isinstance(value, (bool, int, float)) else str(value)
