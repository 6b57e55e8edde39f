"""Test that a child keeps the finalizer that a handler spells out, and never gets one that it copies from the owner."""

import copy
import dataclasses
import json

import pydantic
import pytest
from kubernetes.client import V1ConfigMap, V1ObjectMeta

import opkit
from tests.unit.runtime.children.test_inherited import APP, CHILD, FINALIZER, WRITES, secret
from tests.unit.runtime.children.test_shapes import APPS

CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
WARNING = f"Secret default/child is still terminating, because it has the finalizer {FINALIZER}"
CHILD_WRITES = ["sync", "create_only", "owned apply", "retain", "retained create_only"]


class MetaModel(pydantic.BaseModel):
    name: str
    finalizers: list[str]


@dataclasses.dataclass
class MetaFields:
    name: str
    finalizers: list[str]


def names_in(body):
    return body["metadata"]["finalizers"]


COPIES = {
    "list": lambda body, cluster: {"name": "child", "finalizers": names_in(body)},
    "deepcopy": lambda body, cluster: {"name": "child", "finalizers": names_in(copy.deepcopy(body))},
    "client model": lambda body, cluster: V1ObjectMeta(name="child", finalizers=names_in(body)),
    "pydantic": lambda body, cluster: MetaModel(name="child", finalizers=names_in(body)),
    "dataclass": lambda body, cluster: MetaFields("child", names_in(body)),
    "get": lambda body, cluster: {"name": "child", "finalizers": names_in(cluster.get(APPS, "a"))},
    "list request": lambda body, cluster: {"name": "child", "finalizers": names_in(cluster.list(APPS)[0])},
    "replace": lambda body, cluster: {"name": "child", "finalizers": names_in(cluster.replace(body))},
    "patch": lambda body, cluster: {
        "name": "child",
        "finalizers": names_in(cluster.patch(APPS, "a", None, {"metadata": {"labels": {"seen": "yes"}}})),
    },
}


@pytest.fixture
def start(registry, event_injector):
    """Return a function that starts an operator with one App, a finalizer and a handler."""

    def start(handler, clean_up=lambda: None, owns=("secrets",), **options):
        opkit.reconcile(APPS, owns=list(owns), controller="reconcile", registry=registry, **options)(handler)
        opkit.finalizer(APPS, name=FINALIZER, registry=registry)(clean_up)
        op = event_injector(registry)
        op.add(*APP, spec={"image": "web:1"}, labels={"managed": "yes"})
        op.settle()
        return op

    return start


def count_child_writes(op):
    return sum(write.name == "child" for write in op.writes())


def with_owners_metadata(body, kind, **fields):
    meta = {key: body.meta[key] for key in ("name", "labels", "finalizers")}
    return {"apiVersion": "v1", "kind": kind, "metadata": meta, **fields}


@pytest.mark.parametrize("verb", CHILD_WRITES)
@pytest.mark.parametrize("also_copies", [False, True])
def test_a_finalizer_that_a_handler_spells_out_stays(start, verb, also_copies):
    def reconcile(body, cluster):
        WRITES[verb](cluster, body, secret(finalizers=[*(names_in(body) if also_copies else ()), FINALIZER]))

    op = start(reconcile)
    op.restart()
    op.settle()
    assert op.get(CHILD).meta["finalizers"] == [FINALIZER] and count_child_writes(op) == 1


@pytest.mark.parametrize("verb", ["sync", "create_only", "owned apply"])
@pytest.mark.parametrize("metadata_of", COPIES.values(), ids=COPIES)
def test_a_copied_finalizer_is_left_out(start, verb, metadata_of):
    def reconcile(body, cluster):
        WRITES[verb](cluster, body, secret() | {"metadata": metadata_of(body, cluster)})

    op = start(reconcile)
    op.trigger(APP)
    assert "finalizers" not in op.get(CHILD).meta


def test_a_finalizer_from_an_earlier_run_is_left_out(start):
    def reconcile(body, cluster, memo, patch):
        cluster.sync([memo.setdefault("child", secret(finalizers=names_in(body)))])
        patch.status["seen"] = True

    op = start(reconcile)
    op.trigger(APP)
    assert "finalizers" not in op.get(CHILD).meta


