"""Test handlers that pass their object's labels and annotations on to another object."""

import pytest

import opkit
from opkit._core.api.marks import MARKS, PARTS

SITES = "sites.v1.example.com"
BUCKETS = "buckets.v1.example.com"
RECORD = "opkit/external-id"


def manifest(kind="Bucket", name="shop", **meta):
    return {"apiVersion": "example.com/v1", "kind": kind, "metadata": {"name": name, **meta}, "spec": {}}


def every_mark(value):
    """Return metadata with each of opkit's keys, and one of the user's."""
    meta = {part: {"team": value} for part in PARTS}
    for mark in MARKS:
        meta[mark.part][f"{mark.key}id" if mark.key.endswith("-") else mark.key] = value
    return meta


def inherited(body):
    return {"labels": dict(body.labels), "annotations": dict(body.annotations)}


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts an operator, which calls `write(cluster, body)` for the Site `shop`."""

    def start(write):
        @opkit.reconcile(SITES, owns=[BUCKETS, SITES, "deployments.apps"], cross_namespace=True, registry=registry)
        def reconcile(cluster, body):
            if body.name == "shop":
                write(cluster, body)

        return event_injector(registry)

    return start


CREATIONS = {
    "sync": lambda cluster, owner, meta: cluster.sync([manifest(**meta)]),
    "create_only": lambda cluster, owner, meta: cluster.sync([opkit.create_only(manifest(**meta))]),
    "retain": lambda cluster, owner, meta: cluster.sync([opkit.retain(manifest(**meta))]),
    "cross-namespace": lambda cluster, owner, meta: cluster.sync([manifest(namespace="kube-public", **meta)]),
    "apply": lambda cluster, owner, meta: cluster.apply(manifest(**meta)),
    "apply with owner": lambda cluster, owner, meta: cluster.apply(manifest(**meta), owner),
    "create": lambda cluster, owner, meta: cluster.create(manifest(**meta)),
    "create with owner": lambda cluster, owner, meta: cluster.create(manifest(**meta), owner),
}


@pytest.mark.parametrize("verb", CREATIONS)
def test_a_new_child_gets_none_of_its_owners_marks(start, verb):
    op = start(lambda cluster, body: CREATIONS[verb](cluster, body, inherited(body)))
    op.add("sites", "shop", **every_mark("released"))
    op.advance(1)
    child = op.get("buckets", "shop", "kube-public" if verb == "cross-namespace" else "default")
    for part in PARTS:
        assert [key for key, value in child.metadata[part].items() if value == "released"] == ["team"]


def replace(cluster, meta):
    child = cluster.get(BUCKETS, "shop")
    cluster.replace({**child, "metadata": {**child.metadata, **meta}})


def patch_maps(cluster, meta):
    operations = [{"op": "replace", "path": f"/metadata/{part}", "value": meta[part]} for part in PARTS]
    cluster.patch(BUCKETS, "shop", None, operations, "json")


def patch_keys(cluster, meta):
    operations = [
        {"op": "add", "path": f"/metadata/{part}/{key.replace('/', '~1')}", "value": value}
        for part in PARTS
        for key, value in meta[part].items()
    ]
    cluster.patch(BUCKETS, "shop", None, operations, "json")


def merge(cluster, meta):
    cluster.patch(BUCKETS, "shop", None, {"metadata": meta})


def apply(cluster, meta):
    cluster.apply(manifest(**meta), force=True)


@pytest.mark.parametrize("own", [every_mark("own"), {part: {"team": "own"} for part in PARTS}], ids=["all", "none"])
@pytest.mark.parametrize("update", [replace, patch_maps, patch_keys, merge, apply])
@pytest.mark.full(keep=2)
def test_an_existing_object_keeps_its_own_marks(start, update, own):
    op = start(lambda cluster, body: update(cluster, inherited(body)))
    child = op.add(manifest(**own))
    op.add("sites", "shop", **every_mark("released"))
    op.settle()
    assert inherited(op.get(child)) == {part: {**own[part], "team": "released"} for part in PARTS}


def test_a_typed_model_gets_none_of_the_marks_of_an_owner_that_is_not_handled(start):
    client = pytest.importorskip("kubernetes.client")

    def write(cluster, body):
        owner = cluster.get(BUCKETS, "shop")
        cluster.apply(client.V1ConfigMap(metadata=client.V1ObjectMeta(name="shop", **inherited(owner))), owner)

    op = start(write)
    op.add(manifest(**every_mark("released")))
    op.add("sites", "shop")
    op.settle()
    marks = inherited(op.get("configmaps", "shop"))
    # With the newest defaults, `apply` records the child's own origin.
    origin = f"opkit:default/shop:Bucket/shop:{op.get(BUCKETS, 'shop').uid}"
    own = {"opkit/origin": origin, "opkit/owner-kind": "Bucket.example.com"}
    marks["annotations"] = dict(marks["annotations"].items() - own.items())
    assert marks == {part: {"team": "released"} for part in PARTS}


def record(uid, crd="sites", phase="created"):
    return f"{uid} 2026-01-01T00:00:00Z 00000000 phase={phase} object=default/shop crd={crd}"


@pytest.mark.parametrize(
    ("text", "is_written"),
    [
        pytest.param(record("{uid}", "new"), False, id="written during the run"),
        pytest.param(record("restored", "old", "creating"), False, id="earlier phase"),
        pytest.param(record("older"), False, id="before a restore"),
        pytest.param(record("bucket", "buckets"), True, id="of a Bucket with the owner's name"),
    ],
)
@pytest.mark.parametrize("name", ["shop", "clone"])
def test_only_the_owners_record_is_left_out(start, text, is_written, name):
    op = start(
        lambda cluster, body: cluster.apply(manifest(name=name, annotations={RECORD: text.format(uid=body.uid)}), body)
    )
    op.add("sites", "shop", annotations={RECORD: record("restored")})
    op.settle()
    assert (RECORD in op.get("buckets", name).annotations) == is_written


@pytest.mark.parametrize("is_owned", [False, True])
@pytest.mark.parametrize("has_id", [False, True])
def test_a_clone_of_the_handled_object_keeps_the_record(start, is_owned, has_id):
    def write(cluster, body):
        clone = {**manifest("Site", "clone", **inherited(body)), "status": dict(body.status) if has_id else {}}
        cluster.apply(clone, body if is_owned else None)

    op = start(write)
    op.add("sites", "shop", annotations={RECORD: record("site")}, status={"id": "dns-1"})
    op.settle()
    assert (RECORD in op.get("sites", "clone").annotations) == (has_id or not is_owned)


def test_the_handled_object_is_replaced_with_its_marks(start):
    op = start(lambda cluster, body: cluster.replace({**body, "spec": {"size": 2}}))
    site = op.add("sites", "shop", **every_mark("own"))
    op.settle()
    assert op.get(site).spec == {"size": 2}
    assert inherited(op.get(site)) == every_mark("own")


def sync_inherited(cluster, body):
    cluster.sync([manifest(**inherited(body))])


def test_a_users_keep_annotation_keeps_the_child_too(start):
    op = start(sync_inherited)
    site = op.add("sites", "shop", annotations={"opkit/keep": "true"})
    op.settle()
    op.delete(site)
    op.settle()
    assert op.exists("buckets", "shop")


def test_a_pod_template_is_sent_unchanged(start):
    def write(cluster, body):
        meta = inherited(body)
        template = {"metadata": meta, "spec": {"containers": [{"name": "web", "image": "web:1"}]}}
        spec = {"selector": {"matchLabels": meta["labels"]}, "template": template}
        cluster.sync([{**manifest("Deployment", **meta), "apiVersion": "apps/v1", "spec": spec}])

    op = start(write)
    op.add("sites", "shop", **every_mark("released"))
    op.settle()
    meta = op.get("deployments.apps", "shop").spec["template"]["metadata"]
    assert {part: meta[part] for part in PARTS} == every_mark("released")


@pytest.mark.parametrize("is_restored", [False, True])
def test_a_childs_own_record_stays_when_sync_stops_applying_another(start, is_restored):
    annotations = {RECORD: record("copied")}
    op = start(lambda cluster, body: cluster.sync([manifest(annotations=annotations)]))
    site = op.add("sites", "shop")
    op.settle()
    annotations.clear()
    op.modify(("buckets", "shop"), {"metadata": {"annotations": {RECORD: record("own")}}})
    if is_restored:
        child = op.get("buckets", "shop")
        op.delete(("buckets", "shop"))
        op.add(manifest(**inherited(child)))
    op.trigger(site)
    op.settle()
    assert op.get("buckets", "shop").annotations[RECORD] == record("own")


@pytest.mark.parametrize("name", ["shop", "shop-files"])
def test_a_child_creates_its_external_resource_once_despite_a_lost_response(event_injector, registry, name):
    tokens = []

    def create(token):
        tokens.append(token)
        raise TimeoutError

    @opkit.reconcile(BUCKETS, external_fields=["id"], registry=registry)
    async def reconcile_bucket(external):
        await external.create_once("id", create, find=lambda token: "bkt-1" if token in tokens else None)

    @opkit.reconcile(SITES, owns=[BUCKETS], external_fields=["id"], registry=registry)
    async def reconcile_site(external, cluster):
        await external.create_once("id", lambda token: "dns-1")
        await cluster.sync([manifest(name=name, **inherited(await cluster.get(SITES, "shop")))])

    op = event_injector(registry)
    op.add("sites", "shop")
    op.advance(600)
    assert len(tokens) == 1
    assert op.get("buckets", name).status["id"] == "bkt-1"


def test_a_replace_without_read_permission_writes_no_outdated_marks_from_the_cache(start):
    def write(cluster, body):
        (child,) = cluster.list(BUCKETS, "default")
        cluster.replace({**child, "metadata": {**child.metadata, **inherited(body)}})

    op = start(write)
    child = op.add(manifest(annotations={RECORD: "outdated"}))
    op.drain()
    op.watch("buckets").hold()
    op.modify(child, {"metadata": {"annotations": {RECORD: "current"}}})
    for verb in ("get", "patch"):
        op.fail(verb, "buckets").once(status=403)
    op.add("sites", "shop", annotations={RECORD: record("site"), "team": "red"})
    op.advance(5)
    assert op.get(child).annotations == {RECORD: "current", "team": "red"}
    assert isinstance(op.calls()[0].error, opkit.Conflict)
