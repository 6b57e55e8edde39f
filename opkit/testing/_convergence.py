"""
Check that an operator reaches the same final cluster state when it is killed midway through a test.

The test's calls to its `FakeEventInjector` are recorded as steps. For each step, the whole test is replayed against a
new operator and cluster, with the operator killed after that step. Injected faults are not replayed.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import functools
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from types import TracebackType
from typing import Any, Protocol, Self, TypeVar, cast

from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, clone, metadata
from opkit._core.api.children import is_anchor
from opkit._core.api.intents import INTENT_PREFIX
from opkit._core.api.patches import differing_paths
from opkit.errors import NotFound
from opkit.testing._references import Handle, endpoint_of

M = TypeVar("M", bound=Callable[..., Any])
R = TypeVar("R")

# Steps that only advance time or choose the test's user. A kill after one equals a kill before the next step.
_TIME = frozenset({"drain", "advance", "settle", "_act_as"})

# Resources that are not part of the state that an operator produces.
_NO_STATE = frozenset({"events", "leases", "customresourcedefinitions"})

# Server-assigned metadata that differs between replays.
_STAMPS = ("uid", "resourceVersion", "generation", "creationTimestamp", "deletionTimestamp", "managedFields")

_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")


class Replayable(Protocol):
    """Describe the `FakeEventInjector` methods that are needed to replay a test."""

    store: ClusterStore

    def _perform(self, method: str, call: Callable[[], R], args: tuple[Any, ...], options: Mapping[str, Any]) -> R: ...

    def drain(self) -> None: ...

    def restart(self, kill: bool = False) -> None: ...

    def timeline(self, last: int | None = None) -> str: ...

    def _request(self, request: Callable[[], R]) -> R: ...

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None: ...


@dataclasses.dataclass(frozen=True, slots=True)
class Step:
    """Store one call that a test made to its `FakeEventInjector`, such as `add` or `modify`, for replay."""

    method: str
    args: tuple[Any, ...]
    options: Mapping[str, Any]
    owners: Mapping[str, Handle] = dataclasses.field(default_factory=dict)
    """The objects that owner references in the call's arguments point to, by UID. A replay looks up their new UIDs."""

    def play(self, injector: Replayable) -> None:
        """Repeat the recorded call on another `FakeEventInjector`, ignoring `NotFound`."""
        args, options = copy.deepcopy((self.args, dict(self.options)))
        # An owner may have another UID in a replay. With the old one, its child would be garbage-collected.
        for reference in _references((args, options)):
            if (owner := self.owners.get(reference["uid"])) is not None:
                with contextlib.suppress(NotFound):
                    endpoint = endpoint_of(injector.store, owner.resource)
                    reference["uid"] = injector.store.get(endpoint, owner.name, owner.namespace).uid
        try:
            getattr(injector, self.method)(*args, **options)
        except NotFound:
            pass  # the final comparison shows whether this matters

    def __str__(self) -> str:
        words = [*map(str, self.args), *(f"{name}={value}" for name, value in self.options.items())]
        return f"{self.method}({', '.join(words)})"


