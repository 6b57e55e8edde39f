"""Test CRDs whose versions, subresources, scope or names change while the operator runs."""

import asyncio
import dataclasses
import json
import sys
import types

import pytest

import opkit
from opkit._apiserver.faults import Fault
from tests.support.internals import SimulatedCluster

GROUP = "example.com"
CRD = ("customresourcedefinitions", "widgets.example.com")


def version(name, *, served=True, storage=False, status=True, scale=False):
    open_ = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    subresources = {"status": {}} if status else {}
    if scale:
        subresources["scale"] = {"specReplicasPath": ".spec.n", "statusReplicasPath": ".status.n"}
    return {
        "name": name,
        "served": served,
        "storage": storage,
        "subresources": subresources or None,
        "schema": {"openAPIV3Schema": open_},
    }


def offer(op, *versions):
    """Replace the versions of the widgets CRD."""
    op.modify(CRD, {"spec": {"versions": [*versions]}})


MOVES = pytest.mark.parametrize("old_stays", [True, False], ids=["old-stays", "old-is-withdrawn"])


def move(op, old_stays, **options):
    """Make v2 the preferred version."""
    offer(op, version("v1", served=old_stays, storage=old_stays), version("v2", storage=not old_stays, **options))
    op.drain()


DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": CRD[1]},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "widgets", "singular": "widget", "kind": "Widget", "shortNames": ["wd"]},
        "versions": [version("v1", storage=True)],
    },
}

HANDLERS = """
import opkit

runs, gone = [], []

@opkit.reconcile("example.com", "wd")
async def reconcile(patch, name):
    runs.append(name)
    patch.status.update(runs=len(runs), gone=len(gone))

@opkit.delete("example.com", "wd")
async def deleted(name):
    gone.append(name)
"""


@pytest.fixture
def runs():
    """Return the list of reconciles as (resource version name, body version name, spec.n)."""
    return []


@pytest.fixture
def deleted():
    return []


@pytest.fixture
def widgets(registry, event_injector, runs, deleted):
    """Return a factory for an operator with no pinned version of widgets. Each reconcile also calls `act`."""

    def make(act=None, *, settings=None, resource=(GROUP, "widgets"), **options):
        busy = set()

        @opkit.reconcile(*resource, registry=registry, **options)
        async def reconcile(body, spec, resource, patch, attempt, memo, uid):
            assert uid not in busy, "two runs of one object at once"
            busy.add(uid)
            try:
                runs.append((resource.version, body["apiVersion"].rpartition("/")[2], spec.get("n")))
                return None if act is None else await act(spec=spec, patch=patch, attempt=attempt, memo=memo)
            finally:
                busy.discard(uid)

        @opkit.delete(*resource, registry=registry)
        def gone(name, reason):
            deleted.append((name, str(reason)))

        return event_injector(registry, settings)

    return make


@MOVES
@pytest.mark.parametrize("strategy", ["by-generation", "by-resource-version"])
def test_new_preferred_version_is_adopted_without_reconciles_or_deletions(widgets, runs, deleted, old_stays, strategy):
    settings = opkit.Settings()
    settings.reconcile.strategy = strategy
    op = widgets(settings=settings)
    a = op.add("widgets", "a", spec={"n": 1})
    op.add("widgets", "b", spec={"n": 1})
    op.settle()
    del runs[:]
    move(op, old_stays)
    op.advance(60)
    assert not runs and not deleted
    op.modify(a, {"spec": {"n": 2}})
    op.advance(5)
    assert runs == [("v2", "v2", 2)] and not deleted


def test_only_a_version_change_is_logged(widgets, caplog):
    op = widgets()
    op.settle()
    with caplog.at_level("INFO", "opkit.watches"):
        offer(op, version("v1", storage=True, status=False))
        op.drain()
        assert not caplog.messages
        move(op, True)
    assert len(caplog.messages) == 1 and "is now served as" in caplog.messages[0]


