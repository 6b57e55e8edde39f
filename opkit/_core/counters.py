"""
Meters: what has been counted since the process began, as plain numbers.

Rooms are given their meter when they are made, and add to it where something happens. Meters outlive the rooms: a
definition that goes and comes back, or a stream that starts again, sets no counter back. Whoever wants to know reads
them: `opkit.metrics`, `opkit status`, tests. Never asked for a decision.
"""

from __future__ import annotations

import collections
from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Sequence

from opkit._core.reconcile.report import Outcome, Report

RUN_BOUNDS = (
    0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0, 1.25, 1.5, 1.75,
    2.0, 2.5, 3.0, 3.5, 4.0, 4.5, 5.0, 6.0, 7.0, 8.0, 9.0, 10.0, 15.0, 20.0, 25.0, 30.0, 40.0, 50.0, 60.0,
)  # fmt: skip
"""Seconds: the bounds that controller-runtime has for reconciliations."""

QUEUE_BOUNDS = (1e-8, 1e-7, 1e-6, 1e-5, 1e-4, 0.001, 0.01, 0.1, 1.0, 10.0, 100.0, 1000.0)
"""Seconds: those of client-go's work queues."""

REQUEST_BOUNDS = (0.005, 0.025, 0.1, 0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)
"""Seconds: those of client-go's requests."""


# Spans of time that are kept as they are, until somebody looks or there are so many: each by itself would cost more.
_SPANS = 1000


