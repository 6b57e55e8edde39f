"""Test `cluster.sync`, references and limited watches on a real server."""

import secrets

import pytest

import opkit
from tests.support.client import eventually

from .conftest import GROUP

THINGS = (GROUP, "v1", "things")
LABELS = {"app": "thing"}


def manifest(kind, name, **fields):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": LABELS}, **fields}


@pytest.mark.rule("13.15")
@pytest.mark.parametrize("options", [{}, {"label_selector": LABELS}, {"metadata_only": True}], ids=str)
def test_children_are_kept_and_pruned_through_a_restart(api, things, registry, running, options):
    root = f"/api/v1/namespaces/{things.namespace}"
    owns = [opkit.watch(kind, **options) for kind in ("configmaps", "secrets", "services")]

    @opkit.reconcile(*THINGS, owns=owns, registry=registry)
    def reconcile(spec, cluster):
        password = opkit.create_only(manifest("Secret", "password", stringData={"key": secrets.token_hex()}))
        service = manifest("Service", "web", spec={"ports": [{"port": 80, "protocol": "TCP"}]})
        maps = [manifest("ConfigMap", name, data={"key": "wanted"}) for name in spec["maps"]]
        cluster.sync([password, service, *maps] if maps else [])

    def stored(plural):
        return {one["metadata"]["name"]: one for one in api.get(f"{root}/{plural}").ok()["items"]}

    things.create("a", {"maps": ["x", "y"]})
    with running(registry) as first:
        eventually(lambda: len(stored("configmaps")) == 2)
        first.quiet()
        password = stored("secrets")
        api.patch(f"{root}/configmaps/x", {"data": {"key": "edited"}}).ok()
        eventually(lambda: stored("configmaps")["x"]["data"] == {"key": "wanted"})
    meta = stored("configmaps")["y"]["metadata"]
    backup = {"name": "backup", "labels": meta["labels"], "ownerReferences": meta["ownerReferences"]}
    api.post(f"{root}/configmaps", {"metadata": backup}).ok(201)
    things.patch("a", {"spec": {"maps": ["x"]}})
    with running(registry) as second:
        eventually(lambda: sorted(stored("configmaps")) == ["backup", "x"])
        second.quiet()
        assert stored("secrets") == password
        things.patch("a", {"spec": {"maps": []}})
        eventually(lambda: not stored("secrets") and not stored("services"))
        second.quiet()
    assert list(stored("configmaps")) == ["backup"]
    assert [call.error for one in (first, second) for call in one.watcher.calls if call.error] == []


def test_a_stored_body_is_not_created_again(api, things, registry, running):
    """The database sample relies on this to avoid a second password."""

    @opkit.reconcile(*THINGS, owns=["secrets"], retry=opkit.Retry(attempts=1), registry=registry)
    def reconcile(cluster, trigger):
        if opkit.Trigger.ADDED in trigger:
            stored = cluster.create(manifest("Secret", "password"))
            cluster.delete("secrets", "password")
            cluster.sync([opkit.create_only(stored)])

    things.create("a")
    with running(registry) as operator:
        (error,) = eventually(lambda: [call.error for call in operator.watcher.calls if call.error])
    assert isinstance(error, opkit.ApiError) and "resourceVersion" in str(error)
    assert api.get(f"/api/v1/namespaces/{things.namespace}/secrets/password").status == 404


@pytest.mark.rule("13.12")
@pytest.mark.parametrize("options", [{"field_selector": "type=Opaque"}, {"metadata_only": True}], ids=str)
@pytest.mark.full(keep=1)
def test_a_referenced_secret_reconciles_its_referrers(api, things, registry, running, options):
    root, seen = f"/api/v1/namespaces/{things.namespace}/secrets", []
    opkit.references(opkit.watch("secrets", **options), of=THINGS, registry=registry)(lambda spec: spec.get("secret"))

    @opkit.reconcile(*THINGS, registry=registry)
    async def reconcile(name, secondary):
        seen.append((name, [(one["kind"], one.get("data")) for one in secondary("secrets")]))

    def found(value):
        return [("Secret", None if "metadata_only" in options else {"key": value})]

    things.create("a", {"secret": "x"})
    things.create("b")
    with running(registry) as operator:
        eventually(lambda: len(seen) == 2)
        for count, change in enumerate(
            [
                lambda: api.post(root, manifest("Secret", "x", data={"key": "MQ=="})),
                lambda: api.patch(f"{root}/x", {"data": {"key": "Mg=="}}),
                lambda: api.delete(f"{root}/x"),
            ],
            3,
        ):
            assert change().status < 300
            eventually(lambda count=count: len(seen) == count)
        operator.quiet()
    assert seen[2:] == [("a", found("MQ==")), ("a", found("Mg==")), ("a", [])]
