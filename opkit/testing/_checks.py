"""Implement the injector's methods `check_idempotent`, `check_converges` and `check_schema`."""

import contextlib
import datetime
import functools
import random
from collections.abc import Callable, Collection, Iterator
from typing import Any, Protocol, Self

from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import metadata
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.plan import Plan
from opkit._runtime.observers.observer import Write
from opkit.errors import NotFound
from opkit.testing._cluster.edits import describe
from opkit.testing._cluster.history import History, Step, by_name, copied
from opkit.testing._cluster.manifests import Manifests
from opkit.testing._cluster.recorder import Recorder
from opkit.testing._cluster.references import Reference, Target
from opkit.testing._cluster.state import (
    EVENT_KINDS,
    RandomValues,
    State,
    describe_unused,
    differences,
    report_unused,
    snapshot,
)
from opkit.testing._harness import Harness
from opkit.testing._loading.sources import HandlerModules
from opkit.testing._operator.process import PERIODIC, RESYNCS, Process, time_for_intervals
from opkit.testing._time.loop import VirtualLoop
lazy from opkit.testing._schema_check.check import check_schema as run_check

# Steps that only advance time or choose the test's user. A kill after one equals a kill before the next step.
_TIME = frozenset({"drain", "advance", "settle", "_act_as"})

# The replays that show which values are random. With fewer, a choice among a few values often looks constant.
_SAMPLES = 5

_KILL = Step("restart", (), {"kill": True})
_KILLS = {
    "before the operator saw the change": [_KILL],
    "after the operator had begun to act on the change": [Step("drain", (), {}), _KILL],
}


class Checkable(Protocol):
    """Describe what the checks use of the injector, whose module imports this one."""

    history: History
    store: ClusterStore
    _all_code: list[HandlerModules]
    _collect_garbage: bool
    _loop: VirtualLoop
    _plan: Plan
    _process: Process | None
    _random: random.Random
    _recorder: Recorder
    _start: datetime.datetime

    def __enter__(self) -> Self: ...

    def __exit__(self, kind: Any, error: Any, traceback: Any, /) -> None: ...

    def timeline(self, last: int | None = None) -> str: ...

    def trigger(self, ref: Reference) -> bool: ...

    def settle(self, within: float, *, allow_requeues: bool) -> None: ...

    def _add_hints(self, error: BaseException) -> None: ...

    def _for_replay(self, *, collect_garbage: bool) -> Checkable: ...

    def _is_busy(self, ignoring: frozenset[Trigger]) -> bool: ...

    def _request[R](self, request: Callable[[], R]) -> R: ...

    def _running(self) -> contextlib.AbstractContextManager[Process]: ...

    def _run_while(self, condition: Callable[[], bool], deadline: float) -> None: ...

    def _target(self, ref: Reference) -> Target: ...

    def _wait_until_idle(self, within: float, ignoring: frozenset[Trigger]) -> bool: ...


type _ReadState = Callable[[Checkable], State]


def check_idempotent(op: Checkable, ref: Reference) -> None:
    """Reconcile an object of an idle operator again, and raise `AssertionError` if anything changes."""
    is_periodic = op._is_busy(RESYNCS)
    before = len(op._recorder.writes)
    versions = _versions(op.store)
    if not op.trigger(ref):
        raise AssertionError(
            f"cannot reconcile {describe(op._target(ref))}: the operator rejected the request; is the "
            "object in its cache?"
        )
    within = 600 + time_for_intervals(op._plan)
    if is_periodic:  # what later requeues write, such as a rotated key, is not a result of this run
        with op._running():
            op._wait_until_idle(within, PERIODIC)
    op.settle(within=0 if is_periodic else within, allow_requeues=True)
    written = [
        write for write in op._recorder.writes[before:] if (write.verb, write.resource.kind_name) != ("patch", "events")
    ]
    of_kopf = set(map(id, op._process.kopf_writes)) if op._process is not None else ()
    written = [write for write in written if id(write) not in of_kopf]  # such as those of a timer
    if written and _versions(op.store) != versions:  # `written` excludes opkit's own Events
        lines = "\n  ".join(map(_describe_write, written))
        raise AssertionError(
            f"the handlers are not idempotent: reconciling the unchanged object again made these writes:\n  {lines}"
        )


def _describe_write(write: Write) -> str:
    subresource = f"/{write.subresource}" if write.subresource else ""
    return f"{write.verb} {write.resource.plural}{subresource} {write.name}: {write.body}"


def _versions(store: ClusterStore) -> dict[str, int]:
    """Return each object's resource version by UID. Events get 0, so that updates of their counts are no changes."""
    return {record.uid: 0 if kind.key in EVENT_KINDS else record.version for kind, record in store.all_records()}


@contextlib.contextmanager
def _replaying(op: Checkable) -> Iterator[None]:
    """Let a block execute the handler modules again, and say so if that may have made it fail."""
    with contextlib.ExitStack() as stack:
        for code in op._all_code:
            stack.enter_context(code.preserving_modules())
        try:
            yield
        except (AssertionError, ValueError) as error:
            op._add_hints(error)
            raise


def check_converges(op: Checkable, ignore: Collection[str]) -> None:
    """Replay the test with kills, and raise `AssertionError` unless each replay reaches the current state."""
    ignore = [ignore] if isinstance(ignore, str) else ignore
    seen_paths: set[str] = set()
    read_state = functools.partial(_state, ignore=ignore, seen_paths=seen_paths)
    wanted = read_state(op)
    try:
        with _replaying(op):
            _check_kills(op.history, wanted, lambda: op._for_replay(collect_garbage=op._collect_garbage), read_state)
    except AssertionError as error:
        for sentence in describe_unused(ignore, seen_paths):  # a misspelled path may be the cause
            error.add_note(sentence)
        raise
    report_unused("check_converges", describe_unused(ignore, seen_paths))


