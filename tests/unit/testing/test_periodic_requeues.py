"""Test `settle` and the checks with a handler that always returns `requeue_after`."""

import asyncio

import pytest

import opkit
from opkit.testing import NotSettled


def periodic(interval, work=lambda patch: None, duration=0):
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "keys", registry=registry)
    async def reconcile(patch, spec):
        await asyncio.sleep(duration)
        work(patch)
        patch.status["length"] = spec["length"]
        return opkit.success(requeue_after=interval)

    return registry


@pytest.fixture(params=["event_injector", "replicas"])
def make(request):
    return request.getfixturevalue(request.param)


@pytest.mark.parametrize(("interval", "duration"), [(100, 0), (3600, 0), (10, 200)])
@pytest.mark.full(keep=1)
def test_settle_leaves_requeues_only_if_they_are_allowed(make, interval, duration):
    op = make(periodic(interval, duration=duration))
    key = op.add("keys", "a", spec={"length": 8})
    op.settle(allow_requeues=True)
    assert op.get(key).status == {"length": 8}
    assert all(call.outcome == "success" for call in op.calls())
    with pytest.raises(NotSettled):
        op.settle()


def test_not_settled_names_the_option(event_injector):
    op = event_injector(periodic(100))
    op.add("keys", "a", spec={"length": 8})
    with pytest.raises(NotSettled, match=r"settle\(allow_requeues=True\)"):
        op.settle()


@pytest.mark.full(keep=1)
def test_retries_are_not_allowed_as_requeues(make):
    op = make(periodic(100, lambda patch: 1 / 0))
    op.add("keys", "a", spec={"length": 8})
    with pytest.raises(NotSettled):
        op.settle(allow_requeues=True)


@pytest.mark.parametrize("interval", [100, 3600])
@pytest.mark.full(keep=1)
def test_the_checks_pass(event_injector, interval):
    op = event_injector(periodic(interval))
    key = op.add("keys", "a", spec={"length": 8})
    op.drain()
    op.modify(key, {"spec": {"length": 16}})
    op.check_idempotent(key)
    op.check_converges()
    assert op.get(key).status == {"length": 16}


@pytest.mark.full
def test_check_served_passes(replicas):
    group = replicas(periodic(100), n=2)
    key = group.add("keys", "a", spec={"length": 8})
    group.check_reconciled()
    assert group.get(key).status == {"length": 8}


def test_check_idempotent_still_reports_a_change(event_injector):
    numbers = iter(range(100))
    op = event_injector(periodic(3600, lambda patch: patch.status.update(run=next(numbers))))
    key = op.add("keys", "a", spec={"length": 8})
    with pytest.raises(AssertionError, match="not idempotent"):
        op.check_idempotent(key)
