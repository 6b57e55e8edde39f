"""Compare the calls that a fake has recorded with those of the run without faults."""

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

from _pytest._io.saferepr import saferepr

from opkit._crd.library_objects import is_library_object, library_json
from opkit._crd.objects import Object
from opkit.testing._fakes import Path, members_of

_ADDRESS = re.compile(r" at 0x[0-9a-f]+| id='\d+'")
_MAX_FIELDS = 2000
_MAX_DEPTH = 20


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
        """Return what a repeat of this call has in common with it: all but times and random headers."""
        model = next((call for call in usual if self.resembles(call)), self)
        headers = {path for path in model.random if path[-2:-1] == ("headers",) and "idempot" not in str(path).lower()}
        ignored = (model.timed - model.random) | headers
        return frozenset(field for field in self.fields.items() if field[0] not in ignored)


def fields_of(item: object) -> dict[Path, str]:
    """Return the values in a recorded call, in a form that can be compared between runs."""
    return dict(itertools.islice(_leaves(item, (), ()), _MAX_FIELDS))


def _leaves(original: Any, path: Path, parents: tuple[int, ...]) -> Iterator[tuple[Path, str]]:
    value = original
    members = {}
    is_code = (callable(value) or isinstance(value, NonCallableMock)) and not isinstance(value, tuple)
    if not is_code and id(value) not in parents and len(parents) < _MAX_DEPTH:
        with contextlib.suppress(Exception):  # the attributes of an argument may raise anything
            value = _plain(original)
        members = dict(members_of(value))
    # The operator's own writes change a stored object's metadata and status between two runs.
    if _is_stored(members):
        members = {name: members.get(name) for name in ("namespace", "name", "uid")}
    elif _is_stored(members_of(members.get("metadata"))):
        members.pop("status", None)
    for name, member in members.items():
        yield from _leaves(member, (*path, name), (*parents, id(original)))
    if not members:
        yield path, "" if isinstance(value, datetime.datetime) else _ADDRESS.sub("", saferepr(value, maxsize=None))


def _is_stored(metadata: Mapping[Any, Any]) -> bool:
    return bool(metadata.get("resourceVersion") or metadata.get("resource_version"))


def _plain(value: Any) -> Any:
    """Return a typed object, JSON or an HTTP request as plain data. A recorded response is left out."""
    if isinstance(value, tuple):
        value = value[0] if getattr(type(value), "_fields", ())[:1] == ("request",) else list(value)
    if isinstance(value, Mapping | Object):
        items = (value.body if isinstance(value, Object) else value).items()
        return {key: dict(item) if isinstance(item, Mapping) else item for key, item in items}
    if is_library_object(value):
        return library_json(value)
    if isinstance(value, str | bytes) and value[:1] in ("{", b"{"):
        with contextlib.suppress(ValueError):
            return json.loads(value)
    if hasattr(value, "method") and hasattr(value, "url"):
        headers = {name.lower(): text for name, text in getattr(value, "headers", {}).items()}
        body = getattr(value, "body", None) or getattr(value, "_content", None)
        if isinstance(body, bytes) and (boundary := headers.get("content-type", "").partition("boundary=")[2]):
            body = body.replace(boundary.encode(), b"")
        return {"method": value.method, "url": str(value.url), "headers": headers, "body": body}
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
    if _is_reordered(found, wanted, [partners[identity] for identity in dict.fromkeys(identities)]):
        matched.sort(key=found.index)
    known = {call.identity(usual) for call in earlier}
    return matched, [group[0] for identity, group in groups.items() if identity not in known]


def _is_reordered(found: Sequence[FakeCall], wanted: Sequence[FakeCall], groups: Sequence[list[FakeCall]]) -> bool:
    """Return whether one handler has begun its calls in another order. `groups` has the repeats of each wanted call."""
    # A fault may change the order of objects and handlers, but not the order within one handler.
    firsts = [found.index(group[0]) for group in groups if group]
    return firsts != sorted(firsts) and len({run for model in wanted for run in model.runs}) == 1
