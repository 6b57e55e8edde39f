"""Test that a child inherits neither its owner's place in another tool, nor what decides on the owner's deletion."""

import json

import pytest

import opkit
from opkit._apiserver.writes.options import Options
from tests.unit.runtime.children.test_shapes import APPS

APP = ("apps", "a")
CHILD = ("secrets", "child")
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
APPLY_SET = "applyset.kubernetes.io/part-of"
SYNC_OPTIONS = "argocd.argoproj.io/sync-options"
COMPARE_OPTIONS = "argocd.argoproj.io/compare-options"
FINALIZER = "example.com/cleanup"
OPT_OUT = ("Prune=false,Delete=false", "IgnoreExtraneous")
TRACKING = {
    "label": {"labels": {"app.kubernetes.io/instance": "store"}},
    "annotation": {"annotations": {"argocd.argoproj.io/tracking-id": "store:example.com/App:default/a"}},
}

WRITES = {
    "sync": lambda cluster, owner, child: cluster.sync([child]),
    "create_only": lambda cluster, owner, child: cluster.sync([opkit.create_only(child)]),
    "owned apply": lambda cluster, owner, child: cluster.apply(child, owner),
    "retain": lambda cluster, owner, child: cluster.sync([opkit.retain(child)]),
    "retained create_only": lambda cluster, owner, child: cluster.sync([opkit.retain(opkit.create_only(child))]),
    "apply": lambda cluster, owner, child: cluster.apply(child),
    "create": lambda cluster, owner, child: (
        cluster.list("secrets", child["metadata"].get("namespace")) or cluster.create(child)
    ),
}
OWNING = ["sync", "create_only", "owned apply"]


def secret(**meta):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "child", **meta}, "data": {"key": "YQ=="}}


def applied(size):
    app = {"apiVersion": "example.com/v1", "kind": "App", "metadata": {"name": "a"}, "spec": {"size": size}}
    return {"labels": {APPLY_SET: "set", "team": "a"}, "annotations": {LAST_APPLIED: json.dumps(app), "team": "a"}}


def options_of(child):
    return child.annotations.get(SYNC_OPTIONS), child.annotations.get(COMPARE_OPTIONS)


def patch_as(op, manager, meta, namespace="default"):
    op.store.patch(
        op.store.endpoint_of(secret()), "child", namespace, {"metadata": meta}, "merge", Options(manager=manager)
    )


def assert_converged(op):
    before = op.list("secrets")
    op.restart()
    op.settle()
    assert op.list("secrets") == before
    assert {call.outcome for call in op.calls()} == {"success"}


@pytest.fixture
def start(registry, event_injector):
    """Return a function that starts an operator, which copies the metadata of an App to a Secret."""

    def start(verb, meta, *, metadata_only=False, **own):
        owns = [opkit.watch("secrets", metadata_only=metadata_only)]

        @opkit.reconcile(APPS, owns=owns, label_selector="!off", cross_namespace="namespace" in own, registry=registry)
        def reconcile(body, cluster):
            copied = {key: value for key, value in body.metadata.items() if key in (*meta, "finalizers")}
            if not body.spec.get("idle"):
                WRITES[verb](cluster, body, secret(**copied, **own))

        op = event_injector(registry)
        for parent in meta.get("ownerReferences", ()):
            parent["uid"] = op.get(op.add(f"{parent['kind'].lower()}s", parent["name"])).uid
        op.add({"apiVersion": "example.com/v1", "kind": "App", "metadata": {"name": "a", **meta}})
        op.settle()
        return op

    return start


@pytest.mark.parametrize("verb", WRITES)
def test_a_child_does_not_look_applied_by_kubectl(start, verb):
    op = start(verb, applied(1))
    child = op.get(CHILD)
    assert child.labels["team"] == child.annotations["team"] == "a"
    assert APPLY_SET not in child.labels and LAST_APPLIED not in child.annotations
    assert len(op.writes()) == 1


@pytest.mark.parametrize("verb", WRITES)
@pytest.mark.parametrize("method", TRACKING)
def test_a_tracked_child_without_an_owner_reference_opts_out(start, verb, method):
    op = start(verb, TRACKING[method])
    assert len(op.writes()) == 1
    assert options_of(op.get(CHILD)) == ((None, None) if verb in OWNING else OPT_OUT)
    for part, values in TRACKING[method].items():
        assert values.items() <= op.get(CHILD).metadata[part].items()
    assert_converged(op)


def test_a_cross_namespace_child_opts_out_and_is_deleted_with_its_owner(start):
    op = start("sync", TRACKING["label"], namespace="kube-public")
    assert options_of(op.get(*CHILD, "kube-public")) == OPT_OUT
    op.delete(APP)
    op.settle()
    assert not op.list("secrets")


def test_a_label_that_the_owner_lacks_adds_no_options_until_the_owner_has_it(start):
    op = start("retain", {}, **TRACKING["label"])
    op.trigger(APP)
    assert options_of(op.get(CHILD)) == (None, None)
    op.modify(APP, {"metadata": TRACKING["label"]})
    op.trigger(APP)
    assert options_of(op.get(CHILD)) == OPT_OUT


