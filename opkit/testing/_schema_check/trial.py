"""Create, edit and delete custom objects in one simulated cluster, and stand in for the controllers of workloads."""

import contextlib
import itertools
import json
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from opkit._apiserver.storage.records import Record
from opkit._core.api import conditions
from opkit._core.api.body import Raw
from opkit._core.api.patches import merged
from opkit._core.reconcile.triggers import Trigger
from opkit.errors import ApiError
from opkit.testing._cluster.references import Handle
from opkit.testing._cluster.state import ACTIVITY_KINDS, Key, State
from opkit.testing._cluster.statuses import READY
from opkit.testing._harness import Harness
from opkit.testing._operator.process import RESYNCS, time_for_intervals
from opkit.testing._schema_check.progress import Progress
from opkit.testing._schema_check.results import Result, judge
from opkit.testing._schema_check.schedule import Schedule, Tick, owners_of

Wait = Callable[[float, bool], bool]
"""Runs the operator until something happens, a deadline passes or, optionally, it is idle. Returns whether it did."""

TIMEOUT = 600.0
DELETION_TIMEOUT = 3600.0

# Some operators poll forever, or replace each Job that completes.
_QUICK_POLLS = 10
_MAX_STEPS = 2000
_MAX_SCHEDULER_STEPS = 150
_THOROUGH_POLLS = 70  # enough for an hourly schedule with a poll each minute

# The first tick after an edit may still follow the old period.
_TICKS_PER_CHANGE = 3
# A schedule is learned for as long as the five changes of a trial can take.
_LEARNING_TICKS = 5 * _TICKS_PER_CHANGE
_LEARNING_TIME = 5 * TIMEOUT
_MAX_TICKS = 60


# Every operator has resyncs, by default after ten hours. Only more frequent ones can drive a schedule.
_MAX_RESYNC = 3 * 3600.0
_MAX_REQUEUE = 400 * 86400.0

# Watches time out while the clock jumps. This lets them reconnect before a requeue is due.
_RECONNECT_TIME = 120.0

# A poll does not tell when the next run is due, so the clock jumps by growing steps, 45 days in all.
_JUMPS = tuple(60.0 * 2**exponent for exponent in range(16))


class Timing(NamedTuple):
    is_thorough: bool
    schedule: Schedule


