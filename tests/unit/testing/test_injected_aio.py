"""Test the injected `kubernetes.aio` client in the event injector."""

import pytest

import opkit

aio = pytest.importorskip("kubernetes.aio")

CHILD = {"metadata": {"name": "copy"}, "data": {"color": "red"}}


@pytest.fixture
def registry():
    return opkit.Registry()


def test_the_client_reads_writes_and_stays_open(event_injector, registry):
    colors = []

    @opkit.reconcile("secrets", registry=registry)
    async def reconcile(name, namespace, api: aio.client.ApiClient):
        async with api:
            core = aio.client.CoreV1Api(api)
            await core.create_namespaced_config_map(namespace, {**CHILD, "metadata": {"name": name}})
            colors.append((await core.read_namespaced_config_map(name, namespace)).data["color"])

    op = event_injector(registry)
    for name in "ab":
        op.add("secrets", name)
        op.settle()
    assert colors == ["red", "red"]
    assert [write.verb for write in op.writes()] == ["create", "create"]


@pytest.mark.parametrize(("timeout", "seconds"), [(None, 70), (5.0, 5), ((1.0, 9.0), 9)])
def test_a_request_times_out(event_injector, registry, timeout, seconds):
    errors = []

    @opkit.reconcile("secrets", registry=registry)
    async def reconcile(namespace, api: aio.client.ApiClient):
        try:
            await aio.client.CoreV1Api(api).create_namespaced_config_map(namespace, CHILD, _request_timeout=timeout)
        except TimeoutError as error:
            errors.append(error)

    op = event_injector(registry)
    op.fail("create", "configmaps").delay(100)
    op.add("secrets", "a")
    op.advance(seconds - 1)
    assert not errors
    op.advance(2)
    assert errors
