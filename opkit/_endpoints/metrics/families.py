"""
Define every metric that opkit exports. docs/reference/metrics.md is generated from this list.

The first group has the names, labels and buckets of controller-runtime and client-go, so existing dashboards and alerts
work.
"""

from __future__ import annotations

import dataclasses
from typing import Literal

Kind = Literal["counter", "gauge", "histogram"]

# Formatted as in Go: Prometheus 2 treats "1" and "1.0" as different series, which would break rules on `le="1"`.
RUN_BUCKETS = (
    "0.005", "0.01", "0.025", "0.05", "0.1", "0.15", "0.2", "0.25", "0.3", "0.35", "0.4", "0.45", "0.5", "0.6", "0.7",
    "0.8", "0.9", "1", "1.25", "1.5", "1.75", "2", "2.5", "3", "3.5", "4", "4.5", "5", "6", "7", "8", "9", "10", "15",
    "20", "25", "30", "40", "50", "60",
)  # fmt: skip
QUEUE_BUCKETS = (
    "1e-08", "1e-07", "1e-06", "9.999999999999999e-06", "9.999999999999999e-05", "0.001", "0.01", "0.1", "1", "10",
    "100", "1000",
)  # fmt: skip
REQUEST_BUCKETS = ("0.005", "0.025", "0.1", "0.25", "0.5", "1", "2", "4", "8", "15", "30", "60")


@dataclasses.dataclass(frozen=True, slots=True)
class Family:
    """Describe one metric family."""

    name: str
    kind: Kind
    help: str
    labels: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()
    """The upper bounds of a histogram's buckets, excluding +Inf."""


_QUEUE = ("name", "controller")