class Trial:
    """
    Make changes in one cluster, and return the `Result` of each.

    A thorough trial gives the operator `TIMEOUT` seconds after each change. A quick one continues as soon as the
    operator is idle, or has polled a few times. If the operator has a schedule, both then wait for its next ticks.
    """

    def __init__(
        self,
        op: Harness,
        wait: Wait,
        example: Raw,
        logged: list[BaseException],
        read_state: Callable[[], State],
        timing: Timing,
        progress: Progress,
    ) -> None:
        self._op = op
        self._wait = wait
        self._example = example
        self._logged = logged
        self._read_state = read_state
        self._progress = progress
        self._is_thorough = timing.is_thorough
        self._schedule = timing.schedule
        self._run_shapes = set(timing.schedule.run_shapes)
        self._siblings: set[Key] = set()
        """The test's own objects of the example's kind."""
        self._known_failures: set[str] = set()
        self._failing_templates: set[str] = set()
        self._ready_records: set[Record] = set()
        self.templates: set[str] = set()
        """The Pod templates that have become ready."""
        self.has_timers = False
        """Whether the operator has had a timer after any change."""

    def prepare(self) -> Result:
        """Let the operator finish the test's steps, and delete the example if the test has created it."""
        op = self._op
        endpoint = op._names.endpoint_for(self._example)
        place = (self._example["metadata"]["name"], self._example["metadata"].get("namespace"))
        op._ensure_namespace(place[1] or "default")
        self._run()
        record = op.store.find(endpoint, *place)
        handle = Handle(endpoint.resource(), *place, record.uid if record else "")
        if record:
            self.delete(handle)
        self._siblings = {key for key in _uids_of(op) if key.kind == self._example["kind"]}
        self._known_failures = {call.uid for call in op.calls() if call.error is not None}
        return self._result(handle, len(op.calls()))

    def create(self, manifest: Raw, generation: int = 1) -> tuple[Handle, Result]:
        """Create an object. Raises `ApiError` if the server or a webhook rejects it."""
        op = self._op
        first_call = len(op.calls())
        handle = op.add(manifest)
        if generation != 1:
            endpoint = op._names.endpoint_for(manifest)
            record = op.store.get(endpoint, handle.name, handle.namespace)
            body = merged(record.body(), {"metadata": {"generation": generation}})
            op.store.overwrite([(endpoint.kind.key, body, record.stored_as)])
        immediate_state = self._react()
        self._run()
        return handle, self._result(handle, first_call, self._follow_schedule(), immediate_state)

    def edit(self, handle: Handle, old: Raw, new: Raw, *, has_failing_pods: bool = False) -> Result | None:
        """Change an object, unless the server rejects that. With `has_failing_pods`, new Pod templates never work."""
        first_call = len(self._op.calls())
        working = {template for _, _, template in self._workloads()} if has_failing_pods else None
        try:
            self._op.modify(handle, _merge_patch(old, new))
        except ApiError:
            return None
        self._run(working_templates=working)
        return self._result(handle, first_call, self._follow_schedule())

    def delete(self, handle: Handle) -> Result | None:
        """Delete an object, unless a webhook denies that."""
        first_call = len(self._op.calls())
        self._failing_templates.clear()
        try:
            self._op.delete(handle)
        except ApiError:
            return None
        self._run()
        if self._is_thorough and self._op.exists(handle):
            self._run(DELETION_TIMEOUT - TIMEOUT)
        return self._result(handle, first_call, self._follow_schedule())

    def leave_alone(self, handle: Handle) -> list[Tick]:
        """Let time pass, and return the operator's ticks. Return none if they end, because that is no schedule."""
        deadline = self._op.now + _LEARNING_TIME
        ticks = []
        for tick in self._ticks():
            ticks.append(tick)
            if len(ticks) == _MAX_TICKS or (len(ticks) >= _LEARNING_TICKS and tick.time >= deadline):
                return [] if self._rewrites_secrets(handle) else ticks
        return []

    def vary_uids(self) -> None:
        """Choose other UIDs and generated names from now on than other trials do, but keep their times."""
        self._op._random.seed("other UIDs")

    def copy_namespace(self, source: str, target: str) -> None:
        """Copy a namespace with the objects that the test has put there, as far as the server allows."""
        for kind, record in list(self._op.store.all_records()):
            is_source = kind.key == ("", "namespaces") and record.name == source
            if (is_source or record.namespace == source) and kind.key not in ACTIVITY_KINDS:
                body = self._op.get(kind.preferred.resource(), record.name, source)
                meta = {key: body.metadata.get(key) for key in ("labels", "annotations")}
                if not body.metadata.get("ownerReferences"):
                    with contextlib.suppress(ApiError):
                        name = target if is_source else record.name
                        self._op.add({**body, "metadata": {**meta, "name": name, "namespace": target}})

    def _react(self) -> State | None:
        """Let an operator with a schedule react to a change without advancing the time, and return the state."""
        if not self._schedule:
            return None
        self._run(timeout=0)
        return self._own_state()

    def _follow_schedule(self) -> list[Tick]:
        """Wait until each scheduled change has recurred a few times, and return the ticks."""
        ticks: list[Tick] = []
        if self._schedule and any(
            key.kind == self._example["kind"] for key in _uids_of(self._op).keys() - self._siblings
        ):
            for tick in itertools.islice(self._ticks(), _MAX_TICKS):
                ticks.append(tick)
                times = self._schedule.times_by_kind(ticks)
                if all(len(times[kind]) >= _TICKS_PER_CHANGE for kind in self._schedule.recurring_kinds):
                    break
        self._run_shapes |= self._schedule.shapes_of_runs(ticks)
        return ticks

    def _ticks(self) -> Iterator[Tick]:
        def step() -> bool:
            version = self._op.store.version
            has_acted = self._wait(self._op.now + TIMEOUT, False)
            if self._op.store.version != version:
                self._run(timeout=0)
            return has_acted

        def read_children() -> State:
            return {key: fields for key, fields in self._own_state().items() if key.kind != self._example["kind"]}

        polls = _THOROUGH_POLLS if self._is_thorough and self._schedule.is_exact else _QUICK_POLLS
        return _watch_ticks(self._op, step, read_children, polls)

    def _rewrites_secrets(self, handle: Handle) -> bool:
        """Return whether any reconcile changes a Secret. With a requeue, that bug would look like a rotation."""
        before = self._own_state()
        process = self._op._processes()[0]
        if any(served.resource.select([handle.resource]) for served in self._op._plan.resources):
            process.loop.call_soon(process.operator.trigger, tuple(handle.resource), handle.name, handle.namespace)
            self._run(timeout=0)
        return any(key.kind == "Secret" and before.get(key) != fields for key, fields in self._own_state().items())

    def _own_state(self) -> State:
        """Return the state without the example's siblings and their children, which follow their own schedules."""
        siblings = {(key.name, key.kind) for key in self._siblings}
        return {
            key: fields
            for key, fields in self._read_state().items()
            if key not in self._siblings and siblings.isdisjoint(owners_of(fields).items())
        }

    def _run(self, timeout: float = TIMEOUT, working_templates: set[str] | None = None) -> None:
        """Run the operator, and make its workloads ready, unless their Pods fail."""
        op = self._op
        deadline = op.now + timeout + time_for_intervals(op._plan)
        polls = 0
        seen = None
        for _ in range(_MAX_SCHEDULER_STEPS if self._schedule else _MAX_STEPS):
            self._progress.show_if_due()
            has_acted = self._wait(deadline, not self._is_thorough)
            version = op.store.version
            for handle, record, template in self._workloads() if version != seen else ():
                if working_templates is not None and template and template not in working_templates:
                    self._failing_templates.add(template)
                with contextlib.suppress(ValueError, ApiError):  # such as a suspended Job
                    if template not in self._failing_templates:
                        self.templates.add(template)
                        self._make_ready(handle, record)
                    elif handle.resource.kind in ("Deployment", "StatefulSet"):
                        op.modify_status(handle, {"readyReplicas": None, "availableReplicas": None})
            seen = op.store.version
            polls += seen == version
            if seen == version and (not has_acted or (polls >= _QUICK_POLLS and not self._is_thorough)):
                return

    def _make_ready(self, handle: Handle, record: Record) -> None:
        """Make a workload ready, unless this revision is known to be ready."""
        op = self._op
        if record not in self._ready_records or op._plan.has_webhooks:  # they also see a write that changes nothing
            version = op.store.version
            op.make_ready(handle)
            if op.store.version == version:
                self._ready_records.add(record)

    def _workloads(self) -> Iterator[tuple[Handle, Record, str]]:
        """Yield each object that can become ready, and its Pod template as text, unless it is a scheduled run."""
        for kind, record in list(self._op.store.all_records()):
            if (kind.group, kind.kind) in READY:
                spec = record.body()["spec"]
                template = spec if kind.kind == "Pod" else spec.get("template")
                is_rolled_out = template and kind.kind not in self._schedule.run_paths
                text = json.dumps([record.name, template], sort_keys=True) if is_rolled_out else ""
                yield Handle(kind.preferred.resource(), record.name, record.namespace, record.uid), record, text

    def _result(
        self, handle: Handle, first_call: int, ticks: Sequence[Tick] = (), immediate_state: State | None = None
    ) -> Result:
        op = self._op
        calls = [call for call in op.calls()[first_call:] if call.uid not in self._known_failures]
        raised = {id(call.error) for call in op.calls()}
        error, decline_reason, missing = judge(calls, [error for error in self._logged if id(error) not in raised])
        self._logged.clear()
        stored = conditions.stored(op.get(handle)) if op.exists(handle) else None
        schedule = self._schedule
        full_state = self._own_state() if schedule else self._read_state()
        state = schedule.comparable(full_state, ticks, self._run_shapes) if schedule else full_state
        self.has_timers |= _next_timer(op) is not None
        return Result(
            key=Key(handle.resource.kind, handle.namespace or "", handle.name, handle.resource.group),
            state=state,
            full_state=full_state,
            immediate_state=immediate_state,
            runs={key: fields for tick in ticks for key, fields in tick.created.items()},
            periods=schedule.periods(ticks),
            may_lack_runs=not schedule.is_exact,
            has_timers=self.has_timers,
            volumes={
                key: uid for key, uid in _uids_of(op).items() if key.kind == "PersistentVolumeClaim" and key in state
            },
            conditions={item["type"]: (item.get("status"), item.get("reason")) for item in stored or ()},
            was_handled=any(call.uid == handle.uid for call in calls),
            error=error,
            decline_reason=decline_reason,
            missing=missing,
        )


