"""
Read the current value of every metric from an operator.

This blocks the event loop, so it reads only sizes, counters and queues, never object bodies. Label values never come
from objects, so the number of series does not grow with the number of objects.
"""

import collections
import datetime
import functools
import importlib.metadata
import itertools
import math
import platform
from collections.abc import Iterator
from typing import NamedTuple

from opkit._core.api.body import identity, metadata
from opkit._core.config.settings import LeaderElectionMode, Role
from opkit._core.counters import ControllerCounters, Histogram
from opkit._core.reconcile.triggers import Trigger
from opkit._endpoints.metrics.families import ALL, Family
from opkit._endpoints.server.certificates import reads
from opkit._endpoints.server.lag import meter as lag_meter
from opkit._endpoints.status.controllers import ControllerSnapshot, snapshots
from opkit._endpoints.status.hosted import HostedSnapshot
from opkit._version import __version__
lazy from opkit._runtime.kopf.objects import KopfObject
lazy from opkit._runtime.manager.served_resource import ServedResource
lazy from opkit._runtime.operator import Operator


class Buckets(NamedTuple):
    """Store the bucket counts and the sum of one Prometheus histogram."""

    counts: tuple[int, ...]
    """The cumulative count for each bucket; the last is the total."""
    sum: float


class Sample(NamedTuple):
    """Store one Prometheus time series: its label values, in the order of the metric's label names, and its value."""

    labels: tuple[str, ...]
    value: float | Buckets


_Reading = tuple[str, tuple[str, ...], float | Buckets]
"""One sample as a tuple of metric name, label values and value."""

_TYPES = {"ADDED": "added", "UPDATED": "modified", "DELETED": "deleted"}
_EVENTS = ("created", "updated", "merged", "dropped", "failed")


def read(operator: Operator) -> dict[Family, list[Sample]]:
    """Return the samples of all metrics. Call this in the operator's event loop."""
    found: dict[str, list[Sample]] = {family.name: [] for family in ALL}
    hosted = HostedSnapshot.of(operator)
    for name, labels, value in itertools.chain(
        _controller_counters(operator),
        _controller_gauges(operator, hosted),
        _resources(operator, hosted),
        _requests(operator),
        _webhooks(operator),
        _election(operator),
        _shared_queue(operator),
        _process(operator),
    ):
        found[name].append(Sample(labels, value))
    return {family: found[family.name] for family in ALL}


def _controller_counters(operator: Operator) -> Iterator[_Reading]:
    """
    Yield the controllers' counter and histogram samples.

    Counters are exported as 0 from the start, so that Prometheus sees the first failure as an increase.
    """
    for stats in operator._internals.counters.controllers.values():
        one, queue = (stats.name,), (stats.name, stats.name)
        for result, count in stats.results.items():
            yield "controller_runtime_reconcile_total", (stats.name, result), count
        yield "controller_runtime_reconcile_errors_total", one, stats.errors
        yield "controller_runtime_terminal_reconcile_errors_total", one, stats.terminal_errors
        yield "controller_runtime_reconcile_panics_total", one, stats.panics
        yield "controller_runtime_reconcile_timeouts_total", one, stats.timeouts
        yield "controller_runtime_reconcile_time_seconds", one, _buckets(stats.took)
        yield "workqueue_adds_total", queue, stats.adds
        yield "workqueue_retries_total", queue, stats.retries
        yield "workqueue_queue_duration_seconds", queue, _buckets(stats.waited)
        yield "workqueue_work_duration_seconds", queue, _buckets(stats.worked)
        yield "opkit_requests_merged_total", one, stats.merged
        yield "opkit_requests_discarded_total", one, stats.discarded
        yield "opkit_self_triggered_total", one, stats.self_triggered
        yield from _labeled_counters(stats)


def _labeled_counters(stats: ControllerCounters) -> Iterator[_Reading]:
    """Yield a controller's counters of watch events, handler calls, filter errors and loops."""
    for (type_, by), count in stats.events.items():
        yield "opkit_events_total", (stats.name, _TYPES[type_], "refused" if by else "accepted", by), count
    for (handler, outcome), (calls, seconds) in stats.calls.items():
        yield "opkit_runs_total", (stats.name, handler, str(outcome)), calls
        yield "opkit_run_seconds_total", (stats.name, handler, str(outcome)), seconds
    for filter_, count in stats.filter_errors.items():
        yield "opkit_filter_errors_total", (stats.name, filter_), count
    for cause, count in stats.child_loop_writes.items():
        yield "opkit_child_loop_writes_total", (stats.name, cause), count


