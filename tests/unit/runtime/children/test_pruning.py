"""Test that `cluster.sync` deletes a child only on current and unambiguous evidence."""

import asyncio
import itertools

import pytest

import opkit
from opkit._runtime.sources.reader import SecondaryReader
from opkit.testing import FakeEventInjector
from tests.support.internals import Gates, ProcessConnection
from tests.unit.sharedqueue.group import Member

APPS = ("example.com", "v1", "apps")


def config(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}


def with_child(webapps, before_sync, **options):
    """Start a run that no longer lists the child `store`, and return the injector, the owner and the child."""

    async def reconcile(body, spec, cluster):
        is_wanted = spec["n"] == 1 or "store" in (*body.labels, *body.annotations, *body.status)
        await before_sync(body, cluster)
        await cluster.sync([opkit.create_only(config("store")) if is_wanted else None])

    op = webapps(reconcile, owns=["configmaps"], **options)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    child = op.get("configmaps", "store")
    op.modify(web, {"spec": {"n": 2}})
    return op, web, child


async def pause(body, cluster):
    await asyncio.sleep(5)


@pytest.mark.rule("13.15")
@pytest.mark.parametrize("part", ["labels", "annotations", "status"])
def test_nothing_is_pruned_for_an_owner_that_has_changed(webapps, part):
    op, web, child = with_child(webapps, pause)
    op.watch("webapps").silence()
    if part == "status":
        op.modify_status(web, {"store": "yes"})
    else:
        op.modify(web, {"metadata": {part: {"store": "yes"}}})
    op.advance(60)
    assert op.get("configmaps", "store").uid == child.uid and len(op.calls()) == 3


@pytest.mark.rule("13.15")
def test_a_runs_own_writes_do_not_postpone_pruning(webapps):
    stamps = itertools.count()

    async def stamp(body, cluster):
        await cluster.patch_status("webapps", body.name, None, {"at": next(stamps)})
        await cluster.patch("webapps", body.name, None, {"metadata": {"annotations": {"at": str(next(stamps))}}})

    op, _, _ = with_child(webapps, stamp)
    op.drain()
    assert not op.list("configmaps")


@pytest.mark.rule("13.15")
def test_a_status_that_never_stands_still_does_not_prevent_pruning(webapps):
    op, web, _ = with_child(webapps, pause)
    for second in range(90):
        op.modify_status(web, {"heartbeat": second})
        op.advance(1)
    assert not op.list("configmaps")


@pytest.mark.rule("13.15")
def test_a_child_that_is_orphaned_while_its_deletion_is_under_way_stays(webapps):
    op, web, child = with_child(webapps, pause)
    op.fail("delete", "configmaps").delay(10)
    op.advance(6)
    op.delete(web, propagation="orphan")
    op.settle()
    assert op.get("configmaps", "store").uid == child.uid


@pytest.mark.rule("13.15")
def test_a_finalizer_does_not_prune_before_the_garbage_collector_has_orphaned(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config("store")])

    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(cluster):
        await cluster.sync([])

    op = event_injector(registry, collect_garbage=False)
    app = op.add("apps", "a", spec={})
    op.settle()
    op.modify(app, {"metadata": {"finalizers": ["example.com/cleanup", "orphan"]}})
    op.delete(app, propagation="orphan")
    op.settle()
    assert op.calls("cleanup") and op.exists("configmaps", "store")


