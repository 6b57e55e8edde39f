"""Test that a `None` label in a selector is refused, except in a workload's own selector."""

import json
import re

import pydantic
import pytest
from kubernetes import client as k8s

import opkit
from opkit._runtime.children.rules.manifests import check_selectors
from tests.support.drift_cases import manifest

POLICIES = "networkpolicies.networking.k8s.io"
APP = ("apps", "a")
MISSING = {"matchLabels": {"app": "web", "team": None}}


class Selector(pydantic.BaseModel):
    matchLabels: dict[str, str | None] | None = None


class PolicySpec(pydantic.BaseModel):
    podSelector: Selector


@opkit.resource("networking.k8s.io", "v1", "networkpolicies", crd=False, registry=opkit.Registry())
class NetworkPolicy(opkit.Object):
    spec: PolicySpec


def policy(selector):
    return manifest("networking.k8s.io/v1", "NetworkPolicy", spec={"podSelector": selector})


def client_model():
    selector = k8s.V1LabelSelector(match_labels={"app": "web"})
    selector.match_labels["team"] = None
    return k8s.V1NetworkPolicy(
        metadata=k8s.V1ObjectMeta(name="web"), spec=k8s.V1NetworkPolicySpec(pod_selector=selector)
    )


FORMS = {
    "dict": lambda: policy(MISSING),
    "model": lambda: policy(Selector(**MISSING)),
    "typed object": lambda: NetworkPolicy(metadata={"name": "web"}, spec=PolicySpec(podSelector=MISSING)),
    "typed object from a dict": lambda: NetworkPolicy(metadata={"name": "web"}, spec={"podSelector": MISSING}),
    "body of a typed object": lambda: FORMS["typed object"]().body,
    "client model": client_model,
    "loaded": lambda: opkit.load_manifests(json.dumps(policy(MISSING)))[0],
    "list": lambda: {"apiVersion": "v1", "kind": "List", "items": [policy(MISSING)]},
}
VERBS = {
    "sync": lambda cluster, child: cluster.sync([manifest("v1", "ConfigMap"), child]),
    "create_only": lambda cluster, child: cluster.sync([opkit.create_only(child)]),
    "recreate": lambda cluster, child: cluster.sync([opkit.recreate(child)]),
    "apply": lambda cluster, child: cluster.apply(child),
    "create": lambda cluster, child: cluster.create(child),
    "replace": lambda cluster, child: cluster.replace(child),
}


@pytest.mark.parametrize(
    ("verb", "form"), [*((verb, "dict") for verb in VERBS), *(("sync", form) for form in FORMS if form != "dict")]
)
def test_nothing_is_written_or_pruned(registry, event_injector, verb, form):
    @opkit.reconcile("apps.v1.example.com", owns=[POLICIES, "configmaps", "secrets"], registry=registry)
    def reconcile(spec, cluster):
        if spec.get("has_team"):
            # Without the label, the stored child is unchanged, so its apply would be skipped.
            cluster.sync([policy({"matchLabels": {"app": "web"}}), manifest("v1", "Secret")])
        else:
            VERBS[verb](cluster, FORMS[form]())

    op = event_injector(registry)
    op.add(*APP, spec={"has_team": True})
    op.settle()
    writes = len(op.writes())
    op.modify(APP, {"spec": {"has_team": False}})
    op.drain()
    error = op.calls()[-1].error
    assert isinstance(error, ValueError)
    assert "NetworkPolicy web has None in spec.podSelector.matchLabels.team" in str(error)
    assert len(op.writes()) == writes


@pytest.mark.parametrize("verb", VERBS)
def test_a_service_does_not_select_more_pods(registry, event_injector, verb):
    @opkit.reconcile("apps.v1.example.com", owns=["services", "configmaps"], registry=registry)
    def reconcile(cluster):
        spec = {"selector": {"app": "web", "team": None}, "ports": [{"port": 80}]}
        VERBS[verb](cluster, manifest("v1", "Service", spec=spec))

    op = event_injector(registry)
    op.add(*APP)
    op.drain()
    assert "Service web has None in spec.selector.team" in str(op.calls()[-1].error)
    assert not op.exists("services", "web")


@pytest.mark.parametrize(
    ("api_version", "kind", "spec", "path"),
    [
        ("apps/v1", "Deployment", {"selector": MISSING}, None),
        ("batch/v1", "CronJob", {"jobTemplate": {"spec": {"selector": MISSING}}}, None),
        ("example.com/v1", "Gear", {"selector": {"matchLabels": None}}, None),
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition", {"openAPIV3Schema": {"properties": MISSING}}, None),
        ("example.com/v1", "Deployment", {"selector": MISSING}, "spec.selector"),
        ("policy/v1", "PodDisruptionBudget", {"selector": MISSING}, "spec.selector"),
        ("apps/v1", "StatefulSet", {"selector": MISSING, "terms": [{}, {"selector": MISSING}]}, "terms[1].selector"),
    ],
)
def test_only_a_workloads_own_selector_may_lack_a_label(api_version, kind, spec, path):
    body = manifest(api_version, kind, spec=spec)
    if path is None:
        check_selectors(body, "apply")
    else:
        with pytest.raises(ValueError, match=re.escape(f"{path}.matchLabels.team")):
            check_selectors(body, "apply")


@pytest.mark.parametrize(("verb", "part"), [("patch", "spec"), ("patch_status", "status")])
def test_a_typed_object_as_a_patch_removes_no_label(registry, event_injector, verb, part):
    @opkit.resource("example.com", "v1", "gears", registry=opkit.Registry())
    class Gear(opkit.Object):
        spec: PolicySpec
        status: PolicySpec

    @opkit.reconcile("gears.v1.example.com", registry=registry)
    def reconcile(cluster):
        patch = Gear(metadata={"name": "a"}, **{part: PolicySpec(podSelector=MISSING)})
        getattr(cluster, verb)("gears.v1.example.com", "a", None, patch)

    op = event_injector(registry)
    gear = op.add("gears", "a", **{part: {"podSelector": {"matchLabels": {"team": "shop"}}}})
    op.drain()
    assert op.get(gear)[part]["podSelector"]["matchLabels"] == {"app": "web", "team": "shop"}
