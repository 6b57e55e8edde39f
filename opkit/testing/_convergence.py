"""
Check that an operator reaches the same final cluster state when it is killed midway through a test.

The test's calls to its `FakeEventInjector` are recorded as steps. For each step, the whole test is replayed against a
new operator and cluster, with the operator killed after that step. Injected faults are not replayed.
"""

import contextlib
import dataclasses
import functools
import random
from collections.abc import Callable, Collection, Mapping
from types import TracebackType
from typing import Any, Protocol, Self, cast

from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import metadata
from opkit._crd.library_objects import is_library_object
from opkit._crd.objects import Object, body_of
from opkit._registry.plan.plan import Plan
from opkit.errors import NotFound
from opkit.testing._cluster_state import UID, RandomValues, State, differences, snapshot
from opkit.testing._references import Handle, Reference, Target, endpoint_of

# Steps that only advance time or choose the test's user. A kill after one equals a kill before the next step.
_TIME = frozenset({"drain", "advance", "settle", "_act_as"})

# The replays that show which values are random. With fewer, a choice among a few values often looks constant.
_SAMPLES = 5


_RUNS_TO_CONVERGE = 5


class Replayable(Protocol):
    store: ClusterStore
    _random: random.Random

    def _target(self, ref: Reference) -> Target: ...

    def _perform[R](
        self, method: str, call: Callable[[], R], args: tuple[Any, ...], options: Mapping[str, Any]
    ) -> R: ...

    def timeline(self, last: int | None = None) -> str: ...

    def _request[R](self, request: Callable[[], R]) -> R: ...

    def __enter__(self) -> Self: ...

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None: ...


ReadState = Callable[[Replayable], State]


@dataclasses.dataclass(frozen=True, slots=True)
class Step:
    """Store one call that a test made to its `FakeEventInjector`, such as `add` or `modify`, for replay."""

    method: str
    args: tuple[Any, ...]
    options: Mapping[str, Any]
    owners: Mapping[str, Handle] = dataclasses.field(default_factory=dict)
    """The objects whose UIDs are in the call's arguments, by UID. A replay looks up their new UIDs."""

    def play(self, injector: Replayable, names: dict[Target, str]) -> None:
        """Repeat the call on another injector. `names` collects the names that the test's objects have there."""
        uids = {}
        for uid, owner in self.owners.items():
            with contextlib.suppress(NotFound):
                endpoint = endpoint_of(injector.store, owner.resource)
                uids[uid] = injector.store.get(endpoint, _name_in(injector, owner, names), owner.namespace).uid
        args, options = _copied((list(self.args), self.options), uids)
        with contextlib.suppress(NotFound):  # the final comparison shows whether this matters
            if self.method not in ("add", "apply") and args and isinstance(args[0], (tuple, list)):
                args[0] = (args[0][0], _name_in(injector, args[0], names), *args[0][2:])
            getattr(injector, self.method)(*args, **options)

    def __str__(self) -> str:
        words = [*map(str, self.args), *(f"{name}={value}" for name, value in self.options.items())]
        return f"{self.method}({', '.join(words)})"


_KILL = Step("restart", (), {"kill": True})
_KILLS = {
    "before the operator saw the change": [_KILL],
    "after the operator had begun to act on the change": [Step("drain", (), {}), _KILL],
}


class History:
    """Record a test's calls to its `FakeEventInjector` in order, without the calls that those make internally."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self._depth = 0

    def call[R](
        self,
        method: str,
        function: Callable[..., R],
        args: tuple[Any, ...],
        options: Mapping[str, Any],
        store: ClusterStore,
    ) -> R:
        """Call an injector method, and record it for replay unless it fails or another such method has called it."""
        step = None
        if not self._depth:
            arguments, keywords = _copied((tuple(map(_by_name, args)), dict(options)), {})
            step = Step(method, arguments, keywords, _owners(store, UID.findall(repr((arguments, keywords)))))
        self._depth += 1
        try:
            result = function()
        finally:
            self._depth -= 1
        if step is not None:
            self.steps.append(step)
        return result


def recorded[M: Callable[..., Any]](method: M) -> M:
    """Decorate a `FakeEventInjector` method so that `check_converges` can replay its calls."""

    @functools.wraps(method)
    def call(self: Replayable, *args: Any, **options: Any) -> Any:
        return self._perform(method.__name__, lambda: method(self, *args, **options), args, options)

    return cast(M, call)


def _name_in(injector: Replayable, ref: Reference, names: dict[Target, str]) -> str:
    """Return an object's name in a replay, in which `generateName` may have given it another five-letter suffix."""
    target = injector._target(_by_name(ref))
    if target not in names:
        records = injector.store.list(endpoint_of(injector.store, target.resource), Selection(target.namespace)).records
        matches = [
            record.name
            for record in sorted(records, key=lambda record: (record.name != target.name, record.version))
            if record.name == target.name
            or (record.name not in names.values() and metadata(record.body()).get("generateName") == target.name[:-5])
        ]
        names[target] = matches[0] if matches else target.name
    return names[target]


