"""Test that a real server replaces the same children as the simulated one."""

import json

import pytest

import opkit
from tests.support.client import eventually
from tests.support.immutable_cases import KEPT, OWNS, REPLACED, binding

from .test_drift import THINGS, errors, named, path_of

pytestmark = [pytest.mark.rule("13.34"), pytest.mark.kube_version(">=1.27")]


@pytest.fixture
def registry():
    """Declare a controller that syncs the child in `spec.child`, and reports the result for each generation."""
    registry = opkit.Registry()

    @opkit.reconcile(*THINGS, owns=OWNS, registry=registry)
    async def reconcile(body, spec, cluster, patch):
        error = ""
        try:
            await cluster.sync([opkit.recreate(json.loads(spec["child"]))])
        except opkit.Invalid as rejection:
            error = str(rejection)
        patch.status.update(generation=body.metadata["generation"], error=error)

    return registry


def want(things, name, child):
    """Have a child synced, and return the error."""
    spec = {"child": json.dumps(named(child, name))}
    owner = things.patch(name, {"spec": spec}) if things.exists(name) else things.create(name, spec)
    eventually(lambda: things.get(name).get("status", {}).get("generation") == owner["metadata"]["generation"])
    return things.get(name)["status"]["error"]


def uid_of(api, things, name, child):
    return api.get(path_of(child, things.namespace, name)).ok()["metadata"]["uid"]


def test_children_are_replaced_once(api, things, registry, running):
    api.post(f"/api/v1/namespaces/{things.namespace}/serviceaccounts", {"metadata": {"name": "default"}})
    replaced = {}
    with running(registry) as operator:
        for name, (old, new) in REPLACED.items():
            assert want(things, name, old) == ""
            before = uid_of(api, things, name, old)
            assert want(things, name, new) == ""
            replaced[name] = uid_of(api, things, name, new)
            assert replaced[name] != before
        operator.quiet()
    with running(registry) as operator:
        eventually(lambda: len(operator.watcher.calls) >= len(REPLACED))
        operator.quiet()
        assert errors(operator) == []
    assert {name: uid_of(api, things, name, new) for name, (_, new) in REPLACED.items()} == replaced


def test_children_stay_if_their_replacement_could_fail_or_lose_data(api, things, registry, running):
    with running(registry):
        for name, (old, new, reason) in KEPT.items():
            assert want(things, name, old) == ""
            before = uid_of(api, things, name, old)
            assert reason in want(things, name, new)
            assert uid_of(api, things, name, old) == before


@pytest.mark.kube_version(">=1.28")
def test_the_operators_own_binding_stays(api, things, registry, running):
    review = api.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", {}).ok(201)
    subjects = [{"kind": "User", "name": review["status"]["userInfo"]["username"]}]
    with running(registry):
        assert want(things, "own", {**binding("admin"), "subjects": subjects}) == ""
        assert "applies to the operator itself" in want(things, "own", {**binding("edit"), "subjects": subjects})