class Histogram:
    """How many values lie up to each bound."""

    __slots__ = ("bounds", "counts", "sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        """Of each bound by itself, not added up; the last one is of what lies above all of them."""
        self.sum = 0.0

    def observe(self, value: float) -> None:
        self.counts[bisect_left(self.bounds, value)] += 1
        self.sum += value

    def observe_all(self, values: Collection[float]) -> None:
        """Many at once: one search for each bound, instead of one for each value."""
        ordered, below = sorted(values), 0
        for place, bound in enumerate(self.bounds):
            up_to = bisect_right(ordered, bound)
            self.counts[place] += up_to - below
            below = up_to
        self.counts[-1] += len(ordered) - below
        self.sum += sum(ordered)


class QueueCounters:
    """What passes one lane of a coordinator."""

    def __init__(self) -> None:
        self.adds = 0
        """Requests that came to wait, those for nothing but a resync when their time had come."""
        self.retries = 0
        """Those among them that were asked to wait: retries, and what a handler has asked for."""
        self.merged = 0
        self.discarded = 0

    def count_panic(self, seconds: float) -> None:
        """opkit itself has failed in a run that took so long."""


class ControllerCounters(QueueCounters):
    """What one controller does."""

    def __init__(self, name: str, handler: str) -> None:
        super().__init__()
        self.name = name
        """The controller's name in metrics."""
        self.handler = handler
        """The name of its reconcile handler."""
        self.results = {"error": 0, "requeue": 0, "requeue_after": 0, "success": 0}
        self.errors = 0
        self.terminal_errors = 0
        """Failures that are not retried."""
        self.timeouts = 0
        self.panics = 0
        """Faults of opkit's own, never the author's exceptions."""
        # What is sure to come begins at zero, here and below.
        self.calls = collections.defaultdict(
            _no_calls, {(handler, Outcome.SUCCESS): _no_calls(), (handler, Outcome.FAILURE): _no_calls()}
        )
        """Calls of each handler by their outcome: how many, and their seconds."""
        self.events = collections.Counter({("ADDED", ""): 0, ("UPDATED", ""): 0, ("DELETED", ""): 0})
        """Events that were judged, by their type and the filter that refused them; no filter for those accepted."""
        self.filter_errors: collections.Counter[str] = collections.Counter()
        self.self_triggered = 0
        self._spans: list[tuple[float, float, bool]] = []
        self._waited, self._worked = Histogram(QUEUE_BOUNDS), Histogram(QUEUE_BOUNDS)
        self._took = Histogram(RUN_BOUNDS)

    def count_run(self, report: Report, waited: float, worked: float, *, gave_up: bool) -> None:
        """
        A request has been served: the seconds from when it was due to its start, and those that it took.

        What was skipped is no result of a reconciliation.
        """
        outcome = report.outcome
        self._spans.append((waited, worked, outcome is not Outcome.SKIPPED))
        if outcome is Outcome.SUCCESS:
            after = report.result.requeue_after if report.result is not None else None
            self.results["success" if after is None else "requeue_after" if after > 0 else "requeue"] += 1
        elif outcome is Outcome.FAILURE:
            self._count_error()
            self.terminal_errors += gave_up
            self.timeouts += report.timed_out
        elif outcome is Outcome.SKIPPED:
            self.calls[self.handler, outcome][0] += 1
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
        """Seconds between the time when a request was due and its start."""
        self._sum_up()
        return self._waited

    @property
    def worked(self) -> Histogram:
        """Seconds that requests took to be served."""
        self._sum_up()
        return self._worked

    @property
    def took(self) -> Histogram:
        """Seconds of whole runs, finalizers and patches included; of those that were not skipped."""
        self._sum_up()
        return self._took


def _no_calls() -> list[float]:
    return [0, 0.0]


class ResourceCounters:
    """What the streams of one resource do."""

    __slots__ = ("failures", "lists")

    def __init__(self) -> None:
        self.lists = 0
        self.failures = {"error": 0, "expired": 0, "silent": 0}


class RequestCounters:
    """Requests to the API server, each attempt by itself."""

    def __init__(self) -> None:
        self.host = ""
        self._attempts: list[tuple[str, str, float | None]] = []
        self._counts: collections.Counter[tuple[str, str]] = collections.Counter()
        self._took: dict[str, Histogram] = {}

    def count(self, host: str, method: str, code: str, seconds: float | None) -> None:
        """One attempt; without `seconds` if its duration says nothing, as that of a watch."""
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
        """By method and status code; `<error>` where there was no answer."""
        self._sum_up()
        return self._counts

    @property
    def took(self) -> dict[str, Histogram]:
        """Seconds by method, watches left out."""
        self._sum_up()
        return self._took


class LeaseCounters:
    """The part in an election. Counted in its own thread."""

    def __init__(self) -> None:
        self.renewals = Histogram(REQUEST_BOUNDS)
        """Seconds until the answer to a renewal."""
        self.looks = 0
        """Times that the Lease had to be read, since a write of it was refused."""
        self.transitions = 0
        """Times that this replica began to lead."""
        self.doubts = 0
        """Times that it had to pause, because it could not renew its Lease."""
        self.handovers = Histogram(REQUEST_BOUNDS)
        """Seconds until this replica had all that it got by a new division of the objects."""
        self.fenced = 0
        """Writes that were not sent, because another replica may have led."""


class BacklogCounters:
    """The dealings with a shared queue."""

    def __init__(self) -> None:
        self.takes = Histogram(REQUEST_BOUNDS)
        """Seconds until the engine has given out entries."""
        self.expired = 0
        """Entries that were put back, because their workers did not come back."""
        self.lost = 0
        """Runs here that others may have begun anew."""
        self.counts: dict[tuple[str, str], tuple[int, int, int]] = {}
        """Entries by resource and controller: due, scheduled and held, as they were counted last."""


class Counters:
    """All meters of an operator."""

    def __init__(self, controllers: Iterable[tuple[str, str]] = ()) -> None:
        """`controllers` are named as in metrics, each with its reconcile handler."""
        self.controllers = {name: ControllerCounters(name, handler) for name, handler in controllers}
        """By the controller's name in metrics. All of them from the beginning on: so the first failure is a change."""
        self.resources: dict[str, ResourceCounters] = {}
        """By `plural.group`."""
        self.writes: collections.Counter[tuple[str, str, str]] = collections.Counter()
        """By resource, verb and result: sent, skipped or failed."""
        self.kubernetes_events: collections.Counter[str] = collections.Counter()
        """By what has become of them."""
        self.requests = RequestCounters()
        self.lease = LeaseCounters()
        self.backlog = BacklogCounters()

    def controller(self, name: str, handler: str) -> ControllerCounters:
        """The meter of a controller, made if it is not there."""
        if (stats := self.controllers.get(name)) is None:
            stats = self.controllers[name] = ControllerCounters(name, handler)
        return stats

    def resource(self, name: str) -> ResourceCounters:
        """The meter of a resource, made when it is first asked for."""
        if (stats := self.resources.get(name)) is None:
            stats = self.resources[name] = ResourceCounters()
        return stats
