"""Test that opkit's finalizer and the anchor leave an object with its last cross-namespace child."""

import pytest

import opkit

from .test_cross_namespace import APPS, declare, places, populate, secret

pytestmark = pytest.mark.rule("13.27")

FINALIZER = "opkit/children-of-opkit"
HELD = (True, 1)
FREE = (False, 0)


def state(op, app):
    return FINALIZER in op.get(app).metadata.get("finalizers", ()), len(op.list("controllerrevisions"))


def retarget(op, app, *targets, seconds=15):
    op.modify(app, {"spec": {"targets": list(targets)}})
    op.advance(seconds)


def forbid_lists(op, mocker, *namespaces):
    def list_unless_forbidden(endpoint, selection, *arguments, **options):
        if endpoint.kind.plural == "secrets" and selection.namespace in namespaces:
            raise opkit.Forbidden("no Role")
        return list_objects(endpoint, selection, *arguments, **options)

    list_objects = op.store.list
    mocker.patch.object(op.store, "list", list_unless_forbidden)


@pytest.fixture
def op(event_injector, registry):
    return event_injector(declare(registry))


@pytest.fixture
def app(op):
    app = populate(op, ["one"])
    op.settle()
    return app


def test_the_finalizer_and_the_anchor_come_and_go_with_the_children(start, registry):
    op = start(declare(registry))
    app = populate(op, ["default"])
    for targets, expected in [([], FREE), (["one", "two"], HELD), (["two"], HELD), ([], FREE), (["one"], HELD)]:
        retarget(op, app, "default", *targets)
        assert state(op, app) == expected
    op.delete(app)
    op.advance(5)
    assert places(op) == []


@pytest.mark.full
@pytest.mark.opkit_faults
def test_no_fault_keeps_them_or_leaks_a_child(op, app):
    for targets, expected in [([], FREE), (["two"], HELD)]:
        op.modify(app, {"spec": {"targets": targets}})
        op.settle()
        assert state(op, app) == expected
    op.delete(app)
    op.settle()
    assert places(op) == []


@pytest.mark.parametrize("targets", [[], ["two"]])
def test_a_converged_object_costs_no_request(op, app, mocker, targets):
    retarget(op, app, *targets)
    op.modify(app, {"spec": {"unused": 1}})
    writes = len(op.writes())
    reads = [mocker.spy(op.store, verb) for verb in ("get", "list")]
    op.advance(600)
    assert (len(op.writes()), [read.call_count for read in reads]) == (writes, [0, 0])


def test_a_childless_object_from_an_earlier_release_is_freed(op):
    app = populate(op, [])
    op.modify(app, {"metadata": {"finalizers": ["example.org/other", FINALIZER]}})
    op.settle()
    assert op.get(app).metadata["finalizers"] == ["example.org/other"]


def test_a_removed_finalizer_returns_even_if_the_handler_fails(op, app):
    op.modify(app, {"spec": {"targets": None}})
    op.advance(100)
    op.modify(app, {"metadata": {"finalizers": None}})
    op.drain()
    assert state(op, app) == HELD


@pytest.mark.parametrize("change", [{"annotations": {"opkit/keep": "true"}}, {"finalizers": ["example.org/slow"]}])
def test_a_kept_or_terminating_child_needs_no_finalizer(op, app, change):
    op.modify(("secrets", "copy", "one"), {"metadata": change})
    retarget(op, app)
    assert (state(op, app), places(op)) == (FREE, ["one"])


def test_a_child_that_the_cache_lacks_keeps_them(op, app):
    op.watch("secrets").hold()
    op.fail("apply", "secrets").reply_lost()
    retarget(op, app, "two", seconds=0.1)
    op.fail("list", "secrets").once(500)
    retarget(op, app, seconds=0.1)
    assert state(op, app) == HELD
    op.delete(app)
    op.advance(30)
    assert places(op) == []


def test_a_write_without_a_response_keeps_them_for_a_minute(op, app):
    op.fail("apply", "secrets").once(504)
    retarget(op, app, "two", seconds=0.1)
    retarget(op, app, seconds=50)
    assert state(op, app) == HELD
    op.advance(15)
    assert state(op, app) == FREE


@pytest.mark.parametrize("namespace", ["one", "missing"])
def test_another_controllers_child_keeps_them_even_before_it_exists(event_injector, registry, namespace):
    @opkit.reconcile(*APPS, owns=["configmaps"], cross_namespace=True, controller="other", registry=declare(registry))
    async def other(cluster):
        await cluster.sync([secret(namespace) | {"kind": "ConfigMap"}], group="full")
        await cluster.sync([], group="empty")

    op = event_injector(registry)
    app = populate(op, ["one"])
    op.advance(5)
    anchors = op.list("controllerrevisions")
    retarget(op, app, seconds=100)
    assert (state(op, app), op.list("controllerrevisions")) == (HELD, anchors)


