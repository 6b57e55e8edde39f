"""Test children whose Namespace or CRD is a child too, on a real API server."""

import contextlib

import pytest

import opkit
from tests.support.client import Api, eventually

from .conftest import CRDS, GROUP, Running, definition

TEAMS = f"/apis/{GROUP}/v1/teams"
WIDGET = {"apiVersion": f"{GROUP}/v1", "kind": "Widget", "metadata": {"name": "key", "namespace": "default"}}


def namespace_named(name):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def secret_in(namespace):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key", "namespace": namespace}}


@pytest.mark.full
def test_no_child_is_written_that_its_namespace_or_crd_would_endanger(own_server, registry):
    widgets = definition("widgets", "Widget")
    teams = definition("teams", "Team")
    teams["spec"]["scope"] = "Cluster"
    foreign = [namespace_named("theirs"), secret_in("theirs"), widgets, WIDGET]
    children = {
        "sharing": [*foreign, namespace_named("ours"), secret_in("ours")],
        "retaining": [namespace_named("temporary"), opkit.retain(secret_in("temporary"))],
    }
    errors = {}
    owns = ["namespaces", "secrets", "customresourcedefinitions", f"widgets.v1.{GROUP}"]

    @opkit.reconcile(f"teams.v1.{GROUP}", owns=owns, cross_namespace=True, registry=registry)
    async def reconcile(name, cluster):
        try:
            await cluster.sync(children[name])
        except (opkit.AlreadyOwned, ValueError) as error:
            errors[name] = error

    with contextlib.closing(Api(own_server.url, own_server.token, own_server.certificate)) as api:
        api.post("/api/v1/namespaces", namespace_named("theirs")).ok(201)
        api.post(CRDS, widgets).ok(201)
        api.post(CRDS, teams).ok(201)
        eventually(lambda: api.get(TEAMS).status == 200)
        for name in children:
            api.post(TEAMS, {"apiVersion": f"{GROUP}/v1", "kind": "Team", "metadata": {"name": name}}).ok(201)
        with Running(registry, own_server.kubeconfig):
            eventually(lambda: len(errors) == len(children), 60)

        assert isinstance(errors["sharing"], opkit.AlreadyOwned)
        assert "would be deleted with its Namespace temporary" in str(errors["retaining"])
        assert [secret["metadata"]["namespace"] for secret in api.get("/api/v1/secrets").ok(200)["items"]] == ["ours"]
        assert api.get(f"/apis/{GROUP}/v1/widgets").ok(200)["items"] == []