def _check_kills(history: History, wanted: State, fresh: Callable[[], Checkable], read_state: _ReadState) -> None:
    """
    Replay a test once per step, killing the operator at that step, and compare the final state with `wanted`.

    Each step is tried twice: the operator is killed before it sees the step's change, and after it has started to act
    on it. The last step must be `settle`. Raises `AssertionError` for the first final state that differs.
    """
    steps = history.steps
    random_values = None
    for position, step in enumerate(steps, 1):
        for moment, kill in () if step.method in _TIME else _KILLS.items():
            with fresh() as injector:
                found = _final_state(injector, [*steps[:position], *kill, *steps[position:]], read_state)
            if not differences(wanted, found):
                continue
            random_values = random_values or _learn_random_values(steps, fresh, read_state)
            if wrong := random_values.differences(wanted, found):
                raise AssertionError(
                    f"the cluster ends in a different state if the operator is killed after step {position}, "
                    f"{step} ({moment}):\n  " + "\n  ".join(map(str, wrong)) + f"\n{injector.timeline()}"
                )


def _state(injector: Checkable, ignore: Collection[str], seen_paths: set[str]) -> State:
    """Return the state that a replay must reach. CRDs are left out, because a replay may guess other ones."""
    objects = injector._request(lambda: snapshot(injector.store, ignore, is_strict=True, seen_paths=seen_paths))
    return {key: fields for key, fields in objects.items() if key.kind != "CustomResourceDefinition"}


def _play(injector: Checkable, steps: list[Step]) -> None:
    names: dict[Target, str] = {}
    for step in steps:
        _play_step(step, injector, names)


def _play_step(step: Step, injector: Checkable, names: dict[Target, str]) -> None:
    """Repeat a call on another injector. `names` collects the names that the test's objects have there."""
    uids = {}
    for uid, owner in step.owners.items():
        with contextlib.suppress(NotFound):
            endpoint = injector.store.endpoint_for(owner.resource)
            uids[uid] = injector.store.get(endpoint, _name_in(injector, owner, names), owner.namespace).uid
    args, options = copied((list(step.args), step.options), uids)
    with contextlib.suppress(NotFound):  # the final comparison shows whether this matters
        if step.method not in ("add", "apply") and args and isinstance(args[0], (tuple, list)):
            args[0] = (args[0][0], _name_in(injector, args[0], names), *args[0][2:])
        getattr(injector, step.method)(*args, **options)


def _name_in(injector: Checkable, ref: Reference, names: dict[Target, str]) -> str:
    """Return an object's name in a replay, in which `generateName` may have given it another five-letter suffix."""
    target = injector._target(by_name(ref))
    if target not in names:
        records = injector.store.list(injector.store.endpoint_for(target.resource), Selection(target.namespace)).records
        matches = [
            record.name
            for record in sorted(records, key=lambda record: (record.name != target.name, record.version))
            if record.name == target.name
            or (record.name not in names.values() and metadata(record.body()).get("generateName") == target.name[:-5])
        ]
        names[target] = matches[0] if matches else target.name
    return names[target]


def _vary_random_values(injector: Checkable, variation_seed: int) -> None:
    """Make a new injector choose other UIDs, generated names and resource versions."""
    injector._random.seed(f"sample {variation_seed}")
    injector.store.version += 1000 * variation_seed


def _final_state(injector: Checkable, steps: list[Step], read_state: _ReadState) -> State:
    _play(injector, steps)
    return read_state(injector)


def _learn_random_values(steps: list[Step], fresh: Callable[[], Checkable], read_state: _ReadState) -> RandomValues:
    """
    Replay a test without kills, but with other UIDs and resource versions, and return the values that differ.

    The test's own run is no sample, because a difference from it may be the result of an injected fault.
    """
    random_values = RandomValues()
    with fresh() as injector:
        first = _final_state(injector, steps, read_state)
        restarted = _final_state(injector, [_KILL, steps[-1]], read_state)
    for variation_seed in range(1, _SAMPLES):
        with fresh() as injector:
            _vary_random_values(injector, variation_seed)
            sample = _final_state(injector, steps, read_state)
        random_values.learn([first], [sample])
        if random_values.differences(first, sample):
            return RandomValues()  # the test took another course, so masking its results could hide a bug
    # A password that is regenerated after each restart is random too, but it does not converge.
    random_values.unmask_changes(first, restarted)
    return random_values


def check_schema(op: Checkable, example: Manifests, ignore: Collection[str], allow: Collection[str], limit: int) -> str:
    """Try the variants of an example in replays of the test, and return the report."""

    @contextlib.contextmanager
    def replay(variation_seed: int) -> Iterator[tuple[Harness, Callable[[float, bool], bool]]]:
        with op._for_replay(collect_garbage=True) as injector:
            if variation_seed:
                _vary_random_values(injector, variation_seed)
                injector._start += datetime.timedelta(hours=25 * variation_seed, seconds=61 * variation_seed)
            _play(injector, op.history.steps)
            assert isinstance(injector, Harness)
            yield injector, functools.partial(_run_until_activity, injector)

    with _replaying(op):
        return run_check(replay, example, ignore, allow, limit)


def _run_until_activity(op: Checkable, deadline: float, ends_when_idle: bool) -> bool:
    """Run the operator until it calls a handler or the cluster changes, and return whether that happened."""
    before = (op.store.version, len(op._recorder.calls))

    def is_unchanged() -> bool:
        return (op.store.version, len(op._recorder.calls)) == before

    with op._running():
        op._loop.run_now()
        op._run_while(lambda: is_unchanged() and (not ends_when_idle or op._is_busy(RESYNCS)), deadline)
    return not is_unchanged()