@MOVES
def test_running_reconcile_finishes_in_its_version(widgets, runs, old_stays):

    async def act(spec, patch, **_):
        await asyncio.sleep(10)
        patch.status["n"] = spec["n"]

    op = widgets(act)
    a = op.add("widgets", "a", spec={"n": 1})
    op.advance(5)
    move(op, old_stays)
    op.modify(a, {"spec": {"n": 2}})
    op.advance(5.5)
    assert op.get("widgets", "a").status == {"n": 1}
    op.settle()
    assert runs == [("v1", "v1", 1), ("v2", "v2", 2)] and op.get("widgets", "a").status == {"n": 2}


@MOVES
def test_pending_requeue_survives_a_version_change(widgets, runs, old_stays):

    async def act(memo, **_):
        memo.count = getattr(memo, "count", 0) + 1
        return opkit.success(requeue_after=100) if memo.count == 1 else None

    op = widgets(act)
    op.add("widgets", "a", spec={"n": 1})
    op.advance(50)
    move(op, old_stays)
    op.advance(49)
    assert len(runs) == 1
    op.advance(2)
    assert runs == [("v1", "v1", 1), ("v2", "v2", 1)]
    op.advance(500)
    assert len(runs) == 2, "the memo says that this was the second run"


@MOVES
def test_backoff_and_attempts_survive_a_version_change(widgets, old_stays):
    attempts = []

    async def act(attempt, **_):
        attempts.append(attempt)
        raise opkit.TemporaryError("not yet", delay=100 if attempt < 3 else None)

    op = widgets(act, retry=opkit.Retry(initial=1000, jitter=0))
    op.add("widgets", "a", spec={"n": 1})
    op.advance(150)
    assert attempts == [1, 2]
    move(op, old_stays)
    op.advance(49)
    assert attempts == [1, 2]
    op.advance(2)
    assert attempts == [1, 2, 3]


@MOVES
def test_finalizer_runs_once_after_a_version_change(widgets, registry, runs, deleted, old_stays):
    cleaned = []

    @opkit.finalizer(GROUP, "widgets", name="example.com/clean", registry=registry)
    async def clean(resource):
        cleaned.append(resource.version)

    op = widgets()
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    move(op, old_stays)
    assert op.get("widgets", "a").metadata["finalizers"] == ["example.com/clean"]
    op.delete(a)
    op.settle()
    assert cleaned == ["v2"] and deleted == [("a", "DELETED")] and not op.exists("widgets", "a")


@pytest.mark.rule("1.2")
@MOVES
def test_list_after_a_version_change_is_a_consistent_read(widgets, monkeypatch, old_stays):
    lists, watch = [], SimulatedCluster.watch

    def noted(self, scope, *, since=None, cached=False, **options):
        if since is None and scope.resource.plural == "widgets":
            lists.append((scope.resource.version, cached))
        return watch(self, scope, since=since, cached=cached, **options)

    monkeypatch.setattr(SimulatedCluster, "watch", noted)
    settings = opkit.Settings()
    settings.watch.cached_first_list = True
    op = widgets(settings=settings)
    op.add("widgets", "a", spec={"n": 1})
    op.settle()
    move(op, old_stays)
    op.settle()
    assert lists == [("v1", True), ("v2", False)]


def test_version_can_change_back_and_forth(widgets, runs, deleted):
    op = widgets()
    a = op.add("widgets", "a", spec={"n": 0})
    op.settle()
    for round_ in range(1, 4):
        move(op, True)
        op.modify(a, {"spec": {"n": round_}})
        op.advance(5)
        offer(op, version("v1", storage=True))
        op.drain()
        op.modify(a, {"spec": {"n": -round_}})
        op.advance(5)
    assert runs[1:] == [(v, v, sign * n) for n in range(1, 4) for v, sign in (("v2", 1), ("v1", -1))]
    assert not deleted


def test_changes_during_a_version_change_are_reconciled(widgets, runs, deleted):
    op = widgets()
    a, b = (op.add("widgets", name, spec={"n": 1}) for name in "ab")
    op.settle()
    del runs[:]
    offer(op, version("v1", served=False), version("v2", storage=True))
    op.modify(a, {"spec": {"n": 2}})
    op.delete(b)
    op.add("widgets", "c", spec={"n": 3})
    op.settle()
    assert sorted(runs) == [("v2", "v2", 2), ("v2", "v2", 3)]
    assert [name for name, _ in deleted] == ["b"]


