"""Summarize an operator's controllers, watches, polls and tasks for `/api/v1/overview`."""

import asyncio
import itertools
import os
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from opkit._core.config.settings import Role
from opkit._endpoints.health import readiness
from opkit._endpoints.status.controllers import ControllerSnapshot, snapshots
from opkit._endpoints.status.hosted import HostedSnapshot
from opkit._endpoints.status.recent import RecentCounters, RecentRates
from opkit._leaderelection.leadership import Leadership
from opkit._registry.plan.printing import short_path
from opkit._runtime.resource.undeclared_finalizers import describe
from opkit._version import __version__
from opkit.errors import shortened
lazy from opkit._registry.plan.parts import ControllerPlan
lazy from opkit._runtime.operator import Operator

_SLICE = 5000


async def overview(operator: Operator, recent: RecentCounters, lag: float) -> dict[str, Any]:
    """Return the response of `/api/v1/overview`. `lag` is the event loop lag in seconds."""
    if recent.started_at is None:
        recent.take_snapshot(operator.clock.now())
    totals = await _totals(operator)
    selected = {
        snapshot.name: await _selected(snapshot)
        for snapshot in snapshots(operator)
        if not snapshot.controller.selector.view.shows_all
    }
    # A resource that is no longer served keeps its controllers, in case it returns.
    watched = {stream.scope.resource for stream in operator.streams()}
    reads = operator.settings.queue.role is Role.WORK  # a queue worker has no watches
    found = {
        id(snapshot.controller.plan): snapshot
        for snapshot in snapshots(operator)
        if reads or snapshot.served.resource in watched
    }
    plans = [plan for one in operator.plan.resources if not one.resource.is_wildcard for plan in one.controllers]
    plans += [snapshot.controller.plan for snapshot in found.values() if snapshot.served.is_wildcard]
    return {
        "operator": _operator(operator, recent.started_at or 0.0, lag),
        "controllers": [
            *(_controller(plan, found.get(id(plan)), selected, operator, recent) for plan in plans),
            *_hosted(operator, recent),
        ],
        "totals": totals,
        "streams": _streams(operator),
        "polls": operator.polls(),
        "tasks": [
            {"task": task.name, "state": task.state, "failures": task.failures, "message": task.error}
            for task in operator._internals.tasks
        ],
        "undeclared_finalizers": list(_undeclared_finalizers(operator)),
        "loops": [loop for snapshot in found.values() for loop in snapshot.controller.loops.current()],
    }


async def _totals(operator: Operator) -> dict[str, int]:
    """Count the objects that fail, are not ready or are being deleted."""
    controllers = [controller for served in operator._internals.resources() for controller in served.controllers]
    failing: list[Collection[str]] = [controller.failing for controller in controllers]
    terminating: list[Collection[str]] = [controller.terminating for controller in controllers]
    if (hosted := HostedSnapshot.of(operator)) is not None:
        failing.append(hosted.failing)
        terminating.append(hosted.terminating)
    return {
        "failing": await _count_distinct(failing),
        "not_ready": await _count_distinct([controller.not_ready for controller in controllers]),
        "terminating": await _count_distinct(terminating),
    }


async def _count_distinct(parts: Sequence[Collection[str]]) -> int:
    """Count the UIDs of several controllers, each once, regularly yielding to the event loop."""
    if len(filled := [part for part in parts if part]) == 1:
        return len(filled[0])
    found = set[str]()
    for part in filled:
        for batch in itertools.batched(list(part), _SLICE, strict=False):
            found.update(batch)
            await asyncio.sleep(0)
    return len(found)


def _operator(operator: Operator, started_at: float, lag: float) -> dict[str, Any]:
    now = readiness(operator)
    hosted = operator._internals.kopf.handlers if operator._internals.kopf is not None else []
    files = [handler.file for handler in operator.plan.handlers()] + [handler.file for handler in hosted]
    return {
        "name": operator.settings.name,
        "version": __version__,
        "pid": os.getpid(),
        "files": sorted({short_path(file) for file in files}),
        **now.as_json(),
        "leads": operator.leads,
        "leadership": _leadership(operator.leadership()),
        "time": operator.clock.wall().isoformat(timespec="milliseconds"),
        "uptime": round(operator.clock.now() - started_at, 3),
        "lag": round(lag, 4),
        "kopf_handlers": len(hosted),
        "is_worker": operator.settings.queue.role is Role.WORK,
        "is_outdated": operator._internals.is_outdated,
    }


