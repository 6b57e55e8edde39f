"""
Define every metric that opkit exports. docs/reference/metrics.md is generated from this list.

The first metrics have the same names, labels and buckets as those of controller-runtime and client-go, so existing
dashboards and alerts work.
"""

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
    """Describe one Prometheus metric family: its name, type, help text and label names."""

    name: str
    kind: Kind
    help: str
    labels: tuple[str, ...] = ()
    buckets: tuple[str, ...] = ()
    """The upper bounds of a histogram's buckets, excluding +Inf."""


_QUEUE = ("name", "controller")

ALL = (
    # Compatible with controller-runtime and client-go.
    Family(
        "controller_runtime_reconcile_total", "counter", "Number of reconciles, by result.", ("controller", "result")
    ),
    Family("controller_runtime_reconcile_errors_total", "counter", "Number of failed reconciles.", ("controller",)),
    Family(
        "controller_runtime_terminal_reconcile_errors_total",
        "counter",
        "Number of failed reconciles that will not be retried.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_panics_total",
        "counter",
        "Number of reconciles that failed because of an error in opkit, not in the handler.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_timeouts_total",
        "counter",
        "Number of reconciles that exceeded their timeout.",
        ("controller",),
    ),
    Family(
        "controller_runtime_reconcile_time_seconds",
        "histogram",
        "Duration of reconciles, including the time to update the object's finalizers and to send its patch.",
        ("controller",),
        RUN_BUCKETS,
    ),
    Family(
        "controller_runtime_max_concurrent_reconciles",
        "gauge",
        "Maximum number of concurrent reconciles. All controllers of a resource share this limit.",
        ("controller",),
    ),
    Family(
        "controller_runtime_active_workers",
        "gauge",
        "Number of reconciles that are currently running.",
        ("controller",),
    ),
    Family(
        "workqueue_depth",
        "gauge",
        "Number of reconcile requests in the work queue that are due but have not started, of both priorities.",
        (*_QUEUE, "priority"),
    ),
    Family(
        "workqueue_adds_total",
        "counter",
        "Number of reconcile requests added to the work queue, excluding those for an object that was already queued.",
        _QUEUE,
    ),
    Family(
        "workqueue_retries_total",
        "counter",
        "Number of reconcile requests added to the work queue with a delay, for a retry or a requeue.",
        _QUEUE,
    ),
    Family(
        "workqueue_queue_duration_seconds",
        "histogram",
        "Time that reconcile requests waited in the work queue, from when they were due until they started.",
        _QUEUE,
        QUEUE_BUCKETS,
    ),
    Family(
        "workqueue_work_duration_seconds",
        "histogram",
        "Time spent processing a reconcile request taken from the work queue.",
        _QUEUE,
        QUEUE_BUCKETS,
    ),
    Family(
        "workqueue_unfinished_work_seconds",
        "gauge",
        "Sum of the elapsed times of all reconciles that are currently running.",
        _QUEUE,
    ),
    Family(
        "workqueue_longest_running_processor_seconds",
        "gauge",
        "Elapsed time of the oldest reconcile that is currently running.",
        _QUEUE,
    ),
    Family(
        "rest_client_requests_total",
        "counter",
        "Number of HTTP requests to the API server, including retries. `code` is `<error>` if there was no response.",
        ("code", "method", "host"),
    ),
    Family(
        "rest_client_request_duration_seconds",
        "histogram",
        "Latency of HTTP requests to the API server, excluding watches. Exported only if "
        "`settings.metrics.client_durations` is on.",
        ("verb", "host"),
        REQUEST_BUCKETS,
    ),
    Family(
        "controller_runtime_webhook_requests_total",
        "counter",
        "Number of webhook requests, by URL path and HTTP status code. Denials and handler errors have code 200.",
        ("webhook", "code"),
    ),
    Family(
        "controller_runtime_webhook_requests_in_flight",
        "gauge",
        "Number of webhook requests that are currently being served.",
        ("webhook",),
    ),
    Family(
        "controller_runtime_webhook_latency_seconds",
        "histogram",
        "Time to serve a webhook request.",
        ("webhook",),
        QUEUE_BUCKETS,
    ),
    Family(
        "controller_runtime_webhook_panics_total",
        "counter",
        "Number of exceptions other than `Denied` from admission handlers. Exported only if there are webhooks.",
    ),
    Family(
        "controller_runtime_conversion_webhook_panics_total",
        "counter",
        "Number of conversions that failed with an exception. Exported only if there are webhooks.",
    ),
    Family(
        "certwatcher_read_certificate_total",
        "counter",
        "Number of times that a TLS certificate was read from its files or Secret. Exported only with HTTPS.",
    ),
    Family(
        "certwatcher_read_certificate_errors_total",
        "counter",
        "Number of times that a TLS certificate could not be loaded or renewed. Exported only with HTTPS.",
    ),
    Family(
        "leader_election_master_status",
        "gauge",
        "1 if this replica is the leader, otherwise 0. Exported only with leader election.",
        ("name",),
    ),
    Family(
        "leader_election_slowpath_total",
        "counter",
        "Number of times that leader election had to read the Lease, after an update conflict or without "
        "a working watch. Exported only with leader election.",
        ("name",),
    ),
    # Specific to opkit.
    Family(
        "opkit_lease_renew_seconds",
        "histogram",
        "Latency of the API requests that renew this replica's leader election Lease.",
        (),
        REQUEST_BUCKETS,
    ),
    Family("opkit_lease_transitions_total", "counter", "Number of times that this replica became the leader."),
    Family(
        "opkit_lease_suspect_total",
        "counter",
        "Number of times that this replica paused its reconciles because it could not renew its Lease in time.",
    ),
    Family("opkit_ring_members", "gauge", "Number of replicas among which the objects are sharded."),
    Family(
        "opkit_ring_epoch",
        "gauge",
        "Version of the assignment of shards to replicas. It increases with each reassignment.",
    ),
    Family(
        "opkit_slots",
        "gauge",
        "Number of shards, by `state`: `all` is the total, `held` are owned by this replica while its Lease is valid, "
        "and `taking` are assigned to this replica but not yet released by their previous owner.",
        ("state",),
    ),
    Family(
        "opkit_handover_seconds",
        "histogram",
        "Time from when shards were reassigned to this replica until their previous owners had released all of them.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_writes_fenced_total",
        "counter",
        "Number of API writes that were not sent because another replica may have become the leader or "
        "taken over the object.",
    ),
    Family(
        "opkit_backlog_up", "gauge", "1 if this process can use the shared (Redis or PostgreSQL) queue, otherwise 0."
    ),
    Family(
        "opkit_backlog_waiting",
        "gauge",
        "Number of reconcile requests waiting in the shared (Redis or PostgreSQL) queue, by `state`: "
        "`due` now or `scheduled` for later. Updated every 15 seconds, or less often for a very large "
        "queue, by the processes that watch the cluster.",
        ("resource", "controller", "state"),
    ),
    Family(
        "opkit_backlog_held",
        "gauge",
        "Number of reconcile requests in the shared (Redis or PostgreSQL) queue that workers are "
        "processing. Updated together with `opkit_backlog_waiting`.",
        ("resource", "controller"),
    ),
    Family(
        "opkit_backlog_take_seconds",
        "histogram",
        "Latency of dequeuing reconcile requests from the shared (Redis or PostgreSQL) queue.",
        (),
        REQUEST_BUCKETS,
    ),
    Family(
        "opkit_backlog_expired_total",
        "counter",
        "Number of reconcile requests that this process put back into the shared (Redis or PostgreSQL) "
        "queue because their worker stopped sending heartbeats.",
    ),
    Family(
        "opkit_backlog_lost_total",
        "counter",
        "Number of reconciles that this worker cancelled because the shared (Redis or PostgreSQL) queue no longer had "
        "their claim, so that another worker may have taken over the object.",
    ),
    Family(
        "opkit_backlog_unsent",
        "gauge",
        "Number of reconcile requests buffered in memory until they are stored in the shared (Redis or "
        "PostgreSQL) queue.",
    ),
    Family(
        "opkit_stream_shards",
        "gauge",
        "Number of watches that are limited to the objects in this replica's shards. `by` says which "
        "side filters the objects: `server` or `client`.",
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
        "Number of watch events. `verdict` says whether the controller's filters accepted the event, and "
        "`by` names the filter that rejected it.",
        ("controller", "type", "verdict", "by"),
    ),
    Family(
        "opkit_requests_merged_total",
        "counter",
        "Number of reconcile requests that were merged with one already queued for the same object.",
        ("controller",),
    ),
    Family(
        "opkit_requests_discarded_total",
        "counter",
        "Number of reconcile requests dropped because the object was being reconciled and "
        "`settings.parallel.conflict` is `discard`.",
        ("controller",),
    ),
    Family(
        "opkit_requests_scheduled",
        "gauge",
        "Number of reconcile requests scheduled for later, by `trigger`: `retry`, `requeue` or `resync`.",
        ("controller", "trigger"),
    ),
    Family("opkit_runs_total", "counter", "Number of handler calls, by outcome.", ("controller", "handler", "outcome")),
    Family(
        "opkit_run_seconds_total", "counter", "Total duration of handler calls.", ("controller", "handler", "outcome")
    ),
    Family(
        "opkit_self_triggered_total",
        "counter",
        "Number of repeated updates of an object that arrived during or right after its reconcile, "
        "without a new generation. A steady increase suggests a reconcile loop.",
        ("controller",),
    ),
    Family(
        "opkit_child_loop_writes_total",
        "counter",
        "Number of writes of children that are in a reconcile loop, by cause: manifest, fight or deletion.",
        ("controller", "cause"),
    ),
    Family(
        "opkit_filter_errors_total",
        "counter",
        "Number of exceptions raised by event filters (predicates).",
        ("controller", "filter"),
    ),
    Family("opkit_objects", "gauge", "Number of objects in the cache.", ("resource",)),
    Family("opkit_objects_failing", "gauge", "Number of objects whose last reconcile failed.", ("resource",)),
    Family(
        "opkit_objects_invalid",
        "gauge",
        "Number of objects that fail validation against the classes that their handlers use as type annotations.",
        ("resource",),
    ),
    Family(
        "opkit_objects_throttled",
        "gauge",
        "Number of objects whose handler call waits in this process because a handler raised opkit.Throttled.",
        ("controller",),
    ),
    Family(
        "opkit_objects_terminating",
        "gauge",
        "Number of objects that are being deleted and still have one of the operator's finalizers.",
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
        "Time since the quietest watch of the resource last received anything from the API server. With "
        "the default settings, it stays within 75 s on a healthy watch. The watches of dynamic kinds don't count.",
        ("resource",),
    ),
    Family("opkit_streams_failing", "gauge", "Number of watches that are currently failing.", ("resource",)),
    Family(
        "opkit_stream_lists_total",
        "counter",
        "Number of times that all objects of the resource were listed to fill or refresh the cache.",
        ("resource",),
    ),
    Family("opkit_stream_failures_total", "counter", "Number of watch failures, by reason.", ("resource", "reason")),
    Family(
        "opkit_writes_total",
        "counter",
        "Number of API writes, by result: `sent`, `failed`, or `skipped` because the write would change nothing.",
        ("resource", "verb", "result"),
    ),
    Family(
        "opkit_kubernetes_events_total",
        "counter",
        "Number of Kubernetes Events that the operator tried to post, by result.",
        ("result",),
    ),
    Family(
        "opkit_process_starts_total",
        "counter",
        "Number of times that each child process was started. Exported only with `--processes`.",
        ("process",),
    ),
    Family(
        "opkit_loop_lag_seconds",
        "gauge",
        "Delay with which the asyncio event loop runs its timers. It rises when the loop is blocked or overloaded.",
    ),
    Family(
        "opkit_poll_failing",
        "gauge",
        "1 if the last call of this `@opkit.poll` handler failed, otherwise 0.",
        ("poll",),
    ),
    Family("opkit_task_running", "gauge", "1 while this `@opkit.task` is running, otherwise 0.", ("task",)),
    Family("opkit_task_failures_total", "counter", "Exceptions after which this `@opkit.task` restarts.", ("task",)),
)

FAMILIES = {family.name: family for family in ALL}