@pytest.mark.parametrize("verb", [*OWNING, "retain", "apply"])
@pytest.mark.parametrize("source", ["manifest", "edit"])
def test_a_users_options_stay(start, verb, source):
    theirs = {SYNC_OPTIONS: "Replace=true, Delete=false"}
    op = start(verb, TRACKING["label"], annotations=theirs if source == "manifest" else {})
    op.modify(CHILD, {"metadata": {"annotations": {**theirs, "opkit/keep": "true"}}})
    op.settle()
    op.trigger(APP)
    assert options_of(op.get(CHILD)) == ("Prune=false,Replace=true, Delete=false", "IgnoreExtraneous")
    assert_converged(op)


def test_the_child_of_an_unselected_owner_opts_out_in_the_write_that_releases_it(start):
    op = start("sync", TRACKING["label"])
    op.modify(APP, {"metadata": {"labels": {"off": "true"}}})
    op.settle()
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "true"}}})
    op.settle()
    assert options_of(op.get(CHILD)) == OPT_OUT and len(op.writes()) == 2


@pytest.mark.parametrize("situation", ["listed", "unlisted", "owners are listed last", "metadata_only"])
def test_an_existing_create_only_child_is_repaired(start, situation):
    meta = applied(2)
    meta["labels"] |= TRACKING["label"]["labels"]
    op = start("retained create_only", meta, metadata_only=situation == "metadata_only")
    wanted = op.get(CHILD)
    op.modify(APP, {"spec": {"idle": situation not in ("listed", "metadata_only")}})
    op.settle()
    outdated = applied(1)
    outdated["annotations"] |= {SYNC_OPTIONS: None, COMPARE_OPTIONS: None}
    if situation == "owners are listed last":
        del outdated["annotations"][LAST_APPLIED]
        op.fail("list", "apps").delay(3)
    patch_as(op, "opkit/reconcile", outdated)
    op.restart(kill=True)
    op.advance(5)
    child = op.get(CHILD)
    assert (child.uid, child.labels, child.annotations) == (wanted.uid, wanted.labels, wanted.annotations)
    assert_converged(op)


def test_a_child_that_kubectl_has_applied_keeps_its_own_place(start):
    op = start("create_only", applied(1))
    own = {"labels": {APPLY_SET: "set"}, "annotations": {LAST_APPLIED: json.dumps(secret())}}
    patch_as(op, "kubectl-client-side-apply", own)
    assert_converged(op)


@pytest.mark.parametrize("verb", ["sync", "create_only"])
def test_a_child_gets_only_the_finalizers_of_others(start, registry, verb):
    opkit.finalizer(APPS, name=FINALIZER, registry=registry)(lambda: None)
    op = start(verb, {"finalizers": ["other.io/backup"]}, namespace="kube-public")
    op.trigger(APP)
    assert len(op.get(APP).metadata["finalizers"]) == 3
    assert op.get(*CHILD, "kube-public").metadata["finalizers"] == ["other.io/backup"]


@pytest.mark.parametrize("manager", ["opkit/reconcile", "another-installation"])
@pytest.mark.parametrize("name", [FINALIZER, "opkit/children-of-opkit"])
def test_a_stored_finalizer_is_removed_only_if_it_is_opkits_and_sync_has_written_it(start, registry, manager, name):
    opkit.finalizer(APPS, name=FINALIZER, registry=registry)(lambda: None)
    op = start("create_only", {}, namespace="kube-public")
    patch_as(op, manager, {"finalizers": [name]}, "kube-public")
    op.settle()
    op.delete(APP)
    op.settle()
    assert bool(op.list("secrets")) == (manager != "opkit/reconcile" or name == FINALIZER)


def test_a_child_keeps_its_own_finalizer_with_the_same_name(start, registry):
    cleaned = []
    opkit.reconcile("secrets", controller="reconcile", registry=registry)(lambda: None)
    for resource in (APPS, "secrets"):
        opkit.finalizer(resource, name=FINALIZER, registry=registry)(lambda name: cleaned.append(name))
    op = start("create_only", {})
    assert_converged(op)
    op.delete(APP)
    op.settle()
    assert cleaned == ["a", "child"]


@pytest.mark.parametrize("verb", ["sync", "retained create_only", "apply", "create"])
@pytest.mark.parametrize("kind", ["ConfigMap", "Namespace"])
def test_a_copy_in_another_namespace_inherits_only_a_cluster_scoped_owner(start, verb, kind, caplog):
    references = [{"apiVersion": "v1", "kind": kind, "name": "parent"}]
    op = start(verb, {"ownerReferences": references}, namespace="kube-public")
    assert op.get(*CHILD, "kube-public").metadata.get("ownerReferences") == (
        references if kind == "Namespace" else None
    )
    assert ("without its owner reference to ConfigMap parent" in caplog.text) == (kind == "ConfigMap")
    assert_converged(op)


def test_a_reference_to_a_missing_object_causes_no_loop(start):
    op = start("retain", {}, ownerReferences=[{"apiVersion": "v1", "kind": "ConfigMap", "name": "far", "uid": "1"}])
    assert op.exists(CHILD) and len(op.writes()) == 1