def _merge_patch(old: Any, new: Any) -> Any:
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    return {key: _merge_patch(old.get(key), new.get(key)) for key in old | new if old.get(key) != new.get(key)}


def _next_timer(op: Harness) -> float | None:
    """Return the seconds for which no timer calls a handler, or `None` if the operator has no timers."""
    if any(handler.kind in ("timer", "daemon") for handler in op._plan.kopf_handlers):
        return 0.0  # kopf does not tell
    operator = op._processes()[0].operator
    for ignoring, limit in ((frozenset[Trigger](), _MAX_RESYNC), (RESYNCS, _MAX_REQUEUE)):
        due = operator.next_due(ignoring=ignoring)
        if due is not None and due <= limit:
            return due
    return None


def _watch_ticks(op: Harness, step: Callable[[], bool], read: Callable[[], State], polls: int) -> Iterator[Tick]:
    """
    Leave the operator alone, and yield each change of the state that `read` returns, until no more come.

    `step` runs the operator until its next activity, and returns whether there was one. After `polls` steps without a
    change, the clock jumps.
    """
    before = read()
    old_uids = _uids_of(op)
    while True:
        for is_exact in _writes(op, step, polls):
            after = read()
            uids = _uids_of(op)
            created = {key: fields for key, fields in after.items() if uids[key] != old_uids.get(key)}
            if created or after != before:
                yield Tick(op.now, before, after, created, is_exact)
                before = after
                old_uids = uids
                break
        else:
            return


def _uids_of(op: Harness) -> dict[Key, str]:
    records = op.store.all_records()
    return {Key(kind.kind, record.namespace, record.name, kind.group): record.uid for kind, record in records}


def _writes(op: Harness, step: Callable[[], bool], polls: int) -> Iterator[bool]:
    """Run the operator's timers. After each step with a write, yield whether all of them have run on time."""
    jumps = list(_JUMPS)
    is_exact = True
    while jumps and (due := _next_timer(op)) is not None:
        jump = 0.0 if polls > 0 else jumps.pop(0)
        is_exact &= jump <= due
        version = op.store.version
        op._processes()[0].loop.sleep_until(op.now + max(jump, due - _RECONNECT_TIME))
        polls = polls - 1 if step() else 0
        if op.store.version != version:
            yield is_exact
