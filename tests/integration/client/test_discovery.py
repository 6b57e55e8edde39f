"""Test resolving resources through discovery, including unusual entries."""

import asyncio

import pytest

from opkit._client import connection
from opkit._core.api.resource import ResourceSelector
from opkit.errors import NotFound
from tests.integration.client.scripted import ScriptedServer, json_answer, status_answer


def resource(plural, kind, verbs=("list", "watch", "get"), **fields):
    entry = {"name": plural, "kind": kind, "singularName": kind.lower(), "namespaced": True, **fields}
    return {**entry, "verbs": list(verbs)} if verbs is not None else entry


def serve(server, groups, core=()):
    """Serve discovery for {group: {version: [resources] or a status code}}. The first version is preferred."""
    server.on("GET", "/api", json_answer({"versions": ["v1"]}))
    server.on("GET", "/api/v1", json_answer({"resources": list(core)}))
    listed = []
    for group, versions in groups.items():
        named = [{"groupVersion": f"{group}/{version}", "version": version} for version in versions]
        listed.append({"name": group, "versions": named, "preferredVersion": named[0]})
        server.on("GET", f"/apis/{group}", json_answer(listed[-1]))
        for version, resources in versions.items():
            answer = status_answer(resources) if isinstance(resources, int) else json_answer({"resources": resources})
            server.on("GET", f"/apis/{group}/{version}", answer)
    server.on("GET", "/apis", json_answer({"groups": listed}))


@pytest.fixture
def resolve(monkeypatch):
    """Return a function that resolves a resource name against scripted discovery."""
    monkeypatch.setitem(connection.Connection.request.__kwdefaults__, "backoffs", ())

    def run(words, groups, core=()):
        async def main():
            async with asyncio.timeout(20), ScriptedServer() as server:
                serve(server, groups, core)
                cluster = await server.cluster()
                return await cluster.resolve(ResourceSelector.parse(*words))

        return asyncio.run(main())

    return run


def test_kind_served_only_in_a_non_preferred_version_is_found(resolve):
    groups = {"e.io": {"v1": [resource("gadgets", "Gadget")], "v1alpha1": [resource("widgets", "Widget")]}}
    assert resolve(("e.io", "widgets"), groups).version == "v1alpha1"


def test_preferred_version_wins_if_it_serves_the_kind(resolve):
    groups = {"e.io": {"v2": [resource("widgets", "Widget")], "v1": [resource("widgets", "Widget")]}}
    assert resolve(("widgets",), groups).version == "v2"


def test_explicit_version_overrides_the_preferred_one(resolve):
    groups = {"e.io": {"v2": [resource("widgets", "Widget")], "v1": [resource("widgets", "Widget")]}}
    assert resolve(("e.io/v1", "widgets"), groups).version == "v1"


def test_broken_group_is_logged_and_skipped(resolve, caplog):
    groups = {"broken.io": {"v1": 503}, "e.io": {"v1": [resource("widgets", "Widget")]}}
    assert resolve(("widgets",), groups).group == "e.io"
    assert "broken.io" in caplog.text


def test_unserved_resource_raises_not_found_and_mentions_the_crd(resolve):
    with pytest.raises(NotFound, match="CustomResourceDefinition"):
        resolve(("gizmos",), {"e.io": {"v1": [resource("widgets", "Widget")]}})


@pytest.mark.parametrize(
    "odd",
    [
        resource("odd", "Odd", verbs=None),
        resource("odd", "Odd", verbs=()),
        resource("odd", "Odd", singularName=""),
        resource("odd/status", "Odd"),
        resource("odd", "Odd", shortNames=None, categories=None),
        {"kind": "Odd"},
        None,
    ],
    ids=["no verbs", "empty verbs", "no singular", "only a subresource", "nulls", "no name", "nothing"],
)
def test_malformed_entries_do_not_hide_other_resources(resolve, odd):
    assert resolve(("widgets",), {"e.io": {"v1": [odd, resource("widgets", "Widget")]}}).plural == "widgets"


def test_subresources_are_discovered(resolve):
    found = resolve(
        ("widgets",), {"e.io": {"v1": [resource("widgets", "Widget"), resource("widgets/status", "Widget")]}}
    )
    assert found.subresources == {"status"}


@pytest.mark.parametrize("verbs, served", [(("list", "watch"), True), (("list",), False), (("create",), False)])
def test_resource_without_list_and_watch_verbs_is_logged_and_skipped(monkeypatch, caplog, verbs, served):

    async def main():
        async with asyncio.timeout(20), ScriptedServer() as server:
            serve(server, {"e.io": {"v1": [resource("widgets", "Widget", verbs=verbs)]}})
            cluster = await server.cluster()
            wanted = frozenset({ResourceSelector.parse("widgets")})
            async for topology in cluster.topology(wanted, frozenset(), clusterwide=True):
                return {found.plural for found in topology.resources}

    assert asyncio.run(main()) == ({"widgets"} if served else set())
    assert ("can't be listed and watched" in caplog.text) is not served
