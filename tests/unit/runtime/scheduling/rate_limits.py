"""Simulate rate-limited services, and generate seeded workloads for them."""

import collections
import dataclasses
import heapq
import itertools
import math
import random

import opkit

LIMITS = [(5, 1), (20, 10), (100, 60), (60, 60), (300, 300), (1200, 3600)]


@dataclasses.dataclass
class Workload:
    algorithm: str = "bucket"
    limit: int = 5
    window: float = 1
    burst: int = 5
    requests: int = 1
    objects: int = 100
    has_retry_after: bool = True
    counts_refusals: bool = False
    always_refused: frozenset = frozenset()
    own_delay: float = 1
    parallel: int = 4
    latency: float = 0.05
    arrival_interval: float = 0

    @classmethod
    def generate(cls, seed):
        rng = random.Random(seed)
        algorithm = rng.choice(["bucket", "bucket", "fixed", "sliding"])
        limit, window = rng.choice(LIMITS)
        requests = rng.randint(1, 5)
        burst = rng.choice([requests, 10, limit]) if algorithm == "bucket" else limit
        objects = max(rng.choice([60, 100, 200]), math.ceil(1.5 * burst / requests))
        refused = rng.choice([0, 1, 3, objects // 10])
        return cls(
            algorithm,
            limit,
            window,
            burst,
            requests,
            objects,
            has_retry_after=rng.random() < 0.5,
            counts_refusals=rng.random() < 0.2,
            always_refused=frozenset(rng.sample(range(rng.choice([refused, objects + refused])), refused)),
            parallel=rng.choice([1, 4, 16]),
            latency=rng.choice([0.001, 0.05, 0.2]),
        )

    @property
    def numbers(self):
        return range(self.objects + len(self.always_refused))

    @property
    def best_time(self):
        total = self.objects * self.requests
        windows = (total - self.burst) / self.limit
        limited = self.window * (windows if self.algorithm == "bucket" else math.ceil(windows))
        return max(limited, total * self.latency / self.parallel, self.arrival_interval * len(self.numbers))

    @property
    def deadline(self):
        return 3 * self.best_time + self.window


class Service:
    def __init__(self, workload):
        self.workload = workload
        self.refusals = 0
        self.finished = {}
        self._tokens = workload.burst
        self._refilled_at = 0
        self._counted = collections.deque(maxlen=workload.limit)

    def request(self, number, now):
        """Return `None` if an object's request is accepted, or else the delay that `Throttled` gets."""
        if number in self.workload.always_refused:
            self.refusals += 1
            return self.workload.own_delay
        delay = self._take_token(now) if self.workload.algorithm == "bucket" else self._count(now)
        if delay <= 0:
            return None
        self.refusals += 1
        return math.ceil(delay) if self.workload.has_retry_after else opkit.Throttled(None).delay

    def _take_token(self, now):
        rate = self.workload.limit / self.workload.window
        self._tokens = min(self.workload.burst, self._tokens + (now - self._refilled_at) * rate)
        self._refilled_at = now
        if self._tokens < 1:
            return (1 - self._tokens) / rate
        self._tokens -= 1
        return 0

    def _count(self, now):
        window = self.workload.window
        delay = self._counted[0] + window - now if len(self._counted) == self.workload.limit else 0
        if delay <= 0 or self.workload.counts_refusals:
            self._counted.append(now if self.workload.algorithm == "sliding" else now // window * window)
        return delay


class PlainRetries:
    """Retry each object by the default `opkit.Retry`, with the interface of `Pacer`."""

    def __init__(self):
        self._failures = collections.Counter()
        self._random = random.Random(0)
        self._retry = opkit.Retry()

    def admit(self, uid, now):
        return 0

    def note_refused(self, uid, delay, started, now):
        self._failures[uid] += 1
        return self._retry.delay(self._failures[uid], self._random.random())

    def note_accepted(self, uid, started, now):
        del self._failures[uid]


def simulate(workload, pacer, until):
    """Run a workload through a model of the work queue, which is far faster than an operator. Return the service."""
    service = Service(workload)
    order = itertools.count()
    queued = [(number * workload.arrival_interval, next(order), number) for number in workload.numbers]
    running = []
    now = 0
    while (queued or running) and now < until:
        if queued and len(running) < workload.parallel and (not running or queued[0][0] < running[0][0]):
            due, _, number = heapq.heappop(queued)
            now = max(now, due)
            if wait := pacer.admit(str(number), now):
                heapq.heappush(queued, (now + wait, next(order), number))
            else:
                heapq.heappush(running, (now + workload.latency, number, now, 1))
            continue
        now, number, started, sent = heapq.heappop(running)
        if (delay := service.request(number, now)) is not None:
            heapq.heappush(queued, (now + pacer.note_refused(str(number), delay, started, now), next(order), number))
        elif sent < workload.requests:
            heapq.heappush(running, (now + workload.latency, number, started, sent + 1))
        else:
            pacer.note_accepted(str(number), started, now)
            service.finished[number] = now
    return service
