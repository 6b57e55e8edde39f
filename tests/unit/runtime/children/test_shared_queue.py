"""Test pruning among many owners, in a process that watches and takes requests from a shared queue."""

import pytest

import opkit
from tests.support.work import count_listed_objects
from tests.unit.sharedqueue.group import Group, settings

pytestmark = pytest.mark.rule("13.15")


def declare(registry, **filters):
    @opkit.reconcile("apps.v1.example.com", owns=[opkit.watch("configmaps", **filters)], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": spec["child"]}}])


def populate(op):
    apps = [op.add("apps", f"a{number}", spec={"child": f"c{number}"}) for number in range(12)]
    op.advance(30)
    return apps


def replace_child(op, app, name):
    op.modify(app, {"spec": {"child": name}})
    op.advance(30)
    assert op.exists("configmaps", name)


def test_pruning_needs_no_list_even_if_the_watch_lags(registry, mocker):
    declare(registry)
    with Group(registry, settings(name="shop"), role="all") as group:
        app, *_ = populate(group)
        listed = count_listed_objects(group, mocker)
        group.watch("configmaps").hold()
        for old, new in [("c0", "first"), ("first", "second")]:
            replace_child(group, app, new)
            assert not group.exists("configmaps", old)
        assert sum(listed) == 0


@pytest.mark.parametrize("filters", [{}, {"generic": lambda body: False}], ids=["unfiltered", "filtered"])
def test_a_workers_child_is_pruned_although_the_cache_lacked_it(registry, filters):
    declare(registry, **filters)
    with Group(registry, settings(name="shop", parallel__limit=1), role="all") as group:
        apps = populate(group)
        group.watch("configmaps").hold()
        worker = group.start("worker", settings=settings(name="shop"))
        group.fail("apply", "configmaps").delay(5)  # the worker takes the other requests meanwhile
        for prefix in ("old", "new"):
            for app in apps:
                group.modify(app, {"spec": {"child": f"{prefix}-{app.name}"}})
            group.advance(30)
            worker.kill()
        assert (len(group.list("configmaps")) == len(apps)) == bool(filters)
        group.watch("configmaps").release()
        group.advance(5)
        assert {child.name for child in group.list("configmaps")} == {f"new-{app.name}" for app in apps}


def test_a_new_leader_prunes_a_child_that_its_cache_lacks(registry):
    declare(registry)
    electing = settings(name="shop", leader_election__mode="single")
    with Group(registry, electing, role="all") as group:
        app, *_ = populate(group)
        electing.leader_election.identity = "standby"
        group.start("standby", "all", electing)
        group.advance(5)
        group.watch("configmaps").hold()
        replace_child(group, app, "first")
        group.watcher.is_cut = True  # the leader steps down
        group.modify(app, {"spec": {"child": "second"}})
        group.advance(120)
        assert group.exists("configmaps", "second")
        assert not group.exists("configmaps", "first")
