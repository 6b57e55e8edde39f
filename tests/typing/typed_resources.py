"""Check the types of typed resources. This file is checked by mypy and pyright, and never run."""

from typing import assert_type

from kubernetes.client import V1ConfigMap
from pydantic import BaseModel

import opkit


class Spec(BaseModel):
    replicas: int = 1


class Status(BaseModel):
    ready: int = 0


@opkit.resource("example.com", "v1", "webapps", columns=[opkit.column("Ready", ".status.ready", type="integer")])
@opkit.schema.rule("self.spec.replicas < 10", message="too many")
class WebApp(opkit.Object):
    spec: Spec
    status: Status | None = None


@opkit.reconcile(WebApp, owns=["deployments", WebApp])
async def reconcile(webapp: WebApp, spec: Spec, patch: opkit.Patch, cluster: opkit.Cluster, event: opkit.Event) -> None:
    assert_type(webapp.spec.replicas, int)
    assert_type(webapp.status, Status | None)
    assert_type(webapp.name, str)
    patch.status = Status(ready=spec.replicas)
    assert_type(patch.edit_status(Status), Status)
    assert_type(await cluster.get(WebApp, "shop"), WebApp)
    assert_type(await cluster.list(WebApp), list[WebApp])
    assert_type(await cluster.get("pods", "shop"), opkit.Body)
    assert_type(await cluster.get(WebApp, "shop", missing_ok=True), WebApp | None)
    assert_type(await cluster.get("pods", "shop", missing_ok=spec.replicas > 0), opkit.Body | None)
    assert_type(await cluster.get(WebApp, "shop", subresource="scale"), opkit.Body)
    assert_type(await cluster.get(WebApp, "shop", subresource="scale", missing_ok=True), opkit.Body | None)
    assert_type(await cluster.logs("shop", tail_lines=10), str)
    await cluster.create({"kind": "Pod"}, owner=webapp)
    await cluster.apply(V1ConfigMap(), owner=V1ConfigMap())
    await cluster.patch("configmaps", "shop", None, V1ConfigMap())
    event("Seen", "It is there.", about=webapp)


@opkit.finalizer(WebApp)
def cleanup(spec: Spec | None, cluster: opkit.BlockingCluster) -> None:
    assert_type(cluster.get(WebApp, "shop"), WebApp)
    assert_type(cluster.get(WebApp, "shop", missing_ok=True), WebApp | None)
    assert_type(cluster.get("pods", "shop", missing_ok=True), opkit.Body | None)
    assert_type(cluster.get(WebApp, "shop", subresource="scale"), opkit.Body)
    assert_type(cluster.logs("shop"), str)
    assert_type(cluster.list("pods"), list[opkit.Body])
    assert_type(cluster.sync([{"kind": "Pod"}, opkit.create_only({"kind": "Job"})]), list[opkit.Body])


@opkit.references(opkit.watch(WebApp, metadata_only=True), of=WebApp)
def peer(webapp: WebApp) -> str:
    return webapp.name


def read_secondaries(secondary: opkit.Secondary, name: str | None) -> None:
    assert_type(secondary("pods"), list[opkit.Body])
    assert_type(secondary("pods", name), opkit.Body | None)
    assert_type(secondary(WebApp), list[WebApp])
    assert_type(secondary(WebApp, "shop", "default"), WebApp | None)


async def send_built(spec: Spec, cluster: opkit.Cluster, blocking: opkit.BlockingCluster) -> None:
    webapp = WebApp(metadata={"name": "shop"}, spec=spec)
    assert_type(await cluster.sync([webapp, opkit.create_only(webapp)]), list[opkit.Body])
    assert_type(await cluster.create(webapp), opkit.Body)
    assert_type(blocking.apply(webapp), opkit.Body)