class History:
    """Record a test's calls to its `FakeEventInjector` in order, without the calls that those make internally."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._depth = 0

    def call(
        self,
        method: str,
        function: Callable[..., R],
        args: tuple[Any, ...],
        options: Mapping[str, Any],
        store: ClusterStore,
    ) -> R:
        """
        Call an injector method, and record the call for replay unless it fails or was made by another injector method.
        """
        step = None
        if not self._depth:
            owners = _owners(store, {one["uid"] for one in _references((args, options))})
            step = Step(method, _copied(tuple(map(_by_name, args))), _copied(dict(options)), owners)
        self._depth += 1
        try:
            result = function()
        finally:
            self._depth -= 1
        if step is not None:
            self.steps.append(step)
        return result


def recorded(method: M) -> M:
    """Decorate a `FakeEventInjector` method so that `check_converges` can replay its calls."""

    @functools.wraps(method)
    def call(self: Replayable, *args: Any, **options: Any) -> Any:
        return self._perform(method.__name__, lambda: method(self, *args, **options), args, options)

    return cast(M, call)


def _references(value: Any) -> Iterator[Raw]:
    """Yield the Kubernetes owner references found anywhere in the arguments of a recorded call."""
    if isinstance(value, dict) and isinstance(value.get("uid"), str) and "kind" in value:
        yield value
    elif isinstance(value, (dict, list, tuple)):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _references(item)


def _owners(store: ClusterStore, uids: Collection[str]) -> dict[str, Handle]:
    """Return the objects that have these UIDs."""
    return {
        record.uid: Handle(kind.preferred.resource(), record.name, record.namespace or None, record.uid)
        for kind, record in (store.all_records() if uids else ())
        if record.uid in uids
    }


def _copied(value: Any) -> Any:
    """Deep-copy an argument, because the test may modify it later."""
    if isinstance(value, (dict, list)):
        return clone(value) if type(value) in (dict, list) else copy.deepcopy(value)
    if isinstance(value, tuple):
        return tuple(map(_copied, value))
    return value


def _by_name(value: Any) -> Any:
    """
    Replace an object handle by a (resource, name, namespace) tuple, because the object has another UID in a replay.
    """
    return (value.resource, value.name, value.namespace) if isinstance(value, Handle) else value


def check(
    history: History, wanted: Mapping[str, Raw], fresh: Callable[[], Replayable], ignore: Collection[str] = ()
) -> None:
    """
    Replay a test once per step, killing the operator at that step, and compare the final `state` with `wanted`.

    Each step is tried twice: the operator is killed before it sees the step's change, and after it has started to act
    on it. The last step must be `settle`. Raises `AssertionError` for the first final state that differs.
    """
    for position, step in enumerate(history.steps):
        if step.method in _TIME:
            continue
        for begun in (False, True):
            with fresh() as injector:
                _play(injector, history.steps, position, begun)
                found = injector._request(functools.partial(state, injector.store, ignore))
            if found != wanted:
                moment = (
                    "after the operator had begun to act on the change"
                    if begun
                    else "before the operator saw the change"
                )
                raise AssertionError(
                    f"the cluster ends in a different state if the operator is killed after step {position + 1}, "
                    f"{step} ({moment}):\n  " + "\n  ".join(_differences(wanted, found)) + f"\n{injector.timeline()}"
                )


def _play(injector: Replayable, steps: list[Step], killed_after: int, begun: bool) -> None:
    for position, step in enumerate(steps):
        step.play(injector)
        if position == killed_after:
            if begun:
                injector.drain()
            injector.restart(kill=True)


def state(store: ClusterStore, ignore: Collection[str] = ()) -> dict[str, Raw]:
    """
    Return a simulated cluster's objects by resource and name, in a form that can be compared between replays.

    UIDs, resource versions, timestamps and the dotted field paths in `ignore` are left out.
    """
    bodies: dict[str, Raw] = {}
    for resource in store.resources():
        if resource.plural in _NO_STATE:
            continue
        endpoint = endpoint_of(store, resource)
        for record in store.list(endpoint, Selection(None)).records:
            raw = endpoint.decode(record)
            meta = metadata(raw)
            where = f"{meta['namespace']}/{meta['name']}" if meta.get("namespace") else meta["name"]
            if not is_anchor(raw):  # its name has a UID
                bodies[f"{resource} {where}"] = raw
    names = {metadata(raw)["uid"]: where for where, raw in bodies.items()}
    return {where: _normalised(raw, names, ignore) for where, raw in sorted(bodies.items())}


def _normalised(raw: Raw, names: Mapping[str, str], ignore: Collection[str]) -> Raw:
    marked = "deletionTimestamp" in metadata(raw)
    meta = {key: value for key, value in metadata(raw).items() if key not in _STAMPS}
    if annotations := meta.get("annotations"):  # each attempt to create an external resource has its own number
        meta["annotations"] = {key: one for key, one in annotations.items() if not key.startswith(INTENT_PREFIX)}
    body: Raw = _without_times({**raw, "metadata": {**meta, "is being deleted": marked}}, names)
    for path in ignore:
        *way, last = path.split(".")
        place: Any = body
        for key in way:
            place = place.get(key) if isinstance(place, dict) else None
        if isinstance(place, dict):
            place.pop(last, None)
    return body


def _without_times(value: Any, names: Mapping[str, str]) -> Any:
    if isinstance(value, dict):
        return {key: _without_times(item, names) for key, item in value.items()}
    if isinstance(value, list):
        return [_without_times(item, names) for item in value]
    if isinstance(value, str):
        return names.get(value) or ("a time" if _TIMESTAMP.fullmatch(value) else value)
    return value


def _differences(wanted: Mapping[str, Raw], found: Mapping[str, Raw]) -> Iterator[str]:
    for where in sorted(wanted.keys() | found.keys()):
        if where not in found:
            yield f"{where} is missing"
        elif where not in wanted:
            yield f"{where} should not exist"
        else:
            for path in differing_paths(wanted[where], found[where]):
                actual, expected = _value_at(found[where], path), _value_at(wanted[where], path)
                yield f"{where}: {path} is {actual!r} instead of {expected!r}"


def _value_at(body: Any, path: str) -> Any:
    """Return the value at a dotted path. Keys that contain dots are not supported."""
    for key in path.split("."):
        body = body.get(key) if isinstance(body, dict) else None
    return body