def test_deletion_during_a_version_change_is_reported(registry, event_injector, widgets, runs, deleted):
    op = widgets()
    b = op.add("widgets", "b", "other", spec={"n": 1})
    op.settle()
    op.delete(b)
    move(op, False)
    op.settle()
    assert [name for name, _ in deleted] == ["b"] and len(runs) == 1


def test_manual_attach_uses_the_served_version(registry, event_injector):

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(cluster):
        await cluster.attach_finalizer("example.com/clean")

    @opkit.finalizer(GROUP, "widgets", name="example.com/clean", registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.finalizers.auto_attach = False
    op = event_injector(registry, settings)
    op.settle()
    move(op, False)
    a = op.add("widgets", "a")
    op.settle()
    assert op.get(a).metadata["finalizers"] == ["example.com/clean"] and len(op.calls()) == 1


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("when", ["before", "during", "after-a-change"])
@pytest.mark.parametrize("gains", [True, False], ids=["gains", "loses"])
def test_status_is_written_when_the_subresource_is_added_or_removed(widgets, runs, deleted, gains, when):

    async def act(spec, patch, **_):
        await asyncio.sleep(10)
        patch.status["n"] = spec["n"]

    op = widgets(act)
    offer(op, version("v1", storage=True, status=not gains))
    op.drain()
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    assert op.get("widgets", "a").status == {"n": 1}
    del runs[:]
    if when == "before":
        offer(op, version("v1", storage=True, status=gains))
        op.advance(30)
        assert not runs
    op.modify(a, {"spec": {"n": 2}})
    op.advance(5)
    if when == "during":
        offer(op, version("v1", storage=True, status=gains))
        op.drain()
    op.advance(5 if when == "after-a-change" else 0)
    if when == "after-a-change":
        offer(op, version("v1", storage=True, status=gains))
    op.settle()
    assert op.get("widgets", "a").status == {"n": 2} and not deleted
    assert {row[2] for row in runs} == {2}


@pytest.mark.parametrize("gains", [True, False], ids=["gains", "loses"])
def test_status_is_written_before_the_crd_change_is_observed(registry, event_injector, gains):
    seen = []

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(spec, patch, cluster, name, namespace):
        if spec["n"] == 2:
            offer(op, version("v1", storage=True, status=gains))  # the CRD watch has not seen this yet
        patch.status["n"] = spec["n"]
        patch.metadata["labels"] = {"n": str(spec["n"])}
        await cluster.patch_status((GROUP, "widgets"), name, namespace, {"direct": spec["n"]})
        seen.append(spec["n"])

    op = event_injector(registry)
    offer(op, version("v1", storage=True, status=not gains))
    op.drain()
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert op.get("widgets", "a").status == {"n": 2, "direct": 2} and op.get("widgets", "a").labels == {"n": "2"}


DIRECTLY = pytest.mark.parametrize("directly", [False, True], ids=["by-the-run", "by-the-handler"])


def write_status(registry, directly):
    """Declare a handler that copies `spec.n` to the status, through `patch` or `cluster`."""

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(spec, patch, cluster, name, namespace):
        if directly:
            await cluster.patch_status((GROUP, "widgets"), name, namespace, {"n": spec["n"]})
        else:
            patch.status["n"] = spec["n"]


@pytest.mark.parametrize("gains", [True, False], ids=["gains", "loses"])
@DIRECTLY
def test_status_is_resent_when_the_crd_changes_during_the_request(registry, event_injector, gains, directly):
    write_status(registry, directly)

    op = event_injector(registry)
    offer(op, version("v1", storage=True, status=not gains))
    op.drain()
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    op.fail("patch", "widgets").delay(5)
    op.modify(a, {"spec": {"n": 2}})
    op.advance(2)
    offer(op, version("v1", storage=True, status=gains))
    op.settle()
    assert op.get("widgets", "a").status == {"n": 2}


@DIRECTLY
def test_status_is_retried_after_a_transient_subresource_404(registry, event_injector, directly):
    write_status(registry, directly)

    op = event_injector(registry)
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    # A real API server returns the same error for a deleted object.
    absent = opkit.NotFound('widgets.example.com "a" not found', details={"name": "a"})
    op.fail("patch_status", "widgets")._add(Fault(error=absent), 1)
    op.modify(a, {"spec": {"n": 2}})
    op.advance(5)
    assert op.get("widgets", "a").status == {"n": 2}


ITEM = {"type": "object", "properties": {"text": {"type": "string"}, "state": {"type": "string", "default": "new"}}}


@pytest.mark.parametrize("loses", [False, True], ids=["without", "loses-it"])
@pytest.mark.parametrize("item", [{"text": "a"}, {"text": "a", "junk": 1}], ids=["default", "pruned"])
@pytest.mark.parametrize("type", ["merge", "json"])
@pytest.mark.full(keep=4)
def test_defaulted_or_pruned_status_is_written_once(registry, event_injector, type, item, loses):

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(spec, cluster, name, namespace):
        if spec["n"]:
            patch = [{"op": "add", "path": "/status/log/-", "value": item}]
            patch = patch if type == "json" else {"status": {"log": [item]}}
            await cluster.patch_status((GROUP, "widgets"), name, namespace, patch, type)

    op = event_injector(registry)
    properties = {
        "spec": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "status": {"type": "object", "properties": {"log": {"type": "array", "items": ITEM}}},
    }
    served = {
        **version("v1", storage=True, status=False),
        "schema": {
            "openAPIV3Schema": {
                "type": "object",
                "properties": properties,
            }
        },
    }
    if not loses:
        offer(op, served)
    op.settle()
    a = op.add("widgets", "a", spec={"n": 0})
    op.settle()
    op.modify_status(a, {"log": []})
    op.settle()
    if loses:
        offer(op, served)  # the operator observes this only later
    op.modify(a, {"spec": {"n": 1}})
    op.settle()
    assert op.get(a).status == {"log": [{"text": "a", "state": "new"}]}


@pytest.mark.parametrize("loses", [False, True], ids=["without", "loses-it"])
def test_defaulted_or_pruned_conditions_are_not_a_failure(registry, event_injector, loses):

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(spec, conditions):
        if spec["n"]:
            conditions.set("Ready", True, reason="Done", message="all of it")

    op = event_injector(registry)
    texts = {name: {"type": "string"} for name in ("type", "status", "reason", "lastTransitionTime")}
    item = {"type": "object", "properties": {**texts, "severity": {"type": "string", "default": "none"}}}
    status = {"type": "object", "properties": {"conditions": {"type": "array", "items": item}}}
    spec = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}}
    served = {**version("v1", storage=True, status=False), "schema": schema}
    if not loses:
        offer(op, served)
    op.settle()
    a = op.add("widgets", "a", spec={"n": 0})
    op.settle()
    if loses:
        offer(op, served)
    op.modify(a, {"spec": {"n": 1}})
    op.settle()
    (condition,) = op.get(a).status["conditions"]
    assert condition["severity"] == "none" and "message" not in condition
    assert {str(call.outcome) for call in op.calls()} == {"success"}
    taken = [write for write in op.writes() if write.subresource is None]
    assert len(taken) == 1, "nothing is left to be sent again"


