"""Test the warning about a loop through a child with a real server's `managedFields`."""

import secrets

import pytest

import opkit
from tests.support.client import eventually
from tests.support.drift_cases import deployment

from .conftest import GROUP

pytestmark = pytest.mark.rule("7.41")

THINGS = (GROUP, "v1", "things")


@pytest.mark.parametrize("cause", ["fight", "manifest"])
def test_loop_is_reported_with_its_field(api, things, running, caplog, cause):
    registry = opkit.Registry()

    @opkit.reconcile(*THINGS, owns=["deployments.apps"], registry=registry)
    async def reconcile(cluster):
        child = deployment()
        child["spec"]["replicas"] = 1
        if cause == "manifest":
            child["spec"]["template"]["metadata"]["annotations"] = {"checksum": secrets.token_hex()}
        await cluster.sync([child])

    path = f"/apis/apps/v1/namespaces/{things.namespace}/deployments/web"
    minor = int(api.get("/version").ok()["gitVersion"].split(".")[1])
    scale = f"{path}/scale" if minor >= 22 else path  # older servers record no manager for that subresource
    with running(registry) as operator:
        things.create("a", {})
        operator.quiet()
        for number in range(1, 16):
            generation = api.get(path).ok()["metadata"]["generation"]
            if cause == "fight":
                changed = api.patch(scale, {"spec": {"replicas": 5}}, fieldManager="autoscaler")
                generation += 1
            else:
                changed = api.patch(f"{path}/status", {"status": {"collisionCount": number}})
            changed.ok()
            eventually(lambda generation=generation: api.get(path).ok()["metadata"]["generation"] > generation)
    (warning,) = [message for message in caplog.messages if "is in a loop" in message]
    if cause == "fight":
        assert "the field manager autoscaler" in warning and "changing: spec.replicas. " in warning
    else:
        assert "changing: spec.template.metadata.annotations.checksum. " in warning
