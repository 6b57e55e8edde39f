"""Test which namespaces `cluster.list` covers, and its warning."""

import pytest

import opkit

APPS = "apps.v1.example.com"
FIX = "or all_namespaces=True"


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("primary", "listed", "options", "count", "warnings"),
    [
        (APPS, "secrets", {}, 2, 1),
        (APPS, "secrets", {"all_namespaces": True}, 2, 0),
        (APPS, "secrets", {"namespace": "staging"}, 1, 0),
        (APPS, "secrets", {"all_namespaces": False}, 0, 0),
        (APPS, "nodes", {}, 0, 0),
        ("nodes", "secrets", {}, 2, 0),
    ],
)
@pytest.mark.old_defaults
def test_only_an_implied_list_of_all_namespaces_warns(
    event_injector, registry, caplog, primary, listed, options, count, warnings
):
    counts = []

    @opkit.reconcile(primary, registry=registry)
    def reconcile(cluster):
        counts.append(len(cluster.list(listed, **options)))

    op = event_injector(registry)
    for name in ("staging", "production"):
        op.add("secrets", "password", name)
        op.add(primary, name)
    op.drain()
    assert counts == [count, count]
    assert caplog.text.count(FIX) == warnings


@pytest.mark.parametrize("decorator", [opkit.finalizer, opkit.delete])
@pytest.mark.old_defaults
def test_a_cleanup_warns_too(event_injector, registry, caplog, decorator):
    opkit.reconcile(APPS, registry=registry)(lambda: None)

    @decorator(APPS, registry=registry)
    async def clean_up(cluster):
        await cluster.list("secrets")

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    op.delete(app)
    op.drain()
    assert caplog.text.count(FIX) == 1
    assert "App default/a. To list only those, declare opkit.use_defaults" in caplog.text


def test_a_namespace_contradicts_all_namespaces(event_injector, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(cluster):
        await cluster.list("secrets", "default", all_namespaces=True)

    op = event_injector(registry)
    op.add("apps", "a")
    op.drain()
    assert "remove one" in str(op.calls()[0].error)


@pytest.mark.rule("25.6")
@pytest.mark.parametrize("role", ["reconcile", "validate", "poll"])
def test_the_declared_default_is_the_objects_namespace(event_injector, registry, caplog, role):
    opkit.use_defaults("0.4", registry)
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
    assert FIX not in caplog.text


@pytest.mark.rule("25.6")
def test_a_cluster_scoped_objects_handler_still_lists_all_namespaces(event_injector, registry):
    opkit.use_defaults("0.4", registry)

    @opkit.reconcile("nodes", registry=registry)
    async def reconcile(cluster, patch):
        patch.spec["providerID"] = str(len(await cluster.list("secrets")))

    op = event_injector(registry)
    op.add("secrets", "login")
    op.add("secrets", "login", "other")
    node = op.add("nodes", "worker")
    op.settle()
    assert op.get(node).spec["providerID"] == "2"
