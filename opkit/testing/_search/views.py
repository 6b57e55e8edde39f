"""
Control what a test sees of the things that a fault may change: repeated calls, logs, metrics and times.

If an attempt fails, it is repeated with a view that shows these as they were without the fault. So the test's own
assertions decide, and nothing has to be guessed from their text.
"""

import collections
import contextlib
import copy
import dataclasses
import datetime
import itertools
import json
import operator
import re
import sys
import textwrap
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from types import FrameType, ModuleType
from typing import Any
from unittest import mock
from unittest.mock import NonCallableMock

import pytest
from _pytest._io.saferepr import saferepr

from opkit._crd.library_objects import is_library_object, library_json
from opkit._crd.objects import Object
from opkit.testing._callers import is_user_code
from opkit.testing._fakes import Member, Path, members_of, reachable
from opkit.testing._search.tracer import Tracer, View

Stack = tuple[tuple[str, int], ...]
Step = tuple[int, int, int]
"""The numbers of an injector, a round and a step in it."""

# The fields that the API conventions reserve for counting writes and for their times.
_BOOKKEEPING = re.compile(r"\.metadata\.(generation|resourceVersion)|.*\w(Timestamp|TransitionTime)")


_ADDRESS = re.compile(r" at 0x[0-9a-f]+| id='\d+'")
_MAX_FIELDS = 2000
_MAX_DEPTH = 20


def frames_of_test() -> list[FrameType]:
    """Return the running frames of the test, its fixtures and its helpers, the innermost first."""
    frames = []
    frame = sys._getframe(1)
    while frame.f_back is not None and frame.f_code.co_name != "runtestprotocol":
        frames += [frame] if is_user_code(frame.f_code.co_filename) else []
        frame = frame.f_back
    return frames


def stack_of_test() -> Stack:
    """Return the lines that the test is executing, which identify this place in each of its runs."""
    return tuple((frame.f_code.co_filename, frame.f_lineno) for frame in frames_of_test())


@dataclasses.dataclass(slots=True)
class _Log:
    """Hold the calls that a fake has recorded since the test last changed it or the cluster."""

    before: list[Any]
    shown: list[Any]
    round: object
    calls: list[_FakeCall] = dataclasses.field(default_factory=list)


class RecordingView(View):
    """Record the values that a test reads, and the calls of its fakes after each step."""

    def __init__(self) -> None:
        self.values: dict[object, list[Any]] = collections.defaultdict(list)
        self.calls: dict[Step, dict[Path, list[_FakeCall]]] = {}
        self._initial: dict[Path, tuple[Member, object]] = {}
        self._logs: dict[Path, _Log] = {}
        self._expected: set[Path] = set()

    def observe[T](self, name: str, value: T) -> T:
        # A running handler call is completed in place, and the test may edit a body.
        kept = list(map(copy.copy, value)) if isinstance(value, list) else value
        self.values[name, stack_of_test()].append(copy.deepcopy(value) if name.startswith("body ") else kept)
        return value

    @contextlib.contextmanager
    def step(self, tracer: Tracer) -> Iterator[None]:
        position: Step = (tracer.number, *tracer.position)
        first_call = len(tracer.controls.recorder.calls)
        members = self._members(tracer)
        self._initial = self._initial or {member.path: (member, _contents(member.value)) for member in members}
        for member in members:
            log = self._logs.get(member.path)
            items = member.items()
            if items is not None and (log is None or log.round != position[:2] or not _is_same(items, log.shown)):
                self._logs[member.path] = _Log(items, items, position[:2])
        yield
        runs = {(call.uid, call.handler) for call in tracer.controls.recorder.calls[first_call:]}
        self.calls[position] = {}
        for member in self._members(tracer):
            if (items := member.items()) is None:
                continue
            log = self._logs.get(member.path)
            if log is None or log.round != position[:2] or not _is_same(items[: len(log.shown)], log.shown):
                log = self._logs[member.path] = _Log([], [], position[:2])
            log.calls += [_FakeCall(item, position[2], runs, _fields_of(item)) for item in items[len(log.shown) :]]
            self.calls[position] |= {member.path: list(log.calls)} if log.calls else {}
            log.shown = self._show(member, log, items, position)

    def _members(self, tracer: Tracer) -> list[Member]:
        scopes: dict[object, Mapping[str, Any]] = {}
        for depth, frame in enumerate(frames_of_test()):
            scopes |= {depth: dict(frame.f_locals), frame.f_code.co_filename: frame.f_globals}
        members = list(reachable({**scopes, "handlers": tracer.controls.code.modules()}, self._expected))
        harmless = {id(member.value) for member in members if member.may_repeat}
        return [member for member in members if member.may_repeat or id(member.value) not in harmless]

    def _show(self, member: Member, log: _Log, items: list[Any], position: Step) -> list[Any]:
        return items

    def learn(self, again: RecordingView, is_delayed: bool) -> None:
        """Note which arguments differ in another run without faults."""
        for position, logs in self.calls.items():
            for path, calls in logs.items():
                for call, other in zip(calls, again.calls.get(position, {}).get(path, ()), strict=False):
                    (call.timed if is_delayed else call.random).update(call.differences(other))

    def outliving(self, again: RecordingView) -> list[str]:
        """Return the fakes that another run has found as this one has left them."""
        return [
            str(member)
            for path, (member, contents) in again._initial.items()
            if path[1:] and path in self._initial and not isinstance(member.value, ModuleType)
            if self._initial[path][0].value is member.value and self._initial[path][1] != contents
        ]


