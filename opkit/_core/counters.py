"""
Count runtime activity since the process started, for metrics, `opkit status` and tests.

Counters outlive the components that update them, so recreating a CRD or restarting a watch does not reset them. Only
those of a wildcard's kind end with its CRD. No runtime decision depends on them.
"""

import collections
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Sequence

from opkit._core.reconcile.report import Outcome, Report

RUN_BOUNDS = (
    0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0, 1.25, 1.5, 1.75,
    2.0, 2.5, 3.0, 3.5, 4.0, 4.5, 5.0, 6.0, 7.0, 8.0, 9.0, 10.0, 15.0, 20.0, 25.0, 30.0, 40.0, 50.0, 60.0,
)  # fmt: skip
"""controller-runtime's histogram buckets for reconcile durations, in seconds."""

QUEUE_BOUNDS = (1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 0.001, 0.01, 0.1, 1.0, 10.0, 100.0, 1000.0)
"""client-go's histogram buckets for work queues, in seconds."""

REQUEST_BOUNDS = (0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)
"""client-go's histogram buckets for API request latencies, in seconds."""


# Durations are buffered until they are read or reach this number, because batches are cheaper to record.
_SPANS = 1000


class Histogram:
    """Count values in buckets with upper bounds."""

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        """The non-cumulative count of each bucket. The last bucket holds values above all bounds."""
        self.sum = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    def observe_all(self, values: Collection[float]) -> None:
        """Record many values, with one search per bucket instead of one per value."""
        ordered, below = sorted(values), 0
        for place, bound in enumerate(self.bounds):
            up_to = bisect_right(ordered, bound)
            self.counts[place] += up_to - below
            below = up_to
        self.counts[-1] += len(ordered) - below
        self.sum += sum(ordered)


class WebhookCounters:
    def __init__(self) -> None:
        self.codes = collections.Counter({200: 0, 500: 0})
        """The number of responses by status code. As in controller-runtime, two codes are exported from the start."""
        self.in_flight = 0
        self.took = Histogram(QUEUE_BOUNDS)


class QueueCounters:
    """Count the reconcile requests that are added to one controller's work queue."""

    def __init__(self) -> None:
        self.adds = 0
        """The number of reconcile requests added to the queue. A resync is counted when it becomes due."""
        self.retries = 0
        """The number of reconcile requests added with a delay: retries, and requeues by a handler."""
        self.merged = 0
        self.discarded = 0

    def count_panic(self, seconds: float) -> None:
        """Count a reconcile that ended in an internal opkit error after `seconds`. Only subclasses record it."""


class ControllerCounters(QueueCounters):
    """Count the reconciles and watch events of one controller."""

    def __init__(self, name: str, handler: str) -> None:
        super().__init__()
        self.name = name
        """The controller's name in metrics."""
        self.handler = handler
        """The name of the reconcile handler."""
        self.results = {"error": 0, "requeue": 0, "requeue_after": 0, "success": 0}
        self.errors = 0
        self.terminal_errors = 0
        """The number of failed reconciles that are not retried."""
        self.timeouts = 0
        self.panics = 0
        """The number of internal opkit errors during reconciles, excluding exceptions from handlers."""
        # Initialize the expected series, so that they are exported as zero.
        self.calls = collections.defaultdict(
            _no_calls, {(handler, Outcome.SUCCESS): _no_calls(), (handler, Outcome.FAILURE): _no_calls()}
        )
        """The number and total seconds of handler calls, by handler and outcome."""
        self.events = collections.Counter({("ADDED", ""): 0, ("UPDATED", ""): 0, ("DELETED", ""): 0})
        """Watch event counts, by event type and the name of the filter that rejected the event (empty if accepted)."""
        self.filter_errors: collections.Counter[str] = collections.Counter()
        self.self_triggered = 0
        self.child_loop_writes = collections.Counter({"manifest": 0, "fight": 0, "deletion": 0})
        """The number of writes that have continued a loop through a child, by cause."""
        self._spans: list[tuple[float, float, bool]] = []
        self._waited, self._worked = Histogram(QUEUE_BOUNDS), Histogram(QUEUE_BOUNDS)
        self._took = Histogram(RUN_BOUNDS)

    def count_run(self, report: Report, waited: float, worked: float, *, gave_up: bool) -> None:
        """
        Count a finished reconcile, with its queue latency (`waited`) and duration (`worked`) in seconds.

        A reconcile that called no handler is not counted in `results`.
        """
        outcome = report.outcome
        self._spans.append((waited, worked, not report.is_skipped))
        if outcome is Outcome.SUCCESS:
            after = report.result.requeue_after if report.result is not None else None
            self.results["success" if after is None else "requeue_after" if after > 0 else "requeue"] += 1
        elif outcome is Outcome.FAILURE:
            self._count_error()
            self.terminal_errors += gave_up
            self.timeouts += report.timed_out
        elif outcome is Outcome.SKIPPED:
            self.calls[self.handler, outcome][0] += 1
        elif outcome is Outcome.THROTTLED and not report.is_skipped:
            self.results["requeue_after"] += 1
        if len(self._spans) >= _SPANS:
            self._sum_up()

    def count_panic(self, seconds: float) -> None:
        self.panics += 1
        self._count_error()
        self._spans.append((0.0, seconds, True))

    def _count_error(self) -> None:
        self.results["error"] += 1
        self.errors += 1

    def _sum_up(self) -> None:
        spans, self._spans = self._spans, []
        self._waited.observe_all([waited for waited, _, _ in spans])
        self._worked.observe_all([worked for _, worked, _ in spans])
        self._took.observe_all([worked for _, worked, counts in spans if counts])

    @property
    def waited(self) -> Histogram:
        """Return the histogram of seconds that reconcile requests waited in the queue after becoming due."""
        self._sum_up()
        return self._waited

    @property
    def worked(self) -> Histogram:
        """Return the seconds spent on requests, including those that called no handler."""
        self._sum_up()
        return self._worked

    @property
    def took(self) -> Histogram:
        """Return the durations of the reconciles that were not skipped, with finalizers and patches."""
        self._sum_up()
        return self._took


