"""Implement the injector's methods `check_idempotent`, `check_converges` and `check_schema`."""

import contextlib
import datetime
import functools
from collections.abc import Callable, Collection, Iterator
from typing import Protocol

from opkit._apiserver.store import ClusterStore
from opkit._core.reconcile.triggers import Trigger
from opkit._registry.plan.plan import Plan
from opkit._runtime.observers.observer import Write
from opkit.testing._cluster_edits import describe
from opkit.testing._cluster_state import EVENT_KINDS, describe_unused, report_unused
from opkit.testing._convergence import History, Replayable, check, play, state, time_for_intervals, vary_random_values
from opkit.testing._harness import Harness
from opkit.testing._manifests import Manifests
from opkit.testing._process import PERIODIC, RESYNCS, Process
from opkit.testing._recorder import Recorder
from opkit.testing._references import Reference
from opkit.testing._sources import HandlerModules
from opkit.testing._virtual_time import VirtualLoop
lazy from opkit.testing._schema_check.check import check_schema as run_check


class Checkable(Replayable, Protocol):
    """Describe what the checks use of the injector, whose module imports this one."""

    history: History
    _code: HandlerModules
    _collect_garbage: bool
    _loop: VirtualLoop
    _plan: Plan
    _process: Process | None
    _recorder: Recorder
    _start: datetime.datetime

    def trigger(self, ref: Reference) -> bool: ...

    def settle(self, within: float, *, allow_requeues: bool) -> None: ...

    def _add_hints(self, error: BaseException) -> None: ...

    def _for_replay(self, *, collect_garbage: bool) -> Checkable: ...

    def _is_busy(self, ignoring: frozenset[Trigger]) -> bool: ...

    def _running(self) -> contextlib.AbstractContextManager[Process]: ...

    def _run_while(self, condition: Callable[[], bool], deadline: float) -> None: ...

    def _wait_until_idle(self, within: float, ignoring: frozenset[Trigger]) -> bool: ...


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
    with op._code.preserving_modules():
        try:
            yield
        except (AssertionError, ValueError) as error:
            op._add_hints(error)
            raise


def check_converges(op: Checkable, ignore: Collection[str]) -> None:
    """Replay the test with kills, and raise `AssertionError` unless each replay reaches the current state."""
    ignore = [ignore] if isinstance(ignore, str) else ignore
    seen_paths: set[str] = set()
    read_state = functools.partial(state, ignore=ignore, seen_paths=seen_paths)
    wanted = read_state(op)
    try:
        with _replaying(op):
            check(op.history, wanted, lambda: op._for_replay(collect_garbage=op._collect_garbage), read_state)
    except AssertionError as error:
        for sentence in describe_unused(ignore, seen_paths):  # a misspelled path may be the cause
            error.add_note(sentence)
        raise
    report_unused("check_converges", describe_unused(ignore, seen_paths))


def check_schema(op: Checkable, example: Manifests, ignore: Collection[str], allow: Collection[str], limit: int) -> str:
    """Try the variants of an example in replays of the test, and return the report."""

    @contextlib.contextmanager
    def replay(variation_seed: int) -> Iterator[tuple[Harness, Callable[[float, bool], bool]]]:
        with op._for_replay(collect_garbage=True) as injector:
            if variation_seed:
                vary_random_values(injector, variation_seed)
                injector._start += datetime.timedelta(hours=25 * variation_seed, seconds=61 * variation_seed)
            play(injector, op.history.steps)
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
