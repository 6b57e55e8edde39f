"""Test on a real server that colliding edits are reverted, and that dropped fields leave created children."""

import json

import pytest
from packaging.specifiers import SpecifierSet

import opkit
from tests.e2e.requirements import kube_version
from tests.support.client import eventually, unique
from tests.support.drift_cases import CASES, HTTP, OWNS, POD, content, deployment, manifest, put

from .conftest import CRDS, GROUP, definition

THINGS = (GROUP, "v1", "things")
JSON_PATCH = "application/json-patch+json"


def path_of(child, namespace, name="web"):
    root = "/api/v1" if child["apiVersion"] == "v1" else f"/apis/{child['apiVersion']}"
    return f"{root}/namespaces/{namespace}/{child['kind'].lower()}s/{name}".rstrip("/")


def named(child, name):
    return {**child, "metadata": {"name": name}}


def errors(operator):
    return [str(call.error) for call in operator.watcher.calls if call.error]


@pytest.fixture
def registry():
    """Declare a controller that syncs the child in `spec.child`, and reports the generation that it has synced."""
    registry = opkit.Registry()

    @opkit.reconcile(*THINGS, owns=OWNS, registry=registry)
    async def reconcile(body, spec, cluster, patch):
        child = json.loads(spec["child"])
        if spec.get("how") == "create":
            await cluster.create(child, owner=body)
        elif spec.get("how") != "nothing":
            await cluster.sync([opkit.create_only(child) if spec.get("how") == "create_only" else child])
        patch.status["generation"] = body.metadata["generation"]

    return registry


def want(things, name, child, how="sync"):
    spec = {"child": json.dumps(child), "how": how}
    owner = things.patch(name, {"spec": spec}) if things.exists(name) else things.create(name, spec)
    eventually(lambda: things.get(name).get("status", {}).get("generation") == owner["metadata"]["generation"])
    return owner


@pytest.mark.rule("7.33")
@pytest.mark.kube_version(">=1.27")
def test_colliding_edits_are_reverted_and_unrelated_ones_are_kept(api, things, registry, running):
    def edit(path, operations):
        return api.patch(path, operations, JSON_PATCH, fieldManager="kubectl-edit").ok()

    with running(registry) as operator:
        for title, case in CASES.items():
            name = title.lower().replace(" ", "-")
            path = path_of(case.child, things.namespace, name)
            want(things, name, named(case.child, name))
            before = content(edit(path, case.unrelated))
            assert content(edit(path, case.edit)) != before
            eventually(lambda path=path, before=before: errors(operator) or content(api.get(path).ok()) == before)
            assert errors(operator) == [], title
        operator.quiet()


@pytest.mark.rule("7.33")
def test_a_sidecar_that_needs_a_dropped_volume_is_named_and_kept(api, things, registry, running):
    path = path_of(deployment(), things.namespace)
    sidecar = {"name": "proxy", "image": "proxy:1", "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    with running(registry) as operator:
        want(things, "a", deployment(pod={"volumes": [{"name": "data", "emptyDir": {}}]}))
        before = api.patch(path, [put(f"{POD}/containers/-", sidecar)], JSON_PATCH, fieldManager="mesh").ok()
        things.patch("a", {"spec": {"child": json.dumps(deployment())}})
        assert 'containers[name="proxy"] (set by "mesh")' in eventually(lambda: errors(operator))[0]
    assert content(api.get(path).ok()) == content(before)


@pytest.mark.rule("7.32")
@pytest.mark.parametrize("creator", ["create_only", "create", "OpenAPI-Generator"])
@pytest.mark.full(keep=1)
def test_dropped_fields_leave_a_created_child(api, things, registry, running, creator):
    # Kubernetes 1.20 keeps the defaults of a dropped probe, even in a child that was only applied.
    probe = {"livenessProbe": HTTP} if kube_version() in SpecifierSet(">=1.27") else {}
    old = deployment(ports=[{"containerPort": 80}], env=[{"name": "A", "value": "1"}], **probe)
    old["spec"]["template"]["spec"]["containers"].append({"name": "helper", "image": "helper:1"})
    collection = path_of(old, things.namespace, "")
    fresh = api.post(collection, named(deployment(), "fresh")).ok(201)
    with running(registry) as operator:
        for name in ("at-once", "later"):
            owner = want(things, name, named(old, name), creator if "create" in creator else "nothing")["metadata"]
            if "create" not in creator:
                reference = {"apiVersion": f"{GROUP}/v1", "kind": "Thing", "name": name, "uid": owner["uid"]}
                meta = {"name": name, "ownerReferences": [{**reference, "controller": True}]}
                api.post(collection, {**old, "metadata": meta}, fieldManager=creator).ok(201)
                operator.quiet(0.3)
            created = api.get(f"{collection}/{name}").ok()
            if name == "later":
                want(things, name, named(old, name))
                assert api.get(f"{collection}/{name}").ok()["spec"] == created["spec"]
            want(things, name, named(deployment(), name))
            # What only `cluster.create` has set is an initial value, and not a dropped field.
            expected = created if (creator, name) == ("create", "at-once") else fresh
            assert content(api.get(f"{collection}/{name}").ok()) == content(expected)
    assert errors(operator) == []


def test_a_crd_and_its_objects_are_synced_in_one_run(api, namespace, running):
    registry, plural = opkit.Registry(), unique("parts").replace("-", "")
    crd = definition(plural, plural.capitalize())
    part = manifest(f"{GROUP}/v1", plural.capitalize(), spec={})
    part["metadata"]["namespace"] = namespace
    options = {"field_selector": f"metadata.name={namespace}", "registry": registry}

    @opkit.reconcile("v1", "namespaces", owns=["customresourcedefinitions", (GROUP, "v1", plural)], **options)
    async def reconcile(cluster, trigger):
        if opkit.Trigger.ADDED in trigger:
            with pytest.raises(ValueError, match="precedes its CRD"):
                await cluster.sync([part, crd])
        await cluster.sync([{"apiVersion": "v1", "kind": "List", "items": [crd, part]}])

    try:
        with running(registry) as operator:
            eventually(lambda: operator.watcher.ended("reconcile"))
        assert errors(operator) == []
        api.get(f"/apis/{GROUP}/v1/namespaces/{namespace}/{plural}/web").ok()
    finally:
        api.delete(f"{CRDS}/{crd['metadata']['name']}")