class BaselineView(RecordingView):
    """Show a test the values of the run without faults, and its fakes without their harmless repeats."""

    def __init__(self, usual: RecordingView, missed: tuple[int, int] | None) -> None:
        """Create the view. `missed` is the injector and the round whose state the operator never sees, if any."""
        super().__init__()
        self._repeating: dict[str, None] = {}
        """The names of the plain lists that have had repeats."""
        self._baseline = usual
        self._history: dict[object, tuple[Member, set[_FakeCall]]] = {}
        self.differences: dict[str, str] = {}
        """A lost or different call of each list that has one."""
        # An operator that misses a state for which it would have made calls needs other calls afterwards.
        self._missed = missed if any(logs for step, logs in usual.calls.items() if step[:2] == missed) else None
        self._incomparable: set[Path] = set()
        if self._missed is not None:
            self._expected = {path for logs in usual.calls.values() for path in logs}

    def observe[T](self, name: str, value: T) -> T:
        key = (name, stack_of_test())
        self.values[key].append(None)
        if not (values := self._baseline.values.get(key)):
            return value
        usual: T = values[min(len(self.values[key]), len(values)) - 1]
        if not name.startswith("body "):
            return copy.copy(usual)
        _copy_bookkeeping(usual, value, "")
        return value

    def explain(self) -> str:
        """Describe how the fakes differ from the run without faults."""
        # A mock records each call in several lists.
        lines = list({text: f"{name} {text}.\n" for name, text in reversed(self.differences.items())}.values())[-3:]
        if names := ", ".join(self._repeating):
            lines.append(f"Items repeat or change places in {names}. If that is harmless, use opkit.testing.CallLog.\n")
        return "".join(lines)

    def _show(self, member: Member, log: _Log, items: list[Any], position: Step) -> list[Any]:
        recorded = {step: logs.get(member.path, []) for step, logs in self._baseline.calls.items()}
        # A test that polls may take more steps than usual.
        wanted = recorded.get(
            max((step for step in recorded if (*position[:2], 0) <= step <= position), default=position), []
        )
        if not wanted and not log.calls:
            return items
        usual = list(dict.fromkeys(itertools.chain(*recorded.values())))
        matched, added = _without_repeats(log.calls, wanted, self._earlier_calls(member, log), usual)
        if len(matched) < len(wanted) and self._missed is not None and position[:2] >= self._missed:
            self._incomparable.add(member.path)
        if member.path in self._incomparable:
            matched, added = wanted, []
        if added or len(matched) < len(wanted):
            self.differences[str(member)] = _difference(added, wanted)
        shown = [*log.before, *(call.item for call in (*matched, *added))]
        if _is_same(shown, items) or (not member.may_repeat and member.path in self._incomparable):
            return items
        if not member.may_repeat:
            self._repeating[str(member)] = None
            return items
        member.replace(shown)
        return shown

    def _earlier_calls(self, member: Member, log: _Log) -> set[_FakeCall]:
        # A mock gets new lists when it is reset, so its owner identifies it. The member keeps that ID in use.
        key = (id(member.owner), member.path[-1]) if member.path[2:] else id(member.value)
        _, history = self._history.setdefault(key, (member, set()))
        history.update(log.calls)
        return history - set(log.calls)