def _controller_gauges(operator: Operator, hosted: HostedSnapshot | None) -> Iterator[_Reading]:
    """Yield the gauges. Most are zero while a resource is not watched, as when its CRD is missing."""
    served = {one.name: one for one in snapshots(operator)}
    for name in operator._internals.counters.controllers:
        one, queue = served.get(name), (name, name)
        running = [one.now - request.started for request in one.running.values()] if one is not None else []
        limit: float = operator.settings.parallel.limit
        scheduled = _scheduled(one)
        if hosted is not None and name == hosted.name:
            running, scheduled["retry"] = hosted.durations(), len(hosted.scheduled)
            limit = hosted.host.settings.queueing.worker_limit or math.inf
        yield "controller_runtime_max_concurrent_reconciles", (name,), limit
        yield "controller_runtime_active_workers", (name,), len(running)
        yield "workqueue_unfinished_work_seconds", queue, sum(running)
        yield "workqueue_longest_running_processor_seconds", queue, max(running, default=0.0)
        yield "opkit_objects_throttled", (name,), len(one.controller.throttled) if one is not None else 0
        if one is None or operator._internals.queue_client is None:  # `opkit_backlog_waiting` counts a shared queue
            yield "workqueue_depth", (*queue, "0"), one.depth() if one is not None else 0
            yield from (("opkit_requests_scheduled", (name, trigger), count) for trigger, count in scheduled.items())


def _scheduled(snapshot: ControllerSnapshot | None) -> dict[str, int]:
    """Count a controller's reconcile requests that are scheduled for later, by cause: retry, requeue or resync."""
    found = {"resync": 0, "requeue": 0, "retry": 0}
    for triggers, count in snapshot.scheduled().items() if snapshot is not None else ():
        word = "retry" if Trigger.RETRY in triggers else "resync" if triggers == {Trigger.RESYNC} else "requeue"
        found[word] += count
    return found


def _resources(operator: Operator, hosted: HostedSnapshot | None) -> Iterator[_Reading]:
    """Yield the metrics of cached objects and of watches. An object watched in several API versions counts once."""
    kinds: dict[str, list[ServedResource]] = collections.defaultdict(list)
    is_worker = operator.settings.queue.role is Role.WORK  # it sees an object only during a run
    for served in () if is_worker else operator._internals.resources():
        kinds[served.resource.kind_name].append(served)
    active: dict[str, list[KopfObject]] = {one.kind_name: [] for one in hosted.host.resources()} if hosted else {}
    for one in hosted.active if hosted is not None else ():
        active.setdefault(one.resource.kind_name, []).append(one)
    for name in dict.fromkeys([*kinds, *active]):
        yield from _objects(operator, name, kinds[name], active.get(name, []))
    yield from _watches(operator)


def _objects(
    operator: Operator, name: str, resources: list[ServedResource], hosted: list[KopfObject]
) -> Iterator[_Reading]:
    """Yield the metrics of one kind's objects, in opkit's caches and in the work of hosted kopf handlers."""
    terminating = {uid: since for served in resources for uid, since in served.terminating.items()}
    failing = {uid for served in resources for uid in served.failing()}
    for handled in hosted:
        if handled.failures():
            failing.add(identity(handled.body))
        if since := metadata(handled.body).get("deletionTimestamp"):
            terminating[identity(handled.body)] = since
    if resources:  # kopf has no cache
        uids = (uid for served in resources for store in served.stores.values() for uid in store)
        yield "opkit_objects", (name,), resources[0].count() if len(resources) == 1 else len(set(uids))
    if resources and operator.settings.queue.role is not Role.WATCH:
        yield "opkit_objects_invalid", (name,), len({uid for served in resources for uid in served.invalid()})
    if not resources or _knows_failures(operator):
        yield "opkit_objects_failing", (name,), len(failing)
    yield "opkit_objects_terminating", (name,), len(terminating)
    yield "opkit_oldest_terminating_seconds", (name,), _since(min(terminating.values(), default=None), operator)


def _knows_failures(operator: Operator) -> bool:
    """Return whether this process knows the failing objects, from a shared queue or else from its own runs."""
    if (queue_client := operator._internals.queue_client) is not None and queue_client.lists_failures:
        return queue_client.has_counts
    return operator.settings.queue.role is Role.ALL


def _since(stamp: str | None, operator: Operator) -> float:
    if stamp is None:
        return 0.0
    return max(0.0, (operator.clock.wall() - datetime.datetime.fromisoformat(stamp)).total_seconds())


def _watches(operator: Operator) -> Iterator[_Reading]:
    by_resource = collections.defaultdict(list)
    for stream in operator.streams():
        by_resource[stream.scope.resource.kind_name].append(stream)
    for name, stats in operator._internals.counters.resources.items():
        streams = by_resource[name]
        # Any object can name a dynamic kind, and must not page anyone. Without a watch, as without the CRD, report 0.
        silence = max((operator.clock.now() - one.last_sign for one in streams if not one.is_dynamic), default=0.0)
        yield "opkit_stream_silence_seconds", (name,), silence
        # The count of failures is reset only when a healthy watch ends.
        down = [one for one in streams if one.failures and (one.pausing or one.problem is not None)]
        yield "opkit_streams_failing", (name,), len(down)
        yield "opkit_stream_lists_total", (name,), stats.lists
        for reason, count in stats.failures.items():
            yield "opkit_stream_failures_total", (name, reason), count


