"""Pass correct operators to `check_schema` whose work is due long after a change."""

import functools
from datetime import datetime
from unittest.mock import Mock

import pytest

import opkit

from .operators import SHOPS, config_map, deployment, failed_checks, fields, number, shop, start

HOUR = 3600
DAY = 86400


@pytest.fixture
def make(event_injector):
    return functools.partial(start, event_injector, fields("version", version=number(1, 2)))


def age_of(meta, now):
    return (now - datetime.fromisoformat(meta["creationTimestamp"])).total_seconds()


def test_a_passing_check_reaches_daily_work(make):
    back_up = Mock()

    async def reconcile(name, meta, spec, cluster, now):
        await cluster.sync([config_map(name, **spec)])
        if age_of(meta, now) >= DAY:
            back_up()
        return opkit.success(requeue_after=DAY)

    make(reconcile).check_schema(shop(version=1))
    assert back_up.called


@pytest.mark.parametrize(("ttl", "has_countdown"), [(DAY, False), (8 * HOUR, True), (16 * HOUR, True), (DAY, True)])
@pytest.mark.full
def test_an_object_may_expire(make, ttl, has_countdown):
    async def reconcile(name, meta, spec, cluster, now):
        remaining = ttl - age_of(meta, now)
        if remaining <= 0:
            await cluster.delete(SHOPS, name)
            return None
        await cluster.sync([config_map(name, **spec, hours=has_countdown and -remaining // HOUR)])
        return opkit.success(requeue_after=remaining % HOUR or HOUR)

    assert not failed_checks(make(reconcile), shop(version=1))


@pytest.mark.parametrize(("steps", "interval"), [(1, 30), (10, 45), (20, 20), (20, HOUR)])
@pytest.mark.full
def test_a_poller_may_roll_out_in_steps(make, steps, interval):
    async def reconcile(name, meta, spec, status, cluster, patch, now):
        started = status["started"] if status.get("generation") == meta["generation"] else now.timestamp()
        patch.status.update(started=started, generation=meta["generation"])
        weight = min(steps, int((now.timestamp() - started) // interval))
        await cluster.sync([deployment(name, f"app:{spec['version']}"), config_map(name, weight=weight)])
        return opkit.success(requeue_after=interval)

    assert not failed_checks(make(reconcile), shop(version=1))
