"""
Families: every metric that opkit shows, as values.

The one list of them: readings are made for it, and the table in docs/operating.md is made from it. Names, labels and
buckets of the first part are those of controller-runtime and client-go, so that their dashboards and alerts fit.
"""

from __future__ import annotations

import dataclasses
from typing import Literal

Kind = Literal["counter", "gauge", "histogram"]

# As Go writes them: Prometheus 2 takes "1" and "1.0" for two series, and every rule on `le="1"` would find nothing.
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
    """One metric."""

    name: str
    kind: Kind
    help: str
    labels: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()
    """The bounds of a histogram, without the infinite one."""


_QUEUE = ("name", "controller")

ALL = (
    # controller-runtime's.
    Family("controller_runtime_reconcile_total", "counter", "Runs by their result.", ("controller", "result")),
    Family("controller_runtime_reconcile_errors_total", "counter", "Runs that failed.", ("controller",)),
    Family(
        "controller_runtime_terminal_reconcile_errors_total",
        "counter",
        "Failed runs that are not retried.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_panics_total",
        "counter",
        "Runs in which opkit itself failed, not the handler.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_timeouts_total",
        "counter",
        "Runs that took longer than their time limit.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_time_seconds",
        "histogram",
        "Duration of runs, with finalizers and patches.",
        ("controller",),
        RUN_BUCKETS,
    ),
    Family(
        "controller_runtime_max_concurrent_reconciles",
        "gauge",
        "Runs that may go on at the same time. All controllers of a resource share this limit.",
        ("controller",),
    ),
    Family("controller_runtime_active_workers", "gauge", "Runs that go on.", ("controller",)),
    Family("workqueue_depth", "gauge", "Requests that are due and have not begun.", (*_QUEUE, "priority")),
    Family(
        "workqueue_adds_total",
        "counter",
        "Requests that were added. Those merged into a waiting one don't count.",
        _QUEUE,
    ),
    Family(
        "workqueue_retries_total", "counter", "Requests with a delay: retries, and runs a handler asked for.", _QUEUE
    ),
    Family(
        "workqueue_queue_duration_seconds",
        "histogram",
        "Time from when a request was due until its run began.",
        _QUEUE,
        QUEUE_BUCKETS,
    ),
    Family(
        "workqueue_work_duration_seconds", "histogram", "Time that requests took to be served.", _QUEUE, QUEUE_BUCKETS
    ),
    Family(
        "workqueue_unfinished_work_seconds", "gauge", "Time that the runs going on have taken so far, added up.", _QUEUE
    ),
    Family(
        "workqueue_longest_running_processor_seconds",
        "gauge",
        "Time that the longest of them has taken so far.",
        _QUEUE,
    ),
    Family(
        "rest_client_requests_total",
        "counter",
        "Requests to the API server, each attempt by itself. Without a response the code is `<error>`.",
        ("code", "method", "host"),
    ),
    Family(
        "rest_client_request_duration_seconds",
        "histogram",
        "Time until the API server's response, watches left out. Only with `settings.metrics.client_durations`.",
        ("verb", "host"),
        REQUEST_BUCKETS,
    ),
    Family(
        "certwatcher_read_certificate_total", "counter", "How often a certificate was read. Only with `--metrics-tls`."
    ),
    Family("certwatcher_read_certificate_errors_total", "counter", "How often that failed. Only with `--metrics-tls`."),
    Family(
        "leader_election_master_status",
        "gauge",
        "1 for the replica that leads. Only with a leader election.",
        ("name",),
    ),
    Family(
        "leader_election_slowpath_total",
        "counter",
        "How often the Lease had to be read, since a write of it was refused. Only with a leader election.",
        ("name",),
    ),
    # opkit's own.
    Family(
        "opkit_lease_renew_seconds", "histogram", "Time until renewals of the Lease were answered.", (), REQUEST_BUCKETS
    ),
    Family("opkit_lease_transitions_total", "counter", "How often this replica has begun to lead."),
    Family(
        "opkit_lease_suspect_total",
        "counter",
        "How often this replica has paused, because it could not renew its Lease.",
    ),
    Family("opkit_ring_members", "gauge", "Replicas that share the objects."),
    Family("opkit_ring_epoch", "gauge", "How often the objects were divided anew."),
    Family(
        "opkit_slots",
        "gauge",
        "Parts of the objects: `all` that there are, and those that this replica has (`held`), or will have as soon "
        "as nothing runs in them elsewhere (`taking`).",
        ("state",),
    ),
    Family(
        "opkit_handover_seconds",
        "histogram",
        "Time until this replica had all that it got by a new division of the objects.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_writes_fenced_total",
        "counter",
        "Writes that were not sent, because another replica may have led by then, or another worker begun.",
    ),
    Family(
        "opkit_backlog_waiting",
        "gauge",
        "Entries of the shared queue that are `due`, or `scheduled` for later. Whoever watches counts them every 15 "
        "seconds; if there are very many, less often.",
        ("resource", "controller", "state"),
    ),
    Family(
        "opkit_backlog_held",
        "gauge",
        "Entries of the shared queue that are with workers. Counted likewise.",
        ("resource", "controller"),
    ),
    Family(
        "opkit_backlog_take_seconds",
        "histogram",
        "Time until the shared queue has given out entries.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_backlog_expired_total",
        "counter",
        "Entries that this process has put back, because their workers did not come back.",
    ),
    Family(
        "opkit_backlog_lost_total",
        "counter",
        "Runs here that did not count any more, because the shared queue could not be reached in time.",
    ),
    Family("opkit_backlog_unsent", "gauge", "Requests that are kept in memory until the shared queue has them."),
    Family(
        "opkit_stream_shards",
        "gauge",
        "Watches that leave out what other replicas have; `by` tells whether the API server does, or opkit.",
        ("by",),
    ),
    Family("opkit_info", "gauge", "Always 1; the labels tell the versions.", ("version", "python", "kopf")),
    Family(
        "opkit_events_total",
        "counter",
        "Watch events, and whether they led to a request; `by` names the filter that refused.",
        ("controller", "type", "verdict", "by"),
    ),
    Family(
        "opkit_requests_merged_total", "counter", "Requests that were merged into one that waited.", ("controller",)
    ),
    Family(
        "opkit_requests_discarded_total", "counter", "Requests that the conflict strategy dropped.", ("controller",)
    ),
    Family(
        "opkit_requests_scheduled",
        "gauge",
        "Requests that are not due yet, by what they wait for.",
        ("controller", "trigger"),
    ),
    Family("opkit_runs_total", "counter", "Calls of handlers by their outcome.", ("controller", "handler", "outcome")),
    Family("opkit_run_seconds_total", "counter", "Time that these calls took.", ("controller", "handler", "outcome")),
    Family(
        "opkit_self_triggered_total",
        "counter",
        "Changes of objects right after their own run that left the spec as it was.",
        ("controller",),
    ),
    Family("opkit_filter_errors_total", "counter", "Errors that filters raised.", ("controller", "filter")),
    Family("opkit_objects", "gauge", "Objects that are known.", ("resource",)),
    Family("opkit_objects_failing", "gauge", "Objects whose last run failed.", ("resource",)),
    Family("opkit_objects_invalid", "gauge", "Objects that do not fit the types of their handler.", ("resource",)),
    Family(
        "opkit_objects_terminating",
        "gauge",
        "Objects that are being deleted and have a finalizer of the operator.",
        ("resource",),
    ),
    Family(
        "opkit_oldest_terminating_seconds",
        "gauge",
        "Time since the deletion of the oldest of them was requested.",
        ("resource",),
    ),
    Family(
        "opkit_stream_silence_seconds",
        "gauge",
        "Time since the quietest watch last had a response: at most 75 s by default.",
        ("resource",),
    ),
    Family("opkit_streams_failing", "gauge", "Watches that are down.", ("resource",)),
    Family("opkit_stream_lists_total", "counter", "How often all objects were listed.", ("resource",)),
    Family("opkit_stream_failures_total", "counter", "Failures of watches by reason.", ("resource", "reason")),
    Family(
        "opkit_writes_total",
        "counter",
        "Writes. Those that would have changed nothing were skipped.",
        ("resource", "verb", "result"),
    ),
    Family("opkit_kubernetes_events_total", "counter", "Kubernetes Events by what has become of them.", ("result",)),
    Family(
        "opkit_process_starts_total",
        "counter",
        "How often each of several processes was started. Only with `--processes`.",
        ("process",),
    ),
    Family("opkit_loop_lag_seconds", "gauge", "How late the event loop is."),
    Family("opkit_poll_failing", "gauge", "1 if the last call of the poll failed.", ("poll",)),
)

FAMILIES = {family.name: family for family in ALL}