@pytest.mark.rule("13.15")
def test_a_finalizer_does_not_prune_after_a_second_request_has_asked_to_orphan(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync([config("store")])

    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(cluster):
        await asyncio.sleep(5)
        await cluster.sync([])

    op = event_injector(registry, collect_garbage=False)
    app = op.add("apps", "a", spec={})
    op.settle()
    op.delete(app, propagation="background")
    op.advance(1)
    op.watch("apps").silence()
    op.delete(app, propagation="orphan")
    op.advance(10)
    assert op.calls("cleanup") and op.exists("configmaps", "store")


@pytest.mark.rule("13.15")
def test_a_child_that_another_controllers_finalizer_call_has_written_is_pruned(event_injector, registry):
    opkit.reconcile(*APPS, controller="audit", registry=registry)(lambda: None)

    @opkit.reconcile(*APPS, owns=["configmaps"], label_selector="!leaving", registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync([config(name) for name in spec["children"]], group="main")

    @opkit.finalizer(*APPS, registry=registry)
    async def drain(cluster):
        await cluster.sync([config("store")], group="main")

    op = event_injector(registry)
    first = op.add("apps", "a", spec={"children": ["store"]})
    op.settle()
    op.modify(first, {"metadata": {"labels": {"leaving": "yes"}}})
    op.delete(first, propagation="orphan")
    op.settle()
    second = op.add("apps", "a", spec={"children": ["store"]})
    op.settle()
    op.modify(second, {"spec": {"children": []}})
    op.settle()
    assert op.calls("drain")[0].controller == "audit" and not op.list("configmaps")


@pytest.mark.rule("13.15")
def test_a_child_with_a_second_owner_is_left_to_that_one(webapps):
    op, _, child = with_child(webapps, pause)
    keeper = op.add("secrets", "keeper")
    reference = {"apiVersion": "v1", "kind": "Secret", "name": "keeper", "uid": keeper.uid}
    op.modify(
        ("configmaps", "store"), {"metadata": {"ownerReferences": [*child.metadata["ownerReferences"], reference]}}
    )
    op.settle()
    assert op.get("configmaps", "store").metadata["ownerReferences"] == [reference]


@pytest.mark.rule("13.15")
def test_nothing_is_pruned_if_the_owner_is_gone_when_it_is_read(webapps):
    op, web, child = with_child(webapps, pause)
    op.fail("get", "webapps").delay(10)
    op.advance(6)
    op.delete(web, propagation="orphan")
    op.settle()
    assert op.get("configmaps", "store").uid == child.uid
    assert "delete" not in [write.verb for write in op.writes()]


@pytest.mark.rule("13.15")
def test_a_child_that_keeps_changing_fails_the_run_and_is_pruned_by_the_retry(webapps):
    op, _, _ = with_child(webapps, pause)
    op.fail("delete", "configmaps").times(4, status=409)
    op.settle()
    assert isinstance(op.calls()[1].error, opkit.Conflict)
    assert not op.list("configmaps")


class SharedCluster(FakeEventInjector):
    """Run several operators with the default name, as in production. The injector's own operator does nothing."""

    def __init__(self):
        registry = opkit.Registry()
        opkit.reconcile(*APPS, registry=registry)(lambda: None)
        self.others = []
        super().__init__(registry)

    def _new_process(self):
        return self._member(self._code.registry)

    def _member(self, registry):
        cluster = ProcessConnection(self.store, faults=self._faults, bookmark_interval=None)
        options = {"settings": self._settings, "observers": [self._recorder], "seed": 0, "start": self._start}
        return Member(loop=self._loop, cluster=cluster, registry=registry, gates=Gates(), **options)

    def start(self, *children, installation=None, wrap=lambda body: body, selector=None):
        """Start an operator that syncs these ConfigMaps."""
        registry = opkit.Registry()

        owns = [opkit.watch("configmaps", label_selector=selector), "persistentvolumeclaims"]

        @opkit.reconcile(*APPS, owns=owns, registry=registry)
        async def reconcile(cluster):
            await cluster.sync([wrap(config(name)) for name in children])

        self.others.append(process := self._member(registry))
        process.operator._internals.is_only_operator, process.operator._internals.installation = False, installation
        self.advance(60)
        return process

    def children(self):
        return {one.name: one.uid for one in self.list("configmaps")}

    def close(self):
        for process in self.others:
            process.kill()
        super().close()


@pytest.fixture
def shared():
    with SharedCluster() as op:
        op.add("apps", "a", spec={})
        yield op


WRAPS = [pytest.param(lambda body: body, id="applied"), opkit.create_only]


@pytest.mark.rule("13.21")
@pytest.mark.parametrize("wrap", WRAPS)
@pytest.mark.parametrize("installations", [(None, None), (None, "b"), ("a", None), ("a", "b")])
@pytest.mark.full(keep=4)
def test_running_operators_keep_each_others_children(shared, caplog, wrap, installations):
    shared.start("dashboard", installation=installations[0], wrap=wrap)
    first = shared.children()
    shared.start("alert", installation=installations[1], wrap=wrap)
    written = len(shared.writes())
    shared.advance(600)
    assert shared.children().items() > first.items() and "delete" not in [one.verb for one in shared.writes()]
    assert len(shared.writes()) == written
    assert ("Another operator with the default name also syncs" in caplog.text) == (None in installations)


@pytest.mark.rule("13.21")
@pytest.mark.parametrize("wrap", WRAPS)
@pytest.mark.parametrize("second", [None, "b"])
def test_an_installation_keeps_its_children_while_it_is_down(shared, wrap, second):
    shared.start("dashboard", installation="a", wrap=wrap).kill()
    shared.start("alert", installation=second, wrap=wrap)
    assert shared.children().keys() == {"dashboard", "alert"}


@pytest.mark.rule("13.21")
@pytest.mark.parametrize("installations", [(None, None), (None, "a"), ("a", "a")])
@pytest.mark.parametrize("selector", [None, "opkit/group=reconcile"])
@pytest.mark.full(keep=2)
def test_a_new_release_prunes_the_previous_ones_child_and_keeps_its_field_manager(shared, installations, selector):
    shared.start("old", "kept", installation=installations[0], selector=selector).kill()
    shared.start("kept", installation=installations[1], selector=selector)
    (kept,) = shared.list("configmaps")
    assert (kept.name, kept.labels.get("opkit/installation")) == ("kept", installations[1])
    assert {one["manager"] for one in kept.metadata["managedFields"]} == {"opkit/reconcile"}


@pytest.mark.rule("13.21")
@pytest.mark.parametrize("wrap", WRAPS)
@pytest.mark.parametrize("second", [None, "b"])
def test_two_installations_with_the_same_child_do_not_alternate(shared, wrap, second):
    shared.start("same", installation="a", wrap=wrap)
    shared.start("same", installation=second, wrap=wrap)
    assert len(shared.writes()) <= 2


@pytest.mark.rule("7.30")
@pytest.mark.parametrize("wrap", WRAPS)
@pytest.mark.parametrize("skips", [True, False])
@pytest.mark.parametrize("names", [("opkit", "second"), ("first", "opkit"), ("first", "second")])
@pytest.mark.full(keep=4)
def test_two_operators_with_the_same_child_do_not_alternate(shared, wrap, skips, names):
    shared._settings.reconcile.skip_no_op_applies = skips
    for name in names:
        shared._settings.name = name
        shared.start("same", installation="a", wrap=wrap)
    assert len(shared.writes()) <= 6


@pytest.mark.rule("13.21")
def test_a_claim_of_unknown_provenance_is_never_pruned(shared, caplog):
    def as_claim(body):
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        return {**body, "kind": "PersistentVolumeClaim", "spec": spec}

    shared.start("data", wrap=as_claim).kill()
    shared.start(installation="b")
    shared.modify(("apps", "a"), {"spec": {"n": 2}})
    shared.advance(60)
    assert shared.exists("persistentvolumeclaims", "data") and caplog.text.count("but is not pruned") == 1


def test_references_are_collected_once_for_all_children_that_stay(registry, event_injector, mocker):
    names = [f"c{number}" for number in range(20)]
    listed = list(names)
    opkit.references("configmaps", of=APPS, registry=registry)(lambda: [f"other-{name}" for name in names])

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync(map(config, listed))

    op = event_injector(registry, installation="first")
    app = op.add("apps", "a")
    op.drain()
    listed.clear()
    op.restart(installation="second")
    op.drain()
    referenced = mocker.spy(SecondaryReader, "referenced")
    op.trigger(app)
    assert referenced.call_count <= 2
    assert all(op.exists(("configmaps", name)) for name in names)
