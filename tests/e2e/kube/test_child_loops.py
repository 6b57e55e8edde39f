"""Test the warning about a loop through a child on a real server."""

import secrets

import pytest

import opkit
from tests.support.client import eventually
from tests.support.drift_cases import deployment

from .conftest import GROUP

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
    with running(registry) as operator:
        things.create("a", {})
        operator.quiet()
        for number in range(1, 16):
            generation = api.get(path).ok()["metadata"]["generation"]
            if cause == "fight":
                changed = api.patch(f"{path}/scale", {"spec": {"replicas": 5}}, fieldManager="autoscaler")
                generation += 1
            else:
                changed = api.patch(f"{path}/status", {"status": {"collisionCount": number}})
            changed.ok()
            eventually(lambda generation=generation: api.get(path).ok()["metadata"]["generation"] > generation)
    (warning,) = [message for message in caplog.messages if "is in a loop" in message]
    if cause == "fight":
        assert "keeps changing what the handler applies" in warning and "changing: spec.replicas." in warning
    else:
        assert "changing: spec.template.metadata.annotations.checksum." in warning
