"""Test that throttled objects finish in time, and with few refusals, under many kinds of rate limit."""

import asyncio
import dataclasses

import pytest

import opkit
from opkit._runtime.scheduling.pacing import Pacer
from tests.unit.runtime.scheduling.rate_limits import PlainRetries, Service, Workload, simulate

THREE_REQUESTS = Workload(limit=60, window=60, burst=60, requests=3, objects=60, latency=0.2)


def check(service):
    workload = service.workload
    assert len(service.finished) == workload.objects
    assert service.refusals <= max(0, simulate(workload, PlainRetries(), workload.deadline).refusals - 1)


@pytest.fixture
def start(webapps):
    """Return a function that starts an operator for a service. Only objects with a number send requests."""

    def start(service, *, in_finalizer=False, **options):
        async def send(spec):
            now = asyncio.get_running_loop().time
            if (number := spec.get("number")) is None or number in service.finished:
                return
            for _ in range(service.workload.requests):
                await asyncio.sleep(service.workload.latency)
                if (delay := service.request(number, now())) is not None:
                    raise opkit.Throttled(delay)
            service.finished[number] = now()

        settings = opkit.Settings()
        settings.parallel.limit = service.workload.parallel
        handlers = {"finalizers": [send]} if in_finalizer else {"reconcile": send}
        return webapps(settings=settings, **handlers, **options)

    return start


def add(op, numbers):
    return [op.add("webapps", f"web-{number}", spec={"number": number}) for number in numbers]


@pytest.mark.parametrize("seed", range(60))
@pytest.mark.full(keep=8)
def test_objects_finish_in_time_and_with_fewer_refusals_than_plain_retries(seed):
    workload = Workload.generate(seed)
    check(simulate(workload, Pacer(), workload.deadline))


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("seed", range(10))
def test_objects_that_arrive_at_twice_the_limit_finish_in_time(seed):
    workload = Workload.generate(seed)
    workload.arrival_interval = workload.requests * workload.window / workload.limit / 2
    check(simulate(workload, Pacer(), workload.deadline))


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("seed", range(10))
def test_the_long_delay_of_an_always_refused_object_costs_the_others_one_pause(seed):
    workload = dataclasses.replace(Workload.generate(seed), always_refused={0, 30}, own_delay=3600)
    assert len(simulate(workload, Pacer(), workload.deadline + 2 * 3600).finished) == workload.objects


@pytest.mark.parametrize("in_finalizer", [False, True])
@pytest.mark.parametrize("workload", [THREE_REQUESTS, *map(Workload.generate, [0, 2, 6])])
@pytest.mark.full(keep=1)
def test_an_operator_finishes_in_time(start, workload, in_finalizer):
    service = Service(workload)
    op = start(service, in_finalizer=in_finalizer)
    bodies = add(op, workload.numbers)
    if in_finalizer:
        op.drain()
        for body in bodies:
            op.delete(body)
    op.advance(workload.deadline)
    check(service)


def test_objects_do_not_wait_for_an_always_refused_one_after_a_long_pause():
    workload = Workload("fixed", 1200, 3600, 1200, requests=4, objects=450, always_refused={0}, parallel=16)
    assert len(simulate(dataclasses.replace(workload, latency=0.001), Pacer(), 4000).finished) == 450


def test_a_single_object_waits_until_its_whole_run_fits():
    workload = Workload(limit=60, window=3600, burst=4, requests=4, objects=2, has_retry_after=False, parallel=1)
    assert len(simulate(workload, Pacer(), workload.deadline).finished) == 2


@pytest.mark.parametrize("refused", [1, 20])
@pytest.mark.full(keep=1)
def test_always_refused_objects_do_not_delay_later_ones(start, refused):
    service = Service(Workload(always_refused=range(refused), requests=2, objects=60))
    op = start(service)
    add(op, range(refused))
    for number in range(100, 110):
        op.advance(60)
        add(op, [number])
        op.advance(5)
        assert number in service.finished
    add(op, range(200, 260))
    op.advance(service.workload.deadline)
    assert len(service.finished) == 70


@pytest.mark.full
def test_runs_without_requests_do_not_keep_the_others_from_finishing(start):
    service = Service(dataclasses.replace(THREE_REQUESTS, burst=5, requests=5))
    op = start(service, resync=30)
    for number in range(20):
        op.add("webapps", f"idle-{number}", spec={})
    add(op, service.workload.numbers)
    op.advance(service.workload.deadline)
    check(service)


def test_refused_objects_finish_while_new_ones_keep_arriving():
    workload = dataclasses.replace(THREE_REQUESTS, burst=5, objects=1000, arrival_interval=2)
    assert simulate(workload, Pacer(), 2000).finished.keys() >= set(range(50))


@pytest.mark.full
def test_full_speed_returns_after_a_limit_is_lifted(start):
    service = Service(dataclasses.replace(THREE_REQUESTS, burst=5, latency=0))
    op = start(service)
    add(op, range(100))
    op.advance(300)
    service.workload.requests = 0
    op.advance(150)
    assert len(service.finished) == 100
    add(op, range(100, 150))
    op.drain()
    assert len(service.finished) == 150
