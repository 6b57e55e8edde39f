"""Advance virtual time from one scheduled change to the next, even if they are months apart."""

from collections.abc import Callable, Iterator

from opkit._core.reconcile.triggers import Trigger
from opkit.testing._cluster_state import Key, State
from opkit.testing._harness import Harness
from opkit.testing._process import RESYNCS
from opkit.testing._schema_check.schedule import Tick

# Every operator has resyncs, by default after ten hours. Only more frequent ones can drive a schedule.
_MAX_RESYNC = 3 * 3600.0
_MAX_REQUEUE = 400 * 86400.0

# Watches time out while the clock jumps. This lets them reconnect before a requeue is due.
_RECONNECT_TIME = 120.0

# A poll does not tell when the next run is due, so the clock jumps by growing steps, 45 days in all.
_JUMPS = tuple(60.0 * 2**exponent for exponent in range(16))


def next_timer(op: Harness) -> float | None:
    """Return the seconds for which no timer calls a handler, or `None` if the operator has no timers."""
    if any(handler.kind in ("timer", "daemon") for handler in op._plan.kopf_handlers):
        return 0.0  # kopf does not tell
    operator = op._processes()[0].operator
    for ignoring, limit in ((frozenset[Trigger](), _MAX_RESYNC), (RESYNCS, _MAX_REQUEUE)):
        due = operator.next_due(ignoring=ignoring)
        if due is not None and due <= limit:
            return due
    return None


def watch_ticks(op: Harness, step: Callable[[], bool], read: Callable[[], State], polls: int) -> Iterator[Tick]:
    """
    Leave the operator alone, and yield each change of the state that `read` returns, until no more come.

    `step` runs the operator until its next activity, and returns whether there was one. After `polls` steps without a
    change, the clock jumps.
    """
    before = read()
    old_uids = uids_of(op)
    while True:
        for is_exact in _writes(op, step, polls):
            after = read()
            uids = uids_of(op)
            created = {key: fields for key, fields in after.items() if uids[key] != old_uids.get(key)}
            if created or after != before:
                yield Tick(op.now, before, after, created, is_exact)
                before = after
                old_uids = uids
                break
        else:
            return


def uids_of(op: Harness) -> dict[Key, str]:
    """Return the UID of each object in the cluster."""
    records = op.store.all_records()
    return {Key(kind.kind, record.namespace, record.name, kind.group): record.uid for kind, record in records}


def _writes(op: Harness, step: Callable[[], bool], polls: int) -> Iterator[bool]:
    """Run the operator's timers. After each step with a write, yield whether all of them have run on time."""
    jumps = list(_JUMPS)
    is_exact = True
    while jumps and (due := next_timer(op)) is not None:
        jump = 0.0 if polls > 0 else jumps.pop(0)
        is_exact &= jump <= due
        version = op.store.version
        op._processes()[0].loop.sleep_until(op.now + max(jump, due - _RECONNECT_TIME))
        polls = polls - 1 if step() else 0
        if op.store.version != version:
            yield is_exact
