"""Test that the children which the garbage collector has deleted with their owner are not created again."""

import asyncio

import pytest

import opkit
from tests.unit.runtime.children.conftest import APPS

pytestmark = pytest.mark.rule("13.18")

CHILD = ("configmaps", "migration")


@pytest.fixture
def created():
    return []


@pytest.fixture(params=["create_only", "sync", "apply", "create"])
def op(request, event_injector, registry, created):
    """Return an operator whose App has its child."""

    @opkit.validate("configmaps", operations=["CREATE"], registry=registry)
    def count(name):
        created.append(name)

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, spec, secondary, cluster):
        await asyncio.sleep(spec.get("seconds", 0.1))
        child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "migration"}}
        child["data"] = {"generation": str(body.metadata["generation"])}
        if request.param == "apply":
            await cluster.apply(child, owner=body)
        elif request.param != "create":
            await cluster.sync([opkit.create_only(child) if request.param == "create_only" else child])
        elif not secondary(*CHILD):
            await cluster.create(child, owner=body)

    op = event_injector(registry)
    op.add("apps", "a", spec={})
    op.settle()
    return op


@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_the_childs_event_may_arrive_first(op, created, propagation):
    runs = len(op.calls("reconcile"))
    op.watch("apps").hold()
    op.delete(("apps", "a"), propagation)
    op.advance(5)
    assert (created, len(op.calls("reconcile"))) == (["migration"], runs)


@pytest.mark.parametrize("propagation", ["background", "foreground"])
@pytest.mark.parametrize("lagging", [[], ["apps"], ["configmaps"], ["apps", "configmaps"]], ids=str)
def test_the_owner_may_be_deleted_during_a_run(op, created, propagation, lagging):
    op.modify(("apps", "a"), {"spec": {"seconds": 3}})
    op.advance(1)
    for kind in lagging:
        op.watch(kind).hold()
    op.delete(("apps", "a"), propagation)
    op.advance(10)
    assert created == ["migration"]


def test_a_child_is_repaired_without_the_permission_to_get_its_owner(op):
    op.fail("get", "apps").times(1000, status=403)
    op.delete(CHILD)
    op.advance(10)
    assert op.exists(CHILD)


def test_a_failed_read_of_the_owner_is_repeated(op):
    op.fail("get", "apps").times(2, status=500)
    op.delete(CHILD)
    op.advance(0.5)
    assert not op.exists(CHILD)
    op.advance(30)
    assert op.exists(CHILD)


@pytest.mark.parametrize("seconds", [0, 3], ids=["between runs", "during a run"])
def test_referenced_children_that_are_created_at_once(event_injector, registry, seconds):
    opkit.references("configmaps", of=APPS, registry=registry)(lambda: ["first", "second"])

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(body, secondary, cluster):
        await asyncio.sleep(seconds)
        missing = [name for name in ("first", "second") if not secondary("configmaps", name)]
        children = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}} for name in missing]
        await asyncio.gather(*(cluster.create(child, owner=body) for child in children))

    op = event_injector(registry)
    app = op.add("apps", "a", spec={})
    op.settle()
    op.trigger(app)
    op.advance(1)
    op.watch("apps").hold()
    op.delete(app)
    op.advance(10)
    assert len(op.writes(("configmaps", "first"))) == len(op.writes(("configmaps", "second"))) == 1
