"""Test which resources discovery reports while the API server starts, fails and changes."""

import asyncio

import pytest

from opkit import Resource
from opkit._client.discovery import Discovery
from opkit._core.api.protocol import Mark
from opkit._core.api.resource import ResourceSelector
from opkit.errors import ApiError, Forbidden, NotFound, Unreachable

VERBS = frozenset({"list", "watch", "get"})
CRDS = Resource(
    "apiextensions.k8s.io",
    "v1",
    "customresourcedefinitions",
    kind="CustomResourceDefinition",
    namespaced=False,
    verbs=VERBS,
)
WEBS = Resource("example.com", "v1", "webs", kind="Web", singular="web", verbs=VERBS)
SELECTORS = frozenset({ResourceSelector.parse("example.com", "v1", "webs")})
DISABLED = {
    "metadata": {"name": "webs.example.com"},
    "spec": {"group": "example.com", "names": {"plural": "webs", "kind": "Web"}, "versions": [{"name": "v1"}]},
}


class FakeServer:
    """Return scripted discovery responses."""

    def __init__(self):
        self.found = {"apiextensions.k8s.io": [CRDS], "example.com": [WEBS], "": []}
        self.definitions = {"webs.example.com": {"spec": {"versions": [{"name": "v1", "served": True}]}}}
        self.get_error = None
        self.batches = asyncio.Queue()
        self.names = asyncio.Queue()
        self.scans = 0

    async def groups(self):
        return list(self.found)

    async def scan(self, group):
        self.scans += 1
        answer = self.found.get(group, [])
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def get(self, resource, name, namespace=None):
        if self.get_error is not None:
            raise self.get_error
        if name not in self.definitions:
            raise NotFound(f"{name} not found", details={"name": name})
        return self.definitions[name]

    async def watch(self, scope, *, since=None, inactivity_timeout=None):
        queue = self.batches if scope.resource.plural == "customresourcedefinitions" else self.names
        while True:
            batch = await queue.get()
            if isinstance(batch, Exception):
                raise batch
            yield batch

    def list_crds(self, *definitions):
        for batch in (Mark.BEGIN_LIST, [("LISTED", one) for one in definitions], Mark.END_LIST):
            self.batches.put_nowait(batch)

    def change(self):
        self.batches.put_nowait([("MODIFIED", {"metadata": {"name": "x"}})])


@pytest.fixture
def follow(monkeypatch):
    """Run a scenario with a fake server and a function that returns the next topology, or None on timeout."""
    monkeypatch.setattr("opkit._client.discovery._SETTLE", 0)
    monkeypatch.setattr("opkit._client.discovery._RESCAN_DELAYS", (0.01,))

    def run(scenario, patterns=frozenset(), clusterwide=True):
        async def main():
            server = FakeServer()
            topologies = Discovery(server).topology(SELECTORS, patterns, clusterwide)

            async def next_one():
                task = asyncio.ensure_future(anext(topologies))
                done, _ = await asyncio.wait({task}, timeout=0.1)
                if done:
                    return task.result()
                task.cancel()
                await asyncio.wait({task})
                return None

            try:
                await scenario(server, next_one)
            finally:
                await topologies.aclose()

        asyncio.run(main())

    return run


@pytest.mark.rule("1.15")
@pytest.mark.parametrize(
    "get_error",
    [
        pytest.param(None, id="the-definition-is-there"),
        pytest.param(ApiError("404 page not found", status=404), id="the-path-is-not-known"),
        pytest.param(NotFound("404 page not found"), id="a-404-about-no-object"),
        pytest.param(Unreachable("no answer"), id="nobody-answers"),
        pytest.param(Forbidden("no"), id="it-must-not-be-asked"),
    ],
)
def test_resource_missing_from_discovery_is_kept_unless_its_crd_is_gone(follow, get_error):
    """A starting API server doesn't yet list all of its resources."""

    async def scenario(server, next_one):
        assert (await next_one()).resources == {WEBS}
        server.found["example.com"], server.get_error = [], get_error
        server.change()
        assert await next_one() is None

    follow(scenario)


