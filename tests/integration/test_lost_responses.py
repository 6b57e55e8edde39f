"""Test what a handler sees when a write succeeds, its response is lost, and the retry is rejected."""

import asyncio

import kopf
import pytest

import opkit
from opkit._apiserver.embedded.server import embedded_server
from opkit._apiserver.faults import FaultPlan


def counter(name, count, **meta):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **meta}, "data": {"count": count}}


def labelled(name, version):
    return counter(name, "0", resourceVersion=version, labels={"a": "b"})


def json_patch(cluster, name, version):
    test = {"op": "test", "path": "/metadata/resourceVersion", "value": version}
    return cluster.patch("configmaps", name, None, [test, {"op": "add", "path": "/data/count", "value": "1"}], "json")


async def adopt(cluster, name, version):
    await cluster.apply(labelled(name, version), owner=await cluster.get("configmaps", "parent"), adopt=True)


WRITES = {
    "replace": lambda cluster, name, version: cluster.replace(counter(name, "1", resourceVersion=version)),
    "apply": lambda cluster, name, version: cluster.apply(labelled(name, version)),
    "merge patch": lambda cluster, name, version: cluster.patch(
        "configmaps", name, None, counter(name, "1", resourceVersion=version)
    ),
    "json patch": json_patch,
    "adopt": adopt,
}


def errors_of(write, name, inject, tmp_path):
    """Return the types of the errors of a write to a ConfigMap, and of the `secondary()` call after it."""
    registry, faults, errors = opkit.Registry(), FaultPlan(), []
    manifest = tmp_path / "counters.yaml"
    manifest.write_text(f"{counter('parent', '0')}\n---\n{counter('other', '0')}")

    async def main():
        @opkit.reconcile("configmaps", field_selector="metadata.name=parent", owns=["configmaps"], registry=registry)
        async def reconcile(cluster, secondary):
            version = (await cluster.get("configmaps", name)).meta["resourceVersion"]
            for verb in ("update", "patch"):
                inject(faults.fail(verb, "configmaps"))
            try:
                await write(cluster, name, version)
            except opkit.ApiError as error:
                errors.append(type(error))
            try:
                secondary("configmaps")
            except opkit.NotSynced as error:
                errors.append(type(error))
            operator.stop()

        async with embedded_server([manifest], faults=faults, collect_garbage=False) as running:
            info = kopf.ConnectionInfo(server=running.server.url, token=running.server.token)
            opkit.login(registry=registry)(lambda **_: info)
            operator = opkit.Operator(registry=registry, settings=opkit.Settings(name="opkit"))
            await asyncio.wait_for(operator.run(), 30)

    asyncio.run(main())
    return errors


@pytest.mark.rule("7.14")
@pytest.mark.parametrize("write, name", [*((write, "other") for write in WRITES), ("json patch", "parent")])
def test_a_write_does_not_conflict_with_its_own_first_attempt(write, name, tmp_path):
    errors = errors_of(WRITES[write], name, lambda failure: failure.reply_lost(), tmp_path)
    assert errors == [opkit.Unreachable, opkit.NotSynced]


@pytest.mark.parametrize(
    "write, error",
    [
        (lambda cluster, name, _: cluster.apply(counter(name, "1")), opkit.Conflict),
        (lambda cluster, name, _: cluster.patch("configmaps", name, None, {"data": {"a b": ""}}), opkit.Invalid),
    ],
)
def test_other_rejections_of_a_retry_keep_their_type(write, error, tmp_path):
    assert errors_of(write, "other", lambda failure: failure.once(503), tmp_path)[0] is error