ALL = (
    # Compatible with controller-runtime and client-go.
    Family("controller_runtime_reconcile_total", "counter", "Reconciles by result.", ("controller", "result")),
    Family("controller_runtime_reconcile_errors_total", "counter", "Failed reconciles.", ("controller",)),
    Family(
        "controller_runtime_terminal_reconcile_errors_total",
        "counter",
        "Failed reconciles that are not retried.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_panics_total",
        "counter",
        "Reconciles that failed because of an error in opkit, not in the handler.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_timeouts_total",
        "counter",
        "Reconciles that exceeded their timeout.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_time_seconds",
        "histogram",
        "Duration of reconciles, including finalizers and patches.",
        ("controller",),
        RUN_BUCKETS,
    ),
    Family(
        "controller_runtime_max_concurrent_reconciles",
        "gauge",
        "Maximum number of concurrent reconciles. All controllers of a resource share this limit.",
        ("controller",),
    ),
    Family("controller_runtime_active_workers", "gauge", "Active reconciles.", ("controller",)),
    Family("workqueue_depth", "gauge", "Requests that are due and have not started.", (*_QUEUE, "priority")),
    Family(
        "workqueue_adds_total",
        "counter",
        "Requests added to the queue, excluding those merged into a waiting request.",
        _QUEUE,
    ),
    Family("workqueue_retries_total", "counter", "Requests added with a delay: retries and requeues.", _QUEUE),
    Family(
        "workqueue_queue_duration_seconds",
        "histogram",
        "Time from when a request was due until its reconcile started.",
        _QUEUE,
        QUEUE_BUCKETS,
    ),
    Family("workqueue_work_duration_seconds", "histogram", "Time spent processing a request.", _QUEUE, QUEUE_BUCKETS),
    Family("workqueue_unfinished_work_seconds", "gauge", "Total elapsed time of all active reconciles.", _QUEUE),
    Family(
        "workqueue_longest_running_processor_seconds",
        "gauge",
        "Elapsed time of the longest active reconcile.",
        _QUEUE,
    ),
    Family(
        "rest_client_requests_total",
        "counter",
        "Requests to the API server, counting each attempt. The code is `<error>` if there was no response.",
        ("code", "method", "host"),
    ),
    Family(
        "rest_client_request_duration_seconds",
        "histogram",
        "Latency of API requests, excluding watches. Only with `settings.metrics.client_durations`.",
        ("verb", "host"),
        REQUEST_BUCKETS,
    ),
    Family("certwatcher_read_certificate_total", "counter", "Reads of the TLS certificate. Only with `--metrics-tls`."),
    Family(
        "certwatcher_read_certificate_errors_total",
        "counter",
        "Failed reads of the TLS certificate. Only with `--metrics-tls`.",
    ),
    Family(
        "leader_election_master_status",
        "gauge",
        "1 if this replica is the leader, otherwise 0. Only with leader election.",
        ("name",),
    ),
    Family(
        "leader_election_slowpath_total",
        "counter",
        "Reads of the Lease after a rejected update. Only with leader election.",
        ("name",),
    ),
    # Specific to opkit.
    Family("opkit_lease_renew_seconds", "histogram", "Latency of Lease renewals.", (), REQUEST_BUCKETS),
    Family("opkit_lease_transitions_total", "counter", "Times that this replica became the leader."),
    Family(
        "opkit_lease_suspect_total",
        "counter",
        "Times that this replica paused because it could not renew its Lease.",
    ),
    Family("opkit_ring_members", "gauge", "Replicas among which the objects are sharded."),
    Family("opkit_ring_epoch", "gauge", "Epoch of the shard map, which increases with each reassignment."),
    Family(
        "opkit_slots",
        "gauge",
        "Shards: `all` in total, `held` by this replica, and `taking` once their reconciles finish on "
        "the previous replica.",
        ("state",),
    ),
    Family(
        "opkit_handover_seconds",
        "histogram",
        "Time until this replica held all shards that a new shard map assigned to it.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_writes_fenced_total",
        "counter",
        "Writes that were not sent because this replica may have lost its leadership or its claim.",
    ),
    Family(
        "opkit_backlog_waiting",
        "gauge",
        "Shared queue entries that are `due`, or `scheduled` for later. Watching processes count them "
        "every 15 seconds, or less often for a very large queue.",
        ("resource", "controller", "state"),
    ),
    Family(
        "opkit_backlog_held",
        "gauge",
        "Shared queue entries claimed by workers. Counted together with `opkit_backlog_waiting`.",
        ("resource", "controller"),
    ),
    Family(
        "opkit_backlog_take_seconds",
        "histogram",
        "Latency of claiming entries from the shared queue.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_backlog_expired_total",
        "counter",
        "Shared queue entries that this process requeued because their claims expired.",
    ),
    Family(
        "opkit_backlog_lost_total",
        "counter",
        "Reconciles whose claim was lost because the shared queue was unreachable.",
    ),
    Family("opkit_backlog_unsent", "gauge", "Requests buffered in memory until the shared queue accepts them."),
    Family(
        "opkit_stream_shards",
        "gauge",
        "Watches restricted to this replica's shards; `by` is where the filtering happens, `server` or `client`.",
        ("by",),
    ),
    Family(
        "opkit_info",
        "gauge",
        "Always 1; the labels give the versions of opkit, Python and kopf.",
        ("version", "python", "kopf"),
    ),
    Family(
        "opkit_events_total",
        "counter",
        "Watch events, and whether they queued a request; `by` names the filter that rejected the event.",
        ("controller", "type", "verdict", "by"),
    ),
    Family("opkit_requests_merged_total", "counter", "Requests merged into a waiting request.", ("controller",)),
    Family("opkit_requests_discarded_total", "counter", "Requests dropped by the conflict strategy.", ("controller",)),
    Family(
        "opkit_requests_scheduled",
        "gauge",
        "Requests that are not due yet, by trigger.",
        ("controller", "trigger"),
    ),
    Family("opkit_runs_total", "counter", "Handler calls by outcome.", ("controller", "handler", "outcome")),
    Family(
        "opkit_run_seconds_total", "counter", "Total duration of handler calls.", ("controller", "handler", "outcome")
    ),
    Family(
        "opkit_self_triggered_total",
        "counter",
        "Object updates that followed the object's own reconcile and did not change its spec.",
        ("controller",),
    ),
    Family("opkit_filter_errors_total", "counter", "Exceptions raised by filters.", ("controller", "filter")),
    Family("opkit_objects", "gauge", "Objects in the cache.", ("resource",)),
    Family("opkit_objects_failing", "gauge", "Objects whose last reconcile failed.", ("resource",)),
    Family(
        "opkit_objects_invalid", "gauge", "Objects that fail validation against their handler's types.", ("resource",)
    ),
    Family(
        "opkit_objects_terminating",
        "gauge",
        "Objects that are being deleted and still have one of the operator's finalizers.",
        ("resource",),
    ),
    Family(
        "opkit_oldest_terminating_seconds",
        "gauge",
        "Time since the deletion of the oldest terminating object was requested.",
        ("resource",),
    ),
    Family(
        "opkit_stream_silence_seconds",
        "gauge",
        "Longest time since a watch of the resource last had a response. At most 75 s on a healthy watch by default.",
        ("resource",),
    ),
    Family("opkit_streams_failing", "gauge", "Watches that are failing.", ("resource",)),
    Family("opkit_stream_lists_total", "counter", "Full lists of the resource.", ("resource",)),
    Family("opkit_stream_failures_total", "counter", "Watch failures by reason.", ("resource", "reason")),
    Family(
        "opkit_writes_total",
        "counter",
        "API writes by result. Writes that would change nothing are skipped.",
        ("resource", "verb", "result"),
    ),
    Family("opkit_kubernetes_events_total", "counter", "Kubernetes Events recorded, by result.", ("result",)),
    Family(
        "opkit_process_starts_total",
        "counter",
        "Starts of each child process. Only with `--processes`.",
        ("process",),
    ),
    Family("opkit_loop_lag_seconds", "gauge", "Event loop lag."),
    Family("opkit_poll_failing", "gauge", "1 if the last call of the poll failed.", ("poll",)),
)

FAMILIES = {family.name: family for family in ALL}