def _no_calls() -> list[float]:
    return [0, 0.0]


class ResourceCounters:
    __slots__ = ("failures", "lists")

    def __init__(self) -> None:
        self.lists = 0
        self.failures = {"error": 0, "expired": 0, "silent": 0}


class RequestCounters:
    """Count API requests. Each retry counts separately."""

    def __init__(self) -> None:
        self.host = ""
        self._attempts: list[tuple[str, str, float | None]] = []
        self._counts: collections.Counter[tuple[str, str]] = collections.Counter()
        self._took: dict[str, Histogram] = {}

    def count(self, host: str, method: str, code: str, seconds: float | None) -> None:
        """Count one attempt at an API request. `seconds` is `None` if the duration is meaningless, as for a watch."""
        self.host = host
        self._attempts.append((method, code, seconds))
        if len(self._attempts) >= _SPANS:
            self._sum_up()

    def _sum_up(self) -> None:
        attempts, self._attempts = self._attempts, []
        self._counts.update((method, code) for method, code, _ in attempts)
        for one in {method for method, _, seconds in attempts if seconds is not None}:
            took = self._took.setdefault(one, Histogram(REQUEST_BOUNDS))
            took.observe_all([seconds for method, _, seconds in attempts if method == one and seconds is not None])

    @property
    def counts(self) -> collections.Counter[tuple[str, str]]:
        """Return the counts by HTTP method and status code, which is `<error>` without a response."""
        self._sum_up()
        return self._counts

    @property
    def took(self) -> dict[str, Histogram]:
        """Return the histograms of API request latency by HTTP method, excluding watches."""
        self._sum_up()
        return self._took


class LeaseCounters:
    """Count leader election activity. The election thread updates these counters."""

    def __init__(self) -> None:
        self.renewals = Histogram(REQUEST_BOUNDS)
        """The latency of Lease renewals, in seconds."""
        self.get_requests = 0
        """The reads of a Lease, which follow a write conflict or replace a failing watch."""
        self.transitions = 0
        """The number of times that this replica became the leader."""
        self.overdue_renewals = 0
        """The number of times that this replica paused reconciling because it could not renew its Lease."""
        self.handovers = Histogram(REQUEST_BOUNDS)
        """The seconds that this replica waited for other replicas to release its new shards, per rebalance."""
        self.fenced = 0
        """The number of API writes that were blocked because another replica may have been the leader."""


class BackendCounters:
    """Count activity on the work queue that several operator processes share."""

    def __init__(self) -> None:
        self.takes = Histogram(REQUEST_BOUNDS)
        """The latency of dequeuing reconcile requests from the shared queue, in seconds."""
        self.expired = 0
        """The number of shared-queue items that were requeued because their worker's visibility timeout expired."""
        self.lost = 0
        """The number of reconciles during which this worker lost its shared-queue item, possibly to another worker."""
        self.counts: dict[tuple[str, str], tuple[int, int, int]] = {}
        """The latest numbers of due, scheduled and in-progress shared-queue items, by resource and controller."""


class Counters:
    def __init__(self, controllers: Iterable[tuple[str, str]] = ()) -> None:
        """Create the counters. `controllers` has each controller's name in metrics and the name of its handler."""
        self.controllers = {name: ControllerCounters(name, handler) for name, handler in controllers}
        """
        The counters of each controller, by its name in metrics.

        They are created at startup, so that Prometheus sees the first failure as an increase from zero.
        """
        self.resources: dict[str, ResourceCounters] = {}
        """The list and watch counters of each resource, by `plural.group`."""
        self.writes: collections.Counter[tuple[str, str, str]] = collections.Counter()
        """The number of API writes by resource, verb and result (sent, skipped or failed)."""
        self.kubernetes_events: collections.Counter[str] = collections.Counter()
        """The number of Kubernetes Events that the operator tried to post, by outcome."""
        self.requests = RequestCounters()
        self.lease = LeaseCounters()
        self.shared_queue = BackendCounters()
        self.webhooks: dict[str, WebhookCounters] = {}
        """The counters of each webhook that is served over HTTP, by URL path."""

    def controller(self, name: str, handler: str) -> ControllerCounters:
        if (stats := self.controllers.get(name)) is None:
            stats = self.controllers[name] = ControllerCounters(name, handler)
        return stats

    def resource(self, name: str) -> ResourceCounters:
        if (stats := self.resources.get(name)) is None:
            stats = self.resources[name] = ResourceCounters()
        return stats

    def forget_resource(self, name: str) -> None:
        self.resources.pop(name, None)
        for key in [key for key in self.writes if key[0] == name]:
            del self.writes[key]
