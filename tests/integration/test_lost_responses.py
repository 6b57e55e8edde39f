"""Test what a handler sees when a write succeeds, its response is lost, and the retry is rejected."""

import asyncio

import kopf
import pytest

import opkit
from opkit.apiserver.embedded import embedded_server
from opkit.simulation.faults import FaultPlan


def counter(name, count, **meta):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **meta}, "data": {"count": count}}


def json_patch(cluster, name, version):
    test = {"op": "test", "path": "/metadata/resourceVersion", "value": version}
    return cluster.patch("configmaps", name, None, [test, {"op": "add", "path": "/data/count", "value": "1"}], "json")


WRITES = {
    "replace": lambda cluster, name, version: cluster.replace(counter(name, "1", resourceVersion=version)),
    "apply": lambda cluster, name, version: cluster.apply(counter(name, "1", resourceVersion=version), force=True),
    "merge patch": lambda cluster, name, version: cluster.patch(
        "configmaps", name, None, counter(name, "1", resourceVersion=version)
    ),
    "json patch": json_patch,
}


@pytest.mark.parametrize("write, name", [*((write, "child") for write in WRITES), ("json patch", "parent")])
def test_a_write_does_not_conflict_with_its_own_first_attempt(write, name, tmp_path):
    registry, faults, errors = opkit.Registry(), FaultPlan(), []
    manifest = tmp_path / "parent.yaml"
    manifest.write_text(str(counter("parent", "0")))

    async def main():
        @opkit.reconcile("configmaps", field_selector="metadata.name=parent", owns=["configmaps"], registry=registry)
        async def reconcile(body, cluster, secondary):
            await cluster.create(counter("child", "0"), owner=body)
            version = (await cluster.get("configmaps", name)).meta["resourceVersion"]
            faults.fail("update" if write == "replace" else "patch", "configmaps").reply_lost()
            try:
                await WRITES[write](cluster, name, version)
            except opkit.ApiError as error:
                errors.append(type(error))
            try:
                secondary("configmaps")
            except opkit.NotSynced as error:
                errors.append(type(error))
            operator.stop()

        async with embedded_server([manifest], faults=faults) as running:
            info = kopf.ConnectionInfo(server=running.server.url, token=running.server.token)
            opkit.login(registry=registry)(lambda **_: info)
            operator = opkit.Operator(registry=registry)
            await asyncio.wait_for(operator.run(), 30)

    asyncio.run(main())
    assert errors == [opkit.Unreachable, opkit.NotSynced]