def _requests(operator: Operator) -> Iterator[_Reading]:
    """Yield the metrics of API requests, writes and Events."""
    requests = operator._internals.counters.requests
    for (method, code), count in requests.counts.items():
        yield "rest_client_requests_total", (code, method, requests.host), count
    if operator.settings.metrics.client_durations:
        for method, took in requests.took.items():
            yield "rest_client_request_duration_seconds", (method, requests.host), _buckets(took)
    for labels, count in operator._internals.counters.writes.items():
        yield "opkit_writes_total", labels, count
    for result in _EVENTS:
        yield "opkit_kubernetes_events_total", (result,), operator._internals.counters.kubernetes_events[result]


def _webhooks(operator: Operator) -> Iterator[_Reading]:
    """Yield the metrics of admission and conversion webhooks, if the operator has any."""
    if (host := operator._internals.webhooks) is None:
        return
    for path, stats in operator._internals.counters.webhooks.items():
        for code, count in stats.codes.items():
            yield "controller_runtime_webhook_requests_total", (path, str(code)), count
        yield "controller_runtime_webhook_requests_in_flight", (path,), stats.in_flight
        yield "controller_runtime_webhook_latency_seconds", (path,), _buckets(stats.took)
    conversions = sum(host.errors[one.path] for one in operator.plan.conversions)
    yield "controller_runtime_webhook_panics_total", (), host.errors.total() - conversions
    yield "controller_runtime_conversion_webhook_panics_total", (), conversions


def _election(operator: Operator) -> Iterator[_Reading]:
    settings, stats = operator.settings, operator._internals.counters.lease
    if settings.leader_election.mode is not LeaderElectionMode.NONE or settings.queue.is_shared:
        yield "opkit_writes_fenced_total", (), stats.fenced
    if settings.leader_election.mode is LeaderElectionMode.NONE:
        return
    name = (settings.leader_election.lease_name or settings.name,)
    yield "leader_election_master_status", name, int(operator.leads)
    yield "leader_election_slowpath_total", name, stats.get_requests
    yield "opkit_lease_renew_seconds", (), _buckets(stats.renewals)
    yield "opkit_lease_transitions_total", (), stats.transitions
    yield "opkit_lease_suspect_total", (), stats.overdue_renewals
    if not settings.leader_election.cache_all_shards:
        watch_counts = collections.Counter(stream.shards for stream in operator.streams())
        for by in ("server", "client"):
            yield "opkit_stream_shards", (by,), watch_counts[by]
    part = operator.leadership()
    if part.epoch is not None:
        yield "opkit_ring_members", (), len(part.members)
        yield "opkit_ring_epoch", (), part.epoch
        yield "opkit_handover_seconds", (), _buckets(stats.handovers)
        held = part.owned_shards if operator.leads else 0
        for state, count in (("all", part.total_shards), ("held", held), ("taking", part.pending_shards)):
            yield "opkit_slots", (state,), count or 0


def _shared_queue(operator: Operator) -> Iterator[_Reading]:
    """Yield the metrics of the shared (Redis or PostgreSQL) work queue, if the operator uses one."""
    if (queue_client := operator._internals.queue_client) is None:
        return
    stats = operator._internals.counters.shared_queue
    yield "opkit_backlog_up", (), int(not queue_client.error)
    for place, counts in sorted(stats.counts.items()) if queue_client.has_counts else ():
        due, scheduled, held = counts
        yield "opkit_backlog_waiting", (*place, "due"), due
        yield "opkit_backlog_waiting", (*place, "scheduled"), scheduled
        yield "opkit_backlog_held", place, held
    yield "opkit_backlog_take_seconds", (), _buckets(stats.takes)
    yield "opkit_backlog_expired_total", (), stats.expired
    yield "opkit_backlog_lost_total", (), stats.lost
    yield "opkit_backlog_unsent", (), len(queue_client.outbox)


def _process(operator: Operator) -> Iterator[_Reading]:
    yield "opkit_info", versions(), 1
    if lag_meter.is_running:
        yield "opkit_loop_lag_seconds", (), lag_meter.lag()
    for name, state in operator.polls().items():
        yield "opkit_poll_failing", (name,), int(state != "ok")
    for task in operator._internals.tasks:
        yield "opkit_task_running", (task.name,), int(task.is_active)
        yield "opkit_task_failures_total", (task.name,), task.failures
    if reads.total:
        yield "certwatcher_read_certificate_total", (), reads.total
        yield "certwatcher_read_certificate_errors_total", (), reads.errors


@functools.cache  # reads package metadata from disk
def versions() -> tuple[str, str, str]:
    """Return the versions of opkit, Python and kopf."""
    return __version__, platform.python_version(), importlib.metadata.version("kopf")


def _buckets(histogram: Histogram) -> Buckets:
    return Buckets(tuple(itertools.accumulate(histogram.counts)), histogram.sum)