def test_status_patch_of_a_deleted_object_is_not_a_failure(registry, event_injector):

    @opkit.reconcile(GROUP, "widgets", registry=registry)
    async def reconcile(patch):
        await asyncio.sleep(5)
        patch.status["n"] = 1

    op = event_injector(registry)
    a = op.add("widgets", "a", spec={"n": 1})
    op.advance(1)
    op.delete(a)
    op.settle()
    assert [str(call.outcome) for call in op.calls()] == ["success"]


def test_reconcile_uses_the_old_version_until_the_new_one_is_listed(widgets, runs):

    async def act(spec, patch, **_):
        patch.status["n"] = spec["n"]
        return opkit.success(requeue_after=20) if len(runs) == 1 else None

    op = widgets(act)
    op.add("widgets", "a", spec={"n": 1})
    op.advance(10)
    op.fail("list", "widgets").delay(60)
    move(op, True)
    op.advance(30)
    assert runs == [("v1", "v1", 1)] * 2
    op.advance(60)
    op.modify(("widgets", "a"), {"spec": {"n": 2}})
    op.settle()
    assert runs[2:] == [("v2", "v2", 2)] and op.get("widgets", "a").status == {"n": 2}


@MOVES
def test_selector_exit_removes_the_finalizer_after_a_version_change(registry, event_injector, old_stays):

    @opkit.reconcile(GROUP, "widgets", label_selector="on=yes", registry=registry)
    async def reconcile():
        pass

    @opkit.finalizer(GROUP, "widgets", name="example.com/clean", registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.finalizers.on_leave = "detach"
    op = event_injector(registry, settings)
    a = op.add("widgets", "a", labels={"on": "yes"})
    op.settle()
    assert op.get("widgets", "a").metadata["finalizers"]
    move(op, old_stays)
    op.modify(a, {"metadata": {"labels": {"on": "no"}}})
    op.settle()
    assert not op.get("widgets", "a").metadata.get("finalizers")


@pytest.mark.parametrize(
    "change",
    [
        pytest.param({"versions": [version("v1", storage=True, scale=True)]}, id="scale"),
        pytest.param({"names": {"shortNames": ["wd", "wg"]}}, id="short-names"),
        pytest.param({"names": {"singular": "wid"}}, id="singular"),
        pytest.param({"names": {"categories": ["all"]}}, id="categories"),
    ],
)
def test_other_crd_changes_cause_no_reconciles_or_deletions(widgets, runs, deleted, change):
    op = widgets()
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    op.modify(CRD, {"spec": change})
    op.advance(30)
    assert len(runs) == 1 and not deleted
    op.modify(a, {"spec": {"n": 2}})
    op.advance(5)
    assert runs[1:] == [("v1", "v1", 2)]


def test_removed_short_name_keeps_its_controllers_running(event_injector, tmp_path):
    (tmp_path / "definition.yaml").write_text(json.dumps(DEFINITION))
    (tmp_path / "handlers.py").write_text(HANDLERS)
    op = event_injector(tmp_path / "handlers.py")
    op.add("widgets", "a", spec={"n": 1})
    op.settle()
    op.modify(CRD, {"spec": {"names": {"shortNames": ["other"]}}})
    op.advance(5)
    op.modify(("widgets", "a"), {"spec": {"n": 2}})
    op.settle()
    assert op.get("widgets", "a").status == {"runs": 2, "gone": 0}


@pytest.mark.rule("14.6")
def test_scope_change_replaces_the_resource(widgets, runs, deleted):
    op = widgets()
    op.add("widgets", "a", spec={"n": 1})
    op.settle()
    body = dict(op.get(*CRD))
    op.delete(CRD)
    spec = {**body["spec"], "scope": "Cluster"}
    op.add("customresourcedefinitions", "widgets.example.com", spec=spec)
    op.settle()
    assert [name for name, _ in deleted] == ["a"]
    op.add("widgets", "a", spec={"n": 2})
    op.settle()
    assert runs == [("v1", "v1", 1), ("v1", "v1", 2)]


@pytest.mark.rule("14.6")
def test_reconcile_from_before_a_scope_change_writes_nothing(widgets, runs):

    async def act(spec, patch, **_):
        await asyncio.sleep(10)
        patch.status["n"] = spec["n"]

    op = widgets(act)
    op.add("widgets", "a", spec={"n": 1})
    op.advance(5)
    body = dict(op.get(*CRD))
    op.delete(CRD)
    op.add("customresourcedefinitions", "widgets.example.com", spec={**body["spec"], "scope": "Cluster"})
    op.add("widgets", "a", spec={"n": 2})
    op.fail("list", "widgets").delay(30)
    op.advance(20)
    assert op.get("widgets", "a").status == {} and not op.writes()
    op.settle()
    assert op.get("widgets", "a").status == {"n": 2}


@MOVES
def test_secondaries_survive_a_version_change(registry, event_injector, old_stays):
    runs = []

    @opkit.reconcile(GROUP, "v1", "mains", owns=[(GROUP, "widgets")], registry=registry)
    async def reconcile(name, secondary):
        served = sorted((body["apiVersion"], body.spec["n"]) for body in secondary("widgets"))
        runs.append((name, served))
        if served and served[0][0] == "example.com/v2":
            assert secondary("widgets.v2.example.com"), "it is known by its new name, too"

    @opkit.secondary(GROUP, "widgets", of=(GROUP, "v1", "mains"), registry=registry)
    def mapped(spec):
        return spec.get("main")

    op = event_injector(registry)
    m = op.add("mains", "m")
    op.add("mains", "other")
    op.settle()
    uid = op.get(m).metadata["uid"]
    owner = [{"apiVersion": "example.com/v1", "kind": op.get(m)["kind"], "name": "m", "uid": uid}]
    owned = op.add("widgets", "owned", spec={"n": 1})
    op.modify(owned, {"metadata": {"ownerReferences": owner}})
    mapped_one = op.add("widgets", "mapped", spec={"n": 1, "main": "other"})
    op.settle()
    del runs[:]
    move(op, old_stays)
    op.advance(30)
    assert not runs
    op.modify(owned, {"spec": {"n": 2}})
    op.advance(5)
    op.modify(mapped_one, {"spec": {"n": 3}})
    op.advance(5)
    assert runs == [("m", [("example.com/v2", 2)]), ("other", [("example.com/v2", 3)])]


@MOVES
def test_polls_survive_a_version_change(widgets, registry, runs, old_stays):
    values = {"a": 1}

    @opkit.poll(of=(GROUP, "widgets"), interval=10, registry=registry)
    async def poll():
        return dict(values)

    op = widgets()
    op.add("widgets", "a", spec={"n": 1})
    op.advance(25)
    del runs[:]
    move(op, old_stays)
    values["a"] = 2
    op.advance(15)
    assert runs == [("v2", "v2", 1)]


TWO = """
import asyncio
import opkit
from noted import rows

busy = set()

async def note(what, uid, body, patch):
    assert not busy, "two runs of one object at once"
    busy.add(uid)
    rows.append((what, body["apiVersion"].rpartition("/")[2], body["spec"]["n"]))
    await asyncio.sleep(3)
    busy.discard(uid)

for version, what in (("v1", "first"), ("v2", "second")):
    @opkit.reconcile("example.com", version, "widgets", controller=what)
    async def reconcile(uid, body, patch, what=what):
        await note(what, uid, body, patch)
        patch.status[what] = body["spec"]["n"]

    @opkit.finalizer("example.com", version, "widgets", name="example.com/clean")
    async def clean(uid, body, patch, what=what):
        await note("clean", uid, body, patch)

    @opkit.delete("example.com", version, "widgets")
    async def deleted(uid, body, patch, what=what):
        await note(f"{what} gone", uid, body, patch)
"""


@pytest.fixture
def two_versions(event_injector, tmp_path, monkeypatch):
    """Return an operator with controllers for v1 and v2, and the log of their calls."""
    rows = []
    monkeypatch.setitem(sys.modules, "noted", types.SimpleNamespace(rows=rows))
    spec = {**DEFINITION["spec"], "versions": [version("v1", storage=True), version("v2")]}
    (tmp_path / "definition.yaml").write_text(json.dumps({**DEFINITION, "spec": spec}))
    (tmp_path / "handlers.py").write_text(TWO)
    return event_injector(tmp_path / "handlers.py"), rows


def test_two_pinned_versions_share_the_object_lock(two_versions):
    op, rows = two_versions
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    assert sorted(rows) == [("first", "v1", 1), ("second", "v2", 1)]
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert sorted(rows[2:]) == [("first", "v1", 2), ("second", "v2", 2)]
    assert op.get("widgets", "a").status == {"first": 2, "second": 2}
    del rows[:]
    op.delete(a)
    op.settle()
    assert [what for what, *_ in rows if what == "clean"] == ["clean"]
    assert sorted(what for what, *_ in rows[1:]) == ["first gone", "second gone"]


def test_finalizer_that_kopfs_stands_in_for_runs_once_in_two_versions(two_versions):
    op, rows = two_versions
    with op.burst():
        op.delete(op.add("widgets", "a", spec={"n": 1}, finalizers=["kopf.zalando.org/KopfFinalizerMarker"]))
        op.restart(kill=True)
    op.settle()
    op.restart()
    op.settle()
    assert [what for what, *_ in rows] == ["clean"]


def test_finalizer_runs_once_when_the_other_watch_lags(two_versions):
    op, rows = two_versions
    a = op.add("widgets", "a", spec={"n": 1}, finalizers=["other.com/keeps"])
    op.settle()
    del rows[:]
    op.delete(a)
    op.drain()
    op.watch("widgets").hold()
    op.advance(20)
    assert [what for what, *_ in rows] == ["clean"]
    op.watch("widgets").release()
    op.modify(a, {"metadata": {"finalizers": []}})
    op.settle()
    assert sorted(what for what, *_ in rows) == ["clean", "first gone", "second gone"]


@pytest.mark.rule("14.3")
def test_withdrawing_one_pinned_version_does_not_affect_the_other(two_versions):
    op, rows = two_versions
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    del rows[:]
    offer(op, version("v1", served=False, storage=True), version("v2"))
    op.settle()
    assert rows == []
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert rows == [("second", "v2", 2)]
    offer(op, version("v1", storage=True), version("v2"))
    op.settle()
    assert rows[1:] == [("first", "v1", 2)]


def test_write_is_tracked_by_its_own_version_when_served(two_versions):
    op, _ = two_versions
    offer(op, version("v1", storage=True))
    op.settle()
    watches = op._process.operator._watches
    (first,) = watches
    assert watches.caches.get(dataclasses.replace(first.resource, version="v2")) is first.caches
    offer(op, version("v1", storage=True), version("v2"))
    op.settle()
    assert {one.resource.version: watches.caches.get(one.resource) is one.caches for one in watches} == {
        "v1": True,
        "v2": True,
    }


@pytest.mark.rule("14.3")
def test_pinned_version_stays_when_unpinned_users_move(registry, event_injector):
    rows = []

    @opkit.reconcile(GROUP, "v1", "widgets", registry=registry)
    async def widget(resource, spec):
        rows.append(("widget", resource.version, spec["n"]))

    @opkit.reconcile(GROUP, "v1", "mains", registry=registry)
    async def main(secondary):
        rows.append(("main", [body["apiVersion"] for body in secondary("widgets")]))

    @opkit.secondary(GROUP, "widgets", of=(GROUP, "v1", "mains"), registry=registry)
    def mapped(spec):
        return "m"

    op = event_injector(registry)
    op.add("mains", "m")
    a = op.add("widgets", "a", spec={"n": 1})
    op.settle()
    del rows[:]
    move(op, True)
    op.advance(60)
    assert not rows
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert sorted(rows) == [("main", ["example.com/v2"]), ("widget", "v1", 2)]


@pytest.mark.parametrize("policy", ["detach", "finalize"])
def test_selector_exit_while_the_version_was_unserved_is_handled(event_injector, registry, policy):
    for name in "ab":
        options = {"controller": name, "label_selector": f"on={name}", "registry": registry}
        opkit.reconcile(GROUP, "v1", "widgets", **options)(lambda: None)

    @opkit.finalizer("example.com", "v1", "widgets", name="example.com/clean", registry=registry)
    async def clean():
        pass

    settings = opkit.Settings()
    settings.watch.strategy, settings.finalizers.on_leave = "shared", policy
    op = event_injector(registry, settings)
    offer(op, version("v1", storage=True), version("v2"))
    op.settle()
    web = op.add("widgets", "x", labels={"on": "a"})
    op.settle()
    offer(op, version("v1", storage=True, served=False), version("v2"))
    op.advance(1)
    op.modify(web, {"metadata": {"labels": {"on": "no"}}})
    op.delete(web)
    op.advance(20)
    assert op.exists(web)
    offer(op, version("v1", storage=True), version("v2"))
    op.settle()
    assert not op.exists(web)