def with_parent(kind):
    return {"ownerReferences": [{"apiVersion": "v1", "kind": kind, "name": "parent"}]}


@pytest.mark.parametrize("verb", [*OWNING, "retain"])
@pytest.mark.parametrize("is_idle", [False, True])
@pytest.mark.parametrize("edit", [{}, {"ownerReferences": None}])
def test_an_annotated_child_loses_every_owner_that_the_handler_gave_it(start, verb, is_idle, edit):
    op = start(verb, with_parent("ConfigMap"))
    op.modify(APP, {"spec": {"idle": is_idle}})
    op.settle()
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "true"}, **edit}})
    op.settle()
    assert_converged(op)
    op.delete(("configmaps", "parent"))
    op.settle()
    assert not op.exists(APP) and op.exists(CHILD)


def test_an_annotated_child_keeps_an_owner_from_another_client(start):
    op = start("retain", {})
    other = op.get(op.add("configmaps", "other"))
    theirs = [{"apiVersion": "v1", "kind": "ConfigMap", "name": other.name, "uid": other.uid}]
    patch_as(op, "another-operator", {"ownerReferences": theirs, "annotations": {"opkit/keep": "true"}})
    op.settle()
    assert op.get(CHILD).metadata["ownerReferences"] == theirs


@pytest.mark.parametrize("verb", ["sync", "retain"])
def test_a_retained_child_with_its_owners_owner_gets_a_warning(start, verb, caplog):
    op = start(verb, with_parent("ConfigMap"))
    op.trigger(APP)
    assert caplog.text.count("is retained, but its manifest has an owner reference") == (verb == "retain")


@pytest.fixture
def mirror(registry, event_injector):
    """Return a function that starts an operator, which copies the owners of a Secret in another namespace."""

    def mirror(verb, *, is_referenced, may_get):
        if is_referenced:
            opkit.references("secrets", of=APPS, registry=registry)(lambda: ("kube-public", "source"))

        @opkit.reconcile(APPS, owns=["secrets"], registry=registry)
        def reconcile(body, cluster):
            source = cluster.get("secrets", "source", "kube-public")
            WRITES[verb](cluster, body, secret(ownerReferences=source.metadata["ownerReferences"]))

        op = event_injector(registry)
        far = op.get(op.add("configmaps", "far", "kube-public"))
        owners = [{"apiVersion": "v1", "kind": "ConfigMap", "name": far.name, "uid": far.uid}]
        op.add(secret(name="source", namespace="kube-public", ownerReferences=owners))
        if not may_get:
            op.fail("get", "configmaps").times(1000, status=403)
        op.add(*APP)
        return op

    return mirror


@pytest.mark.parametrize("verb", ["sync", "retain", "owned apply"])
@pytest.mark.parametrize("evidence", ["reference", "request"])
def test_a_reference_from_a_third_object_causes_no_loop(mirror, verb, evidence):
    op = mirror(verb, is_referenced=evidence == "reference", may_get=evidence == "request")
    op.advance(5)
    assert op.exists(CHILD) and len(op.writes()) == 1


def test_a_reference_that_cannot_be_checked_is_written_with_a_warning(mirror, caplog):
    op = mirror("create_only", is_referenced=False, may_get=False)
    op.advance(5)
    assert "far" in [owner["name"] for owner in op.writes()[0].body["metadata"]["ownerReferences"]]
    assert caplog.text.count("an owner reference to ConfigMap far, which the operator may not get") == 1


def test_a_child_leaves_the_apply_set_of_a_deleted_owner(start):
    op = start("retain", {})
    op.delete(APP)
    op.settle()
    patch_as(op, "opkit/reconcile", applied(1))
    op.settle()
    assert APPLY_SET not in op.get(CHILD).labels and LAST_APPLIED not in op.get(CHILD).annotations


def test_a_released_child_opts_out_of_its_owners_earlier_application(start):
    op = start("create_only", TRACKING["label"])
    op.modify(APP, {"metadata": {"labels": {"app.kubernetes.io/instance": "moved"}}})
    op.settle()
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "true"}}})
    op.settle()
    assert options_of(op.get(CHILD)) == OPT_OUT


def test_the_owners_labels_still_select_pods_and_generated_names(registry, event_injector, caplog):
    @opkit.reconcile(APPS, owns=["pods", "secrets"], registry=registry)
    async def reconcile(body, cluster):
        pod = {"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "web", "image": "web:1"}]}}
        await cluster.sync([opkit.create_only({**pod, "metadata": {"name": "web", "labels": body.labels}})])
        if not await cluster.list("secrets", "default", label_selector=body.labels):
            await cluster.create(secret(name=None, generateName="token-", labels=body.labels), body)

    op = event_injector(registry)
    op.add(*APP, **applied(1))
    op.settle()
    assert_converged(op)
    assert APPLY_SET in op.get("pods", "web").labels
    assert "remove that label from the selector" in caplog.text
    for kind in ("Pod", "Secret"):
        assert f"The {kind} keeps its owner's label {APPLY_SET}" in caplog.text