def test_a_finalizer_from_a_typed_owner_is_left_out(registry, event_injector):
    pytest.importorskip("kubernetes", minversion="37")

    @opkit.resource("keys.v1.example.com", registry=registry)
    class Key(opkit.Object):
        spec: dict[str, str]

    @opkit.reconcile(V1ConfigMap, owns=[Key], label_selector="managed", registry=registry)
    def reconcile(config: V1ConfigMap, cluster):
        meta = V1ObjectMeta(name="a", finalizers=copy.deepcopy(config).metadata.finalizers)
        cluster.sync([Key(metadata=meta, spec={})])

    @opkit.reconcile(Key, owns=["secrets"], registry=registry)
    def store(key: Key, cluster):
        cluster.sync([secret(finalizers=copy.deepcopy(key).metadata["finalizers"])])

    opkit.finalizer(V1ConfigMap, name="example.com/config", registry=registry)(lambda: None)
    opkit.finalizer(Key, name=FINALIZER, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add("configmaps", "a", labels={"managed": "yes"})
    op.settle()
    assert op.get("keys", "a").meta["finalizers"] == [FINALIZER] and "finalizers" not in op.get(CHILD).meta


def test_a_finalizer_that_a_handler_reads_from_the_child_stays(start):
    def reconcile(cluster):
        stored = cluster.get("secrets", "child", missing_ok=True)
        cluster.sync([secret(finalizers=names_in(stored) if stored else [FINALIZER])])

    op = start(reconcile)
    op.trigger(APP)
    assert op.get(CHILD).meta["finalizers"] == [FINALIZER]


@pytest.mark.parametrize("wrap", [dict, opkit.create_only])
@pytest.mark.parametrize("propagation", ["background", "foreground", "orphan"])
def test_a_cleanup_still_finds_the_child_that_it_protects(start, caplog, wrap, propagation):
    exported = []

    def clean_up(cluster):
        exported.append(cluster.get("secrets", "child")["data"])
        cluster.patch("secrets", "child", None, {"metadata": {"finalizers": None}})

    def reconcile(cluster):
        cluster.sync([wrap(secret(finalizers=[FINALIZER]))])

    op = start(reconcile, clean_up)
    op.delete(APP, propagation)
    op.advance(600)
    assert exported == [secret()["data"]] and not op.exists(APP)
    assert op.exists(CHILD) == (propagation == "orphan") and WARNING not in caplog.text


def test_a_stored_child_keeps_a_finalizer_from_a_patch(start):
    def reconcile(body, cluster):
        cluster.sync([opkit.create_only(secret(finalizers=names_in(body)))])
        cluster.patch("secrets", "child", None, {"metadata": {"finalizers": [FINALIZER]}})

    op = start(reconcile)
    op.restart()
    op.settle()
    assert op.get(CHILD).meta["finalizers"] == [FINALIZER] and count_child_writes(op) == 2


def test_an_applied_child_loses_a_finalizer_that_is_now_a_copy(start):
    def reconcile(body, cluster):
        cluster.sync([secret(finalizers=names_in(body) if body.spec.get("copies") else [FINALIZER])])

    op = start(reconcile)
    op.modify(APP, {"spec": {"copies": True}})
    op.settle()
    assert "finalizers" not in op.get(CHILD).meta


@pytest.mark.parametrize("ending", ["background", "foreground", "retained"])
def test_a_finalizer_of_unknown_origin_stays_and_is_named(start, caplog, ending):
    def reconcile(body, cluster):
        child = secret(finalizers=json.loads(json.dumps(names_in(body))))
        cluster.sync([opkit.retain(child) if ending == "retained" else child])

    op = start(reconcile)
    op.delete(APP, "foreground" if ending == "foreground" else "background")
    op.advance(5)
    op.delete(CHILD)
    op.advance(30)
    assert WARNING not in caplog.text
    op.advance(600)
    assert op.exists(CHILD) and caplog.text.count(WARNING) == 1
    assert "kubectl edit secrets child -n default" in caplog.text
    op.restart()
    op.advance(600)
    assert caplog.text.count(WARNING) == 2


def test_a_copied_finalizer_does_not_block_a_backup_in_a_foreground_deletion(start):
    def back_up(cluster):
        (stored,) = cluster.sync([opkit.create_only(secret(name="backup"))], group="backup")
        return opkit.success(requeue_after=None if "done" in stored.labels else 30)

    def reconcile(body, cluster):
        cluster.sync([with_owners_metadata(body, "Secret")])

    op = start(reconcile, back_up)
    op.delete(APP, "foreground")
    op.advance(60)
    op.modify(("secrets", "backup"), {"metadata": {"labels": {"done": "yes"}}})
    op.advance(60)
    assert not op.exists(APP)


@pytest.mark.parametrize("ending", ["retained", "orphaned", "unselected", "unwatched"])
def test_a_child_with_copied_metadata_can_be_deleted_after_its_owner(start, ending):
    def reconcile(body, cluster):
        claim = with_owners_metadata(body, "PersistentVolumeClaim", spec=CLAIM)
        WRITES[{"retained": "retain", "unwatched": "owned apply"}.get(ending, "sync")](cluster, body, claim)

    op = start(reconcile, owns=[] if ending == "unwatched" else ["persistentvolumeclaims"], label_selector="managed")
    if ending == "unselected":
        op.modify(APP, {"metadata": {"labels": None}})
        op.settle()
    assert op.exists("persistentvolumeclaims", "a")
    op.delete(APP, "orphan" if ending == "orphaned" else "background")
    op.settle()
    if ending in ("retained", "orphaned"):
        op.delete(("persistentvolumeclaims", "a"))
    assert not op.exists(APP) and not op.list("persistentvolumeclaims")


def test_a_handler_can_delete_its_own_child_with_copied_metadata(start):
    def reconcile(body, cluster):
        spec = {"containers": [{"name": "main", "image": body.spec["image"]}]}
        (stored,) = cluster.sync([opkit.create_only(with_owners_metadata(body, "Pod", spec=spec))])
        if stored.spec["containers"][0]["image"] != body.spec["image"]:
            cluster.delete("pods", "a")
            return opkit.success(requeue_after=30)

    op = start(reconcile, owns=["pods"])
    op.modify(APP, {"spec": {"image": "web:2"}})
    op.advance(60)
    assert op.get("pods", "a").spec["containers"][0]["image"] == "web:2"
