"""Test the injected `kubernetes.aio` client against kube-apiserver."""

import asyncio

import pytest

import opkit

aio = pytest.importorskip("kubernetes.aio")

pytestmark = pytest.mark.full


def test_the_client_writes_reads_and_watches(own_server):
    registry, seen = opkit.Registry(), []

    @opkit.reconcile("namespaces", field_selector="metadata.name=default", registry=registry)
    async def reconcile(name, api: aio.client.ApiClient):
        core = aio.client.CoreV1Api(api)
        try:
            await core.create_namespaced_secret(name, {"metadata": {"name": "a"}})
            seen.append((await core.read_namespaced_secret("a", name)).type)
            async with aio.watch.Watch() as watch:
                seen.append((await anext(watch.stream(core.list_namespaced_secret, name)))["object"].metadata.name)
        finally:
            operator.stop()

    operator = opkit.Operator(registry=registry, kubeconfig=own_server.kubeconfig)
    asyncio.run(asyncio.wait_for(operator.run(), 60))
    assert seen == ["Opaque", "a"]