def _difference(added: list[_FakeCall], wanted: list[_FakeCall]) -> str:
    if not added:
        return "lacks a call of the run without faults"
    known = {field for call in wanted for field in call.fields.items()}
    values = [
        text for path, text in added[0].fields.items() if (path, text) not in known and text not in ("''", "{}", "[]")
    ]
    return f"has a call that is no repeat, with {textwrap.shorten(', '.join(values), 200) or 'other arguments'}"


def _is_same(items: list[Any], others: list[Any]) -> bool:
    return len(items) == len(others) and all(map(operator.is_, items, others, strict=True))


def _contents(value: Any) -> object:
    scalars = [member for member in members_of(value).values() if type(member) in (str, int, float, bool)]
    return len(value) if issubclass(type(value), dict | list | set | collections.deque) else None, scalars


def _copy_bookkeeping(usual: Any, body: Any, path: str) -> None:
    ours = members_of(body)
    theirs = members_of(usual)
    for name in ours.keys() & theirs.keys():
        if _BOOKKEEPING.fullmatch(f"{path}.{name}"):
            body[name] = theirs[name]
        else:
            _copy_bookkeeping(theirs[name], ours[name], f"{path}.{name}")


@contextlib.contextmanager
def observing_output(observe: Callable[[str, Any], Any]) -> Iterator[None]:
    """During a `with` block, pass what a test reads of logs, output and Prometheus metrics through a function."""

    def observed(name: str, original: Any) -> Any:
        read = getattr(original, "fget", original)
        function = lambda *args, **options: observe(name, read(*args, **options))  # noqa: E731
        return property(function) if isinstance(original, property) else function

    sources: list[tuple[type, str]] = [(pytest.CaptureFixture, "readouterr")]
    sources += itertools.product([pytest.LogCaptureFixture], ["records", "text", "get_records"])
    with contextlib.suppress(ImportError):  # it is not installed, or the test has replaced it with a mock
        from prometheus_client.registry import CollectorRegistry

        sources += [(CollectorRegistry, "get_sample_value")] if isinstance(CollectorRegistry, type) else []
    with contextlib.ExitStack() as stack:
        for kind, name in sources:
            stack.enter_context(mock.patch.object(kind, name, observed(name, vars(kind)[name])))
        yield


@dataclasses.dataclass(slots=True, eq=False)
class _FakeCall:
    item: Any
    step: int
    runs: set[tuple[str, str]]
    """The UIDs and handlers of that step, any of which may have made this call."""
    fields: dict[Path, str]
    random: set[Path] = dataclasses.field(default_factory=set)
    timed: set[Path] = dataclasses.field(default_factory=set)
    """The fields that differ if the test starts at another time, including the random ones."""

    def differences(self, other: _FakeCall) -> set[Path]:
        return {path for path, _ in self.fields.items() ^ other.fields.items()}

    def resembles(self, usual: _FakeCall) -> bool:
        return self.differences(usual) <= usual.random | usual.timed

    def identity(self, usual: Sequence[_FakeCall]) -> object:
        """Return what a repeat of this call has in common with it: all but times and random headers."""
        model = next((call for call in usual if self.resembles(call)), self)
        headers = {path for path in model.random if path[-2:-1] == ("headers",) and "idempot" not in str(path).lower()}
        ignored = (model.timed - model.random) | headers
        return frozenset(field for field in self.fields.items() if field[0] not in ignored)


def _fields_of(item: object) -> dict[Path, str]:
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


def _without_repeats(
    found: Sequence[_FakeCall], wanted: Sequence[_FakeCall], earlier: Collection[_FakeCall], usual: Sequence[_FakeCall]
) -> tuple[list[_FakeCall], list[_FakeCall]]:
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


def _is_reordered(found: Sequence[_FakeCall], wanted: Sequence[_FakeCall], groups: Sequence[list[_FakeCall]]) -> bool:
    """Return whether one handler has begun its calls in another order. `groups` has the repeats of each wanted call."""
    # A fault may change the order of objects and handlers, but not the order within one handler.
    firsts = [found.index(group[0]) for group in groups if group]
    return firsts != sorted(firsts) and len({run for model in wanted for run in model.runs}) == 1
