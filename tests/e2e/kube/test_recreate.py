"""Test that a real server replaces the same children as the simulated one."""

import itertools
import json

import pytest

import opkit
from tests.support.client import eventually
from tests.support.immutable_cases import KEPT, OWNS, REPLACED, binding, workload

from .test_drift import THINGS, errors, named, path_of
from .test_fence import POLICIES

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


@pytest.mark.kube_version(">=1.30")  # ValidatingAdmissionPolicy
def test_the_denial_of_a_policy_replaces_nothing(api, things, registry, running):
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": ["UPDATE"], "resources": ["deployments"]}
    selector = {"matchLabels": {"kubernetes.io/metadata.name": things.namespace}}
    policy = {
        "matchConstraints": {"resourceRules": [rule], "namespaceSelector": selector},
        "validations": [{"expression": "object.spec == oldObject.spec", "message": "frozen"}],
    }
    meta = {"name": things.namespace}
    api.post(f"{POLICIES}ies", {"metadata": meta, "spec": policy}).ok(201)
    binding = {"policyName": things.namespace, "validationActions": ["Deny"]}
    api.post(f"{POLICIES}ybindings", {"metadata": meta, "spec": binding}).ok(201)
    old = workload("Deployment", "a")
    replicas = itertools.count(2)
    with running(registry):
        assert want(things, "frozen", old) == ""
        before = uid_of(api, things, "frozen", old)
        # The server takes a moment to load the policy.
        error = eventually(lambda: want(things, "frozen", workload("Deployment", "a", replicas=next(replicas))), 30)
        assert "frozen. It is not recreated, because the error names no field" in error
        assert uid_of(api, things, "frozen", old) == before