@pytest.mark.rule("14.3")
def test_resource_is_kept_until_its_crd_is_deleted(follow):

    async def scenario(server, next_one):
        server.list_crds()
        assert (await next_one()).resources == {WEBS}
        server.found["example.com"], server.definitions = [], {"webs.example.com": DISABLED}
        server.change()
        server.list_crds(DISABLED)
        assert (await next_one()).resources == {WEBS}
        server.definitions = {}
        server.list_crds()
        server.change()
        assert (await next_one()).resources == frozenset()

    follow(scenario)


@pytest.mark.rule("14.3")
def test_kind_whose_crd_serves_no_version_is_not_empty(follow):

    async def scenario(server, next_one):
        server.found["example.com"] = []
        asyncio.get_running_loop().call_later(0.01, server.list_crds, DISABLED)
        (reason,) = (await next_one()).unresolved.values()
        assert "serves no version" in reason

    follow(scenario)


@pytest.mark.rule("13.11")
@pytest.mark.parametrize("may_list", [False, True])
def test_only_a_list_of_namespaces_shows_that_a_match_is_missing(follow, may_list):

    async def scenario(server, next_one):
        server.names.put_nowait(Mark.END_LIST if may_list else Forbidden("no"))
        assert (await next_one()).complete_patterns == ({"team-*"} if may_list else set())

    follow(scenario, frozenset({"team-*"}), clusterwide=False)


@pytest.mark.rule("1.15")
def test_resource_that_appears_later_is_found(follow):

    async def scenario(server, next_one):
        server.found["example.com"] = []
        server.list_crds()
        assert (await next_one()).resources == frozenset()
        server.found["example.com"] = [WEBS]
        assert (await next_one()).resources == {WEBS}

    follow(scenario)


def test_failed_crd_watch_raises_to_the_caller(follow):

    async def scenario(server, next_one):
        await next_one()
        server.batches.put_nowait(Unreachable("cut"))
        with pytest.raises(Unreachable):
            await next_one()

    follow(scenario)


def test_forbidden_crd_watch_is_logged_once_and_tolerated(follow, caplog):

    async def scenario(server, next_one):
        await next_one()
        server.batches.put_nowait(Forbidden("no"))
        assert await next_one() is None

    follow(scenario)
    assert caplog.text.count("can't be watched, so new ones are noticed more slowly") == 1


def test_forbidden_crd_watch_is_no_warning_with_namespaced_rbac(follow, caplog):

    async def scenario(server, next_one):
        await next_one()
        server.batches.put_nowait(Forbidden("no"))
        assert await next_one() is None

    caplog.set_level("INFO")
    follow(scenario, frozenset({"shop"}), clusterwide=False)
    assert [record.levelname for record in caplog.records if "can't be watched" in record.message] == ["INFO"]


def test_namespaces_matching_a_pattern_are_added_and_removed(follow):

    async def scenario(server, next_one):
        def names(type_, *found):
            return [(type_, {"metadata": {"name": name}}) for name in found]

        for batch in (Mark.BEGIN_LIST, names("LISTED", "shop-1", "other"), Mark.END_LIST):
            server.names.put_nowait(batch)
        assert (await next_one()).namespaces == {"shop-1"}
        server.names.put_nowait(names("ADDED", "shop-2", "another"))
        assert (await next_one()).namespaces == {"shop-1", "shop-2"}
        server.names.put_nowait(names("DELETED", "shop-1"))
        assert (await next_one()).namespaces == {"shop-2"}

    follow(scenario, frozenset({"shop-*"}), False)


def test_broken_group_is_logged_and_skipped_when_resolving_a_bare_name(follow, caplog):

    async def main():
        server = FakeServer()
        server.found["broken.example.com"] = ApiError("down", status=503)
        assert await Discovery(server).resolve(ResourceSelector.parse("webs")) == WEBS

    asyncio.run(main())
    assert "The group broken.example.com can't be discovered and is skipped" in caplog.text


def test_ambiguous_name_error_asks_for_the_group(follow):

    async def main():
        server = FakeServer()
        server.found["other.com"] = [Resource("other.com", "v1", "webs", kind="Web", verbs=VERBS)]
        with pytest.raises(ApiError, match="name the group and version too"):
            await Discovery(server).resolve(ResourceSelector.parse("webs"))

    asyncio.run(main())