@pytest.mark.parametrize(("forbidden", "expected"), [([None], FREE), ([None, "two"], HELD)])
def test_every_watched_namespace_must_be_listed(event_injector, registry, mocker, forbidden, expected):
    op = event_injector(declare(registry), namespaces=["default", "one", "two"])
    app = populate(op, ["one"])
    op.settle()
    forbid_lists(op, mocker, *forbidden)
    retarget(op, app, seconds=600)
    assert state(op, app) == expected
    assert len(op.calls()) < 6


def test_a_restored_child_in_an_unwatched_namespace_keeps_them(event_injector, registry):
    op = event_injector(declare(registry), namespaces=["default", "one"])
    app = populate(op, ["one"])
    op.settle()
    child = op.get("secrets", "copy", "one")
    annotations = {key: value.replace("one/", "two/") for key, value in child.annotations.items()}
    op.add("secrets", "copy", namespace="two", labels=dict(child.labels), annotations=annotations)
    retarget(op, app)
    assert (state(op, app), places(op)) == (HELD, ["two"])


@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
@pytest.mark.parametrize("step", [("list", "secrets"), ("delete", "controllerrevisions")], ids=["before", "between"])
def test_a_deletion_during_the_removal_keeps_its_policy(op, app, step, propagation):
    op.fail(*step).delay(10)
    retarget(op, app, "default", seconds=5)
    op.delete(app, propagation=propagation)
    op.settle()
    assert (op.list("apps"), op.list("controllerrevisions")) == ([], [])
    assert places(op) == (["default"] if propagation == "orphan" else [])


def test_a_restart_between_the_steps_leaves_no_anchor(op, app):
    op.fail("delete", "controllerrevisions").times(2, 500)
    retarget(op, app, seconds=1)
    assert state(op, app) == (False, 1)
    op.restart()
    op.advance(30)
    assert state(op, app) == FREE


def test_a_new_child_gets_a_new_anchor_despite_a_stale_cache(op, app):
    op.watch("controllerrevisions").hold()
    retarget(op, app)
    op.fail("create", "controllerrevisions").once(500)
    retarget(op, app, "two")
    op.delete(app, propagation="orphan")
    op.advance(15)
    assert (op.exists(app), places(op)) == (False, ["two"])


def test_a_finalizer_can_write_the_first_child(event_injector, registry):
    @opkit.finalizer(*APPS, name="example.com/x", registry=declare(registry))
    async def cleanup(cluster):
        await cluster.sync([secret("two")], group="cleanup")

    op = event_injector(registry)
    app = populate(op, [])
    op.settle()
    op.delete(app)
    op.settle()
    assert (op.exists(app), places(op)) == (False, [])


@pytest.mark.parametrize("cleans_up", [True, False])
def test_a_cleanup_counts_as_skipped_only_if_a_child_remains(event_injector, registry, cleans_up):
    @opkit.reconcile(*APPS, label_selector="!off", owns=["secrets"], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        await cluster.sync([secret("one")])

    @opkit.finalizer(*APPS, name="example.com/x", registry=registry)
    async def cleanup(cluster):
        if cleans_up:
            await cluster.delete("secrets", "copy", "one")

    settings = opkit.Settings()
    settings.finalizers.on_leave = "finalize"
    op = event_injector(registry, settings)
    app = populate(op)
    op.settle()
    op.modify(app, {"metadata": {"labels": {"off": "true"}}})
    op.settle()
    assert [event["reason"] for event in op.list("events")] == ([] if cleans_up else ["CleanupSkipped"])
    assert state(op, app) == (False, 0 if cleans_up else 1)


@pytest.mark.parametrize("has_own_finalizer", [False, True])
def test_the_finalizer_stays_only_beside_one_that_may_sync(event_injector, registry, has_own_finalizer):
    @opkit.finalizer(*APPS, when=lambda body: has_own_finalizer, registry=declare(registry))
    async def report(cluster):
        await cluster.sync([secret("two")], group="report")

    op = event_injector(registry)
    app = populate(op, ["one"])
    op.settle()
    retarget(op, app)
    assert state(op, app) == (HELD if has_own_finalizer else FREE)
    op.delete(app)
    op.advance(5)
    assert not op.exists(app) and places(op) == []