def _leadership(leadership: Leadership) -> dict[str, Any]:
    return {
        "mode": leadership.mode,
        "state": leadership.state,
        "identity": leadership.identity,
        "holder": leadership.holder,
        "term": leadership.fencing_token,
        "valid_for": leadership.valid_for,
        "since": leadership.since,
        "members": leadership.members,
        "epoch": leadership.epoch,
        "divided": leadership.total_shards,
        "slots": leadership.owned_shards,
        "taking": leadership.pending_shards,
        "problem": leadership.problem,
    }


def _controller(
    plan: ControllerPlan,
    snapshot: ControllerSnapshot | None,
    selected: dict[str, int],
    operator: Operator,
    recent: RecentCounters,
) -> dict[str, Any]:
    stats = operator._internals.counters.controller(plan.metrics_name or plan.name, plan.reconcile.name)
    due, scheduled = snapshot.counts() if snapshot is not None else (0, 0)
    return {
        "controller": stats.name,
        "resource": snapshot.served.resource.kind_name if snapshot is not None else str(plan.resource),
        "served": snapshot is not None,
        "objects": selected.get(stats.name, len(snapshot.controller.store)) if snapshot is not None else 0,
        "running": len(snapshot.running) if snapshot is not None else 0,
        "limit": snapshot.served.coordinator.statistics().limit
        if snapshot is not None
        else operator.settings.parallel.limit,
        "due": due,
        "scheduled": scheduled,
        "failing": len(snapshot.controller.failing) if snapshot is not None else 0,
        "not_ready": len(snapshot.controller.not_ready) if snapshot is not None else 0,
        "throttled": len(snapshot.controller.throttled) if snapshot is not None else 0,
        "throttled_for": round(throttle.longest_wait(), 3)
        if snapshot and (throttle := snapshot.controller.throttle)
        else 0.0,
        **_rates(recent.rates(stats, operator.clock.now())),
    }


def _hosted(operator: Operator, recent: RecentCounters) -> Iterator[dict[str, Any]]:
    """Yield the summary of the hosted kopf handlers, if there are any. `limit` is `None` unless kopf has one."""
    if (snapshot := HostedSnapshot.of(operator)) is not None:
        yield {
            "controller": snapshot.name,
            "resource": ", ".join(sorted({one.kind_name for one in snapshot.host.resources()})),
            "served": True,
            "objects": len(snapshot.objects),
            "running": len(snapshot.running),
            "limit": snapshot.host.settings.queueing.worker_limit,
            "due": 0,
            "scheduled": len(snapshot.scheduled),
            "failing": len(snapshot.failing),
            "not_ready": 0,
            "throttled": 0,
            "throttled_for": 0.0,
            **_rates(recent.rates(snapshot.host.stats, operator.clock.now())),
        }


def _rates(rates: RecentRates) -> dict[str, Any]:
    return {
        "runs_per_minute": round(rates.runs_per_minute, 3),
        "failures_per_minute": round(rates.failures_per_minute, 3),
        "p50": rates.p50,
        "p99": rates.p99,
        "history": rates.history,
    }


async def _selected(snapshot: ControllerSnapshot) -> int:
    """Count the cached objects that match a controller's selectors, regularly yielding to the event loop."""
    store, view, count = snapshot.controller.store, snapshot.controller.selector.view, 0
    uids = list(store)
    for start in range(0, len(uids), _SLICE):
        bodies = map(store.get, uids[start : start + _SLICE])
        count += sum(1 for raw in bodies if raw is not None and view.matches(raw))
        await asyncio.sleep(0)
    return count


def _streams(operator: Operator) -> list[dict[str, Any]]:
    now, timeout = operator.clock.now(), operator.settings.watch.inactivity_timeout
    return [
        {
            "stream": str(stream.scope),
            "listed": stream.listed,
            "silent_for": round(now - stream.last_sign, 3),
            "silent": now - stream.last_sign > timeout,
            "failures": stream.failures,
            "problem": shortened(stream.problem) if stream.problem is not None else None,
            "dynamic": stream.is_dynamic,
        }
        for stream in operator.streams()
    ]


def _undeclared_finalizers(operator: Operator) -> Iterator[dict[str, Any]]:
    versions = [served for served in operator._internals.resources() if served.controllers]
    for kind, served in {served.kind: served for served in versions}.items():
        for name, objects, terminating, uid in kind.undeclared_finalizers.counts():
            if example := next(filter(None, (one.store.get(uid) for one in kind.selectors())), None):
                yield {
                    "resource": served.resource.kind_name,
                    "finalizer": name,
                    "objects": objects,
                    "terminating": terminating,
                    "message": describe(name, example, served.resource),
                }
