"""Compare the calls that a fake has recorded with those of the run without faults."""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import datetime
import itertools
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any
from unittest.mock import NonCallableMock

from opkit.testing._search.fakes import Path, members_of

_ADDRESS = re.compile(r" at 0x[0-9a-f]+| id='\d+'")
_MAX_FIELDS = 2000


@dataclasses.dataclass(slots=True, eq=False)
class FakeCall:
    """Hold an item that a fake has recorded in a step of the test."""

    item: Any
    step: int
    runs: set[tuple[str, str]]
    """The UIDs and handlers of that step, any of which may have made this call."""
    fields: dict[Path, str]
    random: set[Path] = dataclasses.field(default_factory=set)
    timed: set[Path] = dataclasses.field(default_factory=set)
    """The fields that differ if the test starts at another time, including the random ones."""

    def differences(self, other: FakeCall) -> set[Path]:
        return {path for path, _ in self.fields.items() ^ other.fields.items()}

    def resembles(self, usual: FakeCall) -> bool:
        return self.differences(usual) <= usual.random | usual.timed

    def identity(self, usual: Sequence[FakeCall]) -> object:
        """Return what a repeat of this call has in common with it: all but the time."""
        times = next((call.timed - call.random for call in usual if self.resembles(call)), ())
        return frozenset(field for field in self.fields.items() if field[0] not in times)


def fields_of(item: object) -> dict[Path, str]:
    """Return the values in a recorded call, in a form that can be compared between runs."""
    try:
        return dict(itertools.islice(_leaves(item, (), ()), _MAX_FIELDS))
    except Exception:  # the `repr` of an argument may raise anything
        return {(): type(item).__name__}


def _leaves(original: Any, path: Path, parents: tuple[int, ...]) -> Iterator[tuple[Path, str]]:
    value = _essence(original)
    members = {} if callable(value) or id(original) in parents else members_of(value)
    for name, member in members.items():
        yield from _leaves(member, (*path, name), (*parents, id(original)))
    if not members:
        yield path, "" if isinstance(value, datetime.datetime) else _ADDRESS.sub("", repr(value))


def _essence(value: Any) -> Any:
    """Return a value without what differs in a repeat: an HTTP response, and a stored object's status and metadata."""
    if isinstance(value, tuple):
        value = value[0] if getattr(type(value), "_fields", ())[:1] == ("request",) else list(value)
    if isinstance(value, Mapping):
        uid = value["metadata"].get("uid") if "apiVersion" in value and "metadata" in value else None
        return {**value, "metadata": uid, "status": None} if uid else dict(value)
    if not isinstance(value, NonCallableMock) and hasattr(value, "method") and hasattr(value, "url"):
        body = getattr(value, "body", None) or getattr(value, "_content", None)
        with contextlib.suppress(TypeError, ValueError):
            body = json.loads(body or "")
        return [value.method, str(value.url), dict(getattr(value, "headers", {})), body]
    return value


def without_repeats(
    found: Sequence[FakeCall], wanted: Sequence[FakeCall], earlier: Collection[FakeCall], usual: Sequence[FakeCall]
) -> tuple[list[FakeCall], list[FakeCall]]:
    """
    Return an attempt's calls that are `wanted`, in that order and number, and the different ones that it has added.

    A repeat of an `earlier` call of the attempt is left out too. `usual` are all calls of the run without faults.
    """
    groups = collections.defaultdict(list)
    for call in found:
        groups[call.identity(usual)].append(call)
    identities = [call.identity(usual) for call in wanted]
    partners = {identity: groups.pop(identity) for identity in identities if identity in groups}
    matched = []
    for index, (model, identity) in enumerate(zip(wanted, identities, strict=True)):
        if identity not in partners:  # the attempt has other random values
            similar = next((key for key, group in groups.items() if group[0].resembles(model)), None)
            partners[identity] = groups.pop(similar, [])
        group = partners[identity]
        if (number := identities[:index].count(identity)) < len(group):
            matched.append(group[number])
        elif sum(call.step >= model.step for call in group) >= len({uid for uid, _ in model.runs} or {None}):
            matched.append(group[-1])  # the run without faults has more repeats than the attempt
    # A fault changes the order of objects and handlers. The order in which one handler begins its calls is its own.
    firsts = [found.index(group[0]) for identity in dict.fromkeys(identities) if (group := partners[identity])]
    if firsts != sorted(firsts) and len({run for model in wanted for run in model.runs}) == 1:
        matched.sort(key=found.index)
    known = {call.identity(usual) for call in earlier}
    return matched, [group[0] for identity, group in groups.items() if identity not in known]
