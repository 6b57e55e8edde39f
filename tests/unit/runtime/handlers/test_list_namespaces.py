"""Test which namespaces `cluster.list` covers."""

import pytest

import opkit

APPS = "apps.v1.example.com"


def test_a_namespace_contradicts_all_namespaces(event_injector, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(cluster):
        await cluster.list("secrets", "default", all_namespaces=True)

    op = event_injector(registry)
    op.add("apps", "a")
    op.drain()
    assert "remove one" in str(op.calls()[0].error)


@pytest.mark.rule("7.18")
@pytest.mark.parametrize("role", ["reconcile", "validate", "poll"])
def test_the_default_is_the_objects_namespace(event_injector, registry, role):
    seen = []

    def look(cluster):
        for options in ({}, {"namespace": "other"}, {"all_namespaces": True}):
            seen.append([secret.namespace for secret in cluster.list("secrets", **options)])
        seen.append([node.name for node in cluster.list("nodes")])

    opkit.reconcile(APPS, registry=registry)(look if role == "reconcile" else lambda: None)
    if role == "validate":
        opkit.validate(APPS, registry=registry)(look)
    if role == "poll":
        opkit.poll(of=APPS, interval=60, each=True, registry=registry)(look)
    op = event_injector(registry)
    op.add("secrets", "login")
    op.add("secrets", "login", "other")
    op.add("nodes", "worker")
    op.add("apps", "a")
    op.advance(10)
    assert seen[:4] == [["default"], ["other"], ["default", "other"], ["worker"]]


@pytest.mark.rule("7.18")
def test_a_cluster_scoped_objects_handler_lists_all_namespaces(event_injector, registry):

    @opkit.reconcile("nodes", registry=registry)
    async def reconcile(cluster, patch):
        patch.spec["providerID"] = str(len(await cluster.list("secrets")))

    op = event_injector(registry)
    op.add("secrets", "login")
    op.add("secrets", "login", "other")
    node = op.add("nodes", "worker")
    op.settle()
    assert op.get(node).spec["providerID"] == "2"
