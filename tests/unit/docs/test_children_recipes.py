"""Run the recipes of the children guide."""

import re

import pytest

import opkit
from tests.support import ROOT
from tests.support.drift_cases import deployment, manifest

from .blocks import run_block

BLOCKS = re.findall(r"^```python\n(.*?)^```$", (ROOT / "docs/guides/children.md").read_text(), re.DOTALL | re.MULTILINE)


def autoscaler_of(webapp):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "maxReplicas": webapp.spec["maxReplicas"]}
    return manifest("autoscaling/v2", "HorizontalPodAutoscaler", spec=spec)


def migration_of(webapp):
    template = deployment(pod={"restartPolicy": "Never"}, image=webapp.spec["image"])["spec"]["template"]
    return manifest("batch/v1", "Job", spec={"template": template})


def stateful_set_of(webapp):
    return {**deployment({"serviceName": webapp.spec["service"]}), "kind": "StatefulSet"}


HELPERS = {
    "deployment_of": lambda webapp: deployment(),
    **{one.__name__: one for one in (autoscaler_of, migration_of, stateful_set_of)},
}


@pytest.fixture
def recipe(event_injector):
    """Return a function that starts the recipe with this text for one WebApp, and returns the injector."""

    def start(text, **spec):
        (source,) = [one for one in BLOCKS if text in one]
        with opkit.Registry().as_default() as registry:
            run_block(source, {"opkit": opkit, **HELPERS})
        op = event_injector(registry)
        op.add("webapps", "web", spec=spec)
        op.settle()
        return op

    return start


def change(op, resource, **spec):
    op.modify((resource, "web"), {"spec": spec})
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []


def test_an_autoscaled_deployment_keeps_its_size(recipe):
    op = recipe("autoscaler_of", replicas=3)
    steps = [
        ("deployments", {"replicas": 4}, 3),
        ("webapps", {"maxReplicas": 9}, 3),
        ("deployments", {"replicas": 7}, 7),
        ("webapps", {"maxReplicas": None}, 3),
    ]
    for resource, spec, expected in steps:
        change(op, resource, **spec)
        assert op.get("deployments", "web").spec["replicas"] == expected
    assert op.list("horizontalpodautoscalers") == []


def test_a_job_is_replaced_under_a_new_name(recipe):
    op = recipe("hexdigest", image="app:1")
    change(op, "webapps", image="app:2")
    assert [one.spec["template"]["spec"]["containers"][0]["image"] for one in op.list("jobs")] == ["app:2"]


def test_a_stateful_set_is_replaced_under_its_name(recipe):
    op = recipe("stateful_set_of", service="old")
    change(op, "webapps", service="new")
    assert [one.spec["serviceName"] for one in op.list("statefulsets")] == ["new"]