def _owners(store: ClusterStore, uids: Collection[str]) -> dict[str, Handle]:
    return {
        record.uid: Handle(kind.preferred.resource(), record.name, record.namespace or None, record.uid)
        for kind, record in (store.all_records() if uids else ())
        if record.uid in uids
    }


def _copied(value: Any, uids: Mapping[str, str]) -> Any:
    """Deep-copy an argument, because the test may modify it later, and replace these UIDs in it."""
    if isinstance(value, Object) or is_library_object(value):
        value = body_of(value)
    if isinstance(value, dict):
        return {key: _copied(item, uids) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        items = [_copied(item, uids) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return UID.sub(lambda match: uids.get(match[0], match[0]), value) if uids and type(value) is str else value


def _by_name(value: Any) -> Any:
    """Replace a handle by (resource, name, namespace), because the object has another UID in a replay."""
    return (value.resource, value.name, value.namespace) if isinstance(value, Handle) else value


def state(injector: Replayable, ignore: Collection[str], seen_paths: set[str]) -> State:
    """Return the state that a replay must reach. CRDs are left out, because a replay may guess other ones."""
    objects = injector._request(lambda: snapshot(injector.store, ignore, is_strict=True, seen_paths=seen_paths))
    return {key: fields for key, fields in objects.items() if key.kind != "CustomResourceDefinition"}


def check(history: History, wanted: State, fresh: Callable[[], Replayable], read_state: ReadState) -> None:
    """
    Replay a test once per step, killing the operator at that step, and compare the final `state` with `wanted`.

    Each step is tried twice: the operator is killed before it sees the step's change, and after it has started to act
    on it. The last step must be `settle`. Raises `AssertionError` for the first final state that differs.
    """
    steps = history.steps
    random_values = None
    for position, step in enumerate(steps, 1):
        for moment, kill in () if step.method in _TIME else _KILLS.items():
            with fresh() as injector:
                found = _play(injector, [*steps[:position], *kill, *steps[position:]], read_state)
            if not differences(wanted, found):
                continue
            random_values = random_values or _learn_random_values(steps, fresh, read_state)
            if wrong := random_values.differences(wanted, found):
                raise AssertionError(
                    f"the cluster ends in a different state if the operator is killed after step {position}, "
                    f"{step} ({moment}):\n  " + "\n  ".join(map(str, wrong)) + f"\n{injector.timeline()}"
                )


def play(injector: Replayable, steps: list[Step]) -> None:
    names: dict[Target, str] = {}
    for step in steps:
        step.play(injector, names)


def vary_random_values(injector: Replayable, variation_seed: int) -> None:
    """Make a new injector choose other UIDs, generated names and resource versions."""
    injector._random.seed(f"sample {variation_seed}")
    injector.store.version += 1000 * variation_seed


def _play(injector: Replayable, steps: list[Step], read_state: ReadState) -> State:
    play(injector, steps)
    return read_state(injector)


def _learn_random_values(steps: list[Step], fresh: Callable[[], Replayable], read_state: ReadState) -> RandomValues:
    """
    Replay a test without kills, but with other UIDs and resource versions, and return the values that differ.

    The test's own run is no sample, because a difference from it may be the result of an injected fault.
    """
    random_values = RandomValues()
    with fresh() as injector:
        first = _play(injector, steps, read_state)
        restarted = _play(injector, [_KILL, steps[-1]], read_state)
    for variation_seed in range(1, _SAMPLES):
        with fresh() as injector:
            vary_random_values(injector, variation_seed)
            sample = _play(injector, steps, read_state)
        random_values.learn([first], [sample])
        if random_values.differences(first, sample):
            return RandomValues()  # the test took another course, so masking its results could hide a bug
    # A password that is regenerated after each restart is random too, but it does not converge.
    random_values.unmask_changes(first, restarted)
    return random_values


def time_for_intervals(plan: Plan) -> float:
    intervals = (one.min_interval or 0.0 for resource in plan.resources for one in resource.controllers)
    return _RUNS_TO_CONVERGE * max(intervals, default=0.0)
