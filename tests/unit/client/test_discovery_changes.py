"""Test discovery in virtual time: CRD changes, failed responses and request rates."""

import asyncio
import dataclasses

import pytest

from opkit import Resource
from opkit._client.discovery import Discovery, GroupResources
from opkit._core.api.protocol import Lookups, Mark
from opkit._core.api.resource import ResourceSelector
from opkit.errors import ApiError, Forbidden, NotFound, Unreachable
from tests.support.internals import VirtualLoop

VERBS = frozenset({"list", "watch", "get"})
CRDS = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions", namespaced=False, verbs=VERBS)
V1 = Resource("example.com", "v1", "webs", kind="Web", singular="web", shortcuts=frozenset({"wb"}), verbs=VERBS)
V2 = dataclasses.replace(V1, version="v2")
OLD = dataclasses.replace(V1, preferred=False)
OTHERS = Resource("other.com", "v1", "others", kind="Other", verbs=VERBS)

FLOATING = ResourceSelector.parse("example.com", "webs")
NAMED = ResourceSelector.parse("example.com", "v1", "webs")
OTHER = ResourceSelector.parse("other.com", "v1", "others")


class Server:
    """Return scripted responses and record the time of each request."""

    def __init__(self, loop):
        self.loop = loop
        self.found = {"apiextensions.k8s.io": [CRDS], "example.com": [V1], "other.com": [OTHERS], "": []}
        self.definitions = {"webs.example.com": self.definition("v1"), "others.other.com": self.definition("v1")}
        self.asked = []
        self.watching = {"customresourcedefinitions": self.quiet, "namespaces": self.quiet}
        self.changes = asyncio.Queue()
        self.version = "1"

    @staticmethod
    def definition(*served):
        return {"spec": {"versions": [{"name": name, "served": True} for name in served]}}

    def note(self, what):
        self.asked.append((what, self.loop.time()))

    def count(self, what, since, within=3.0):
        return len([at for name, at in self.asked if name == what and since <= at < since + within])

    async def groups(self):
        self.note("groups")
        return self._answer(self.found.get("groups", list(self.found)))

    async def scan(self, group):
        self.note(group)
        return self._answer(self.found.get(group, []))

    @staticmethod
    def _answer(answer):
        if isinstance(answer, Exception):
            raise answer
        return answer

    async def get(self, resource, name, namespace=None):
        if name not in self.definitions:
            raise NotFound(f"{name} not found", details={"name": name})
        return self._answer(self.definitions[name])

    async def watch(self, scope, *, since=None, inactivity_timeout=None):
        self.note(scope.resource.plural)
        async for batch in self.watching[scope.resource.plural]():
            yield batch

    async def quiet(self):
        async for batch in self.ends():
            yield batch
        while (batch := await self.changes.get()) is not None:  # None: the server ends the watch
            yield self._answer(batch)

    async def ends(self):
        listed = [("LISTED", {"metadata": {"name": "team-a", "resourceVersion": self.version}})]
        for batch in (Mark.BEGIN_LIST, listed, Mark.END_LIST):
            yield batch

    async def slow(self):
        await asyncio.sleep(5)
        async for batch in self.ends():
            yield batch
        await asyncio.Event().wait()

    async def shows(self):
        async for batch in self.ends():
            yield batch
        yield [("MODIFIED", {"metadata": {"name": "team-a", "resourceVersion": str(len(self.asked))}})]

    async def bookmarks(self):
        async for batch in self.ends():
            yield batch
        yield [("BOOKMARK", {"metadata": {"resourceVersion": "7"}})]

    async def odd(self):
        async for batch in self.ends():
            yield batch
        yield [("MODIFIED", None), ("ADDED", []), ("DELETED", {"metadata": 1})]

    async def refuses(self):
        raise Forbidden("no")
        yield

    async def fails(self):
        raise ApiError("broken", status=500)
        yield

    async def too_old(self):
        async for batch in self.ends():
            yield batch
        raise ApiError("too old", status=410)

    def change(self, **found):
        """Change a CRD and the discovery results."""
        self.found.update(found)
        self.changes.put_nowait([("MODIFIED", {"metadata": {"name": "webs.example.com", "resourceVersion": "2"}})])


class Scenario:
    """Run discovery in virtual time and collect the topologies that it yields."""

    def __init__(self, loop):
        self.loop = loop
        self.server = Server(loop)
        self.discovery = Discovery(self.server)
        self.topologies = []
        self.lookups = Lookups()

    def follow(self, *selectors, clusterwide=True, patterns=frozenset()):
        async def run():
            pause = 0.5
            while True:  # retry as the real callers do
                try:
                    async for topology in self.discovery.topology(
                        frozenset(selectors), patterns, clusterwide, self.lookups
                    ):
                        self.topologies.append(topology)
                except ApiError:
                    await asyncio.sleep(pause)
                    pause *= 2

        self.task = self.loop.create_task(run())
        self.go(1)
        return self

    def go(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    @property
    def last(self):
        return {str(one): str(resource) for one, resource in self.topologies[-1].claims.items()}


@pytest.fixture
def scenario():
    loop = VirtualLoop()
    yield Scenario(loop)
    while tasks := asyncio.all_tasks(loop):
        for task in tasks:
            task.cancel()
        loop.run_now()
    loop.close()


@pytest.mark.rule("14.3")
def test_only_selectors_without_a_version_follow_the_preferred_version(scenario):
    one = scenario.follow(FLOATING, NAMED)
    one.server.change(**{"example.com": [OLD, V2]})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v2.example.com", "webs.v1.example.com": "webs.v1.example.com"}


def test_version_without_the_watch_verb_is_not_selected(scenario):
    one = scenario.follow(FLOATING)
    one.server.change(**{"example.com": [OLD, dataclasses.replace(V2, verbs=frozenset({"create"}))]})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}
    one.server.change(**{"example.com": [dataclasses.replace(OLD, verbs=frozenset({"get"})), V2]})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}
    one.server.change(**{"example.com": [dataclasses.replace(V2, verbs=frozenset({"get"}))]})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}, "there is no other; nothing is deleted for that"


def test_change_is_found_when_discovery_lags_behind_the_crd_event(scenario):
    one = scenario.follow(FLOATING)
    one.server.change()
    one.go(1.2)
    one.server.found["example.com"] = [OLD, V2]
    one.go(8)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}


def test_crd_change_between_two_watches_is_found_by_the_relist(scenario):
    one = scenario.follow(FLOATING)
    one.go(60)
    one.server.found["example.com"] = [OLD, V2]
    one.server.changes.put_nowait(None)
    one.go(5)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}, "the same list: there is nothing to look for"
    one.server.version = "9"
    one.server.changes.put_nowait(None)
    one.go(5)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}


@pytest.mark.parametrize(
    "field, value",
    [
        ("subresources", frozenset({"status"})),
        ("verbs", VERBS | {"patch"}),
        ("kind", "Site"),
        ("singular", "site"),
        ("shortcuts", frozenset()),
        ("categories", frozenset({"all"})),
        ("namespaced", False),
        ("preferred", False),
    ],
)
def test_any_change_to_a_resource_yields_a_new_topology(scenario, field, value):
    one = scenario.follow(FLOATING)
    before = len(one.topologies)
    changed = dataclasses.replace(V1, **{field: value})
    one.server.change(**{"example.com": [changed]})
    one.go(1)
    assert len(one.topologies) == before + 1
    (resource,) = one.topologies[-1].resources
    assert resource.shape == changed.shape


@pytest.mark.parametrize("name", ["wb", "Web", "web"])
def test_resource_stays_selected_when_its_alias_is_removed(scenario, name):
    one = scenario.follow(ResourceSelector.parse("example.com", name))
    changed = dataclasses.replace(V2, shortcuts=frozenset(), kind="Site", singular="site")
    one.server.change(**{"example.com": [changed]})
    one.go(1)
    assert [resource.shape for resource in one.topologies[-1].resources] == [changed.shape]


def test_bare_name_does_not_switch_to_a_new_resource_in_another_group(scenario):
    bare = ResourceSelector.parse("webs")
    one = scenario.follow(bare)
    for group in ("", "a.com"):
        one.server.change(**{group: [dataclasses.replace(V1, group=group)]})
        one.go(1)
        assert one.last == {"webs": "webs.v1.example.com"}


def partly(resources, *failed):
    found = GroupResources(resources)
    found.failed = frozenset(failed)
    return found


@pytest.mark.rule("1.15")
@pytest.mark.parametrize(
    "answers",
    [
        pytest.param({"example.com": ApiError("down", status=503)}, id="the-group"),
        pytest.param({"example.com": ApiError("no list of versions", status=502)}, id="garbage"),
        pytest.param({"example.com": partly([], "v1")}, id="its-version"),
        pytest.param({"example.com": partly([dataclasses.replace(V1, version="v1beta1")], "v1")}, id="not-the-other"),
        pytest.param({"groups": ApiError("down", status=503)}, id="the-list-of-groups"),
    ],
)
@pytest.mark.parametrize("selector", [FLOATING, NAMED, ResourceSelector.parse("webs")], ids=str)
def test_discovery_failure_keeps_the_known_resources(scenario, answers, selector):
    one = scenario.follow(selector, OTHER)
    before = one.last
    one.server.definitions["webs.example.com"] = one.server.definition("v1beta1")
    one.server.change(**answers)
    one.go(60)
    assert one.last == before
    one.server.change(**{"other.com": [dataclasses.replace(OTHERS, subresources=frozenset({"status"}))]})
    one.go(1)
    served = {resource.plural: resource for resource in one.topologies[-1].resources}
    assert served["others"].subresources == {"status"} and served["webs"] == V1


def test_failed_group_is_retried_until_it_is_discovered(scenario):
    one = scenario
    one.server.found["example.com"] = ApiError("down", status=503)
    one.follow(FLOATING, OTHER)
    assert one.last == {"others.v1.other.com": "others.v1.other.com"}
    one.server.found["example.com"] = [V1]
    one.go(35)
    assert "webs.example.com" in one.last


def test_selector_without_a_version_survives_a_gap_between_versions(scenario):
    one = scenario.follow(FLOATING)
    one.server.definitions["webs.example.com"] = one.server.definition("v2")
    one.server.change(**{"example.com": []})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}
    one.server.found["example.com"] = [V2]
    one.go(5)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}


def test_version_change_is_polled_for_without_permission_on_crds(scenario):
    """The poll interval is at most 30 s."""
    one = scenario
    one.server.watching["customresourcedefinitions"] = one.server.refuses
    one.server.definitions = {"webs.example.com": Forbidden("no")}
    one.follow(FLOATING)
    one.go(600)
    one.server.found["example.com"] = [V2]
    one.go(31)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}


def test_marking_a_group_stale_triggers_discovery_at_once(scenario):
    one = scenario
    one.server.watching["customresourcedefinitions"] = one.server.refuses
    one.follow(FLOATING)
    one.go(600)
    one.server.found["example.com"] = [V2]
    one.loop.call_soon(one.discovery.mark_stale, "example.com")
    one.go(0.5)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}
    assert str(one.loop.run_until_complete(one.discovery.resolve(FLOATING))) == "webs.v2.example.com"


def test_crd_change_invalidates_the_cache_of_unwatched_groups(scenario):
    one = scenario.follow(OTHER)

    def resolve():
        return str(one.loop.run_until_complete(one.discovery.resolve(FLOATING)))

    assert resolve() == "webs.v1.example.com"
    one.server.change(**{"example.com": [OLD, V2]})
    one.go(1)
    assert resolve() == "webs.v2.example.com"


def test_crd_watch_starts_when_permission_is_granted_later(scenario):
    one = scenario
    one.server.watching["customresourcedefinitions"] = one.server.refuses
    one.follow(FLOATING)
    one.go(100)
    one.server.watching["customresourcedefinitions"] = one.server.quiet
    one.go(40)
    one.server.change(**{"example.com": [V2]})
    one.go(0.5)
    assert one.last == {"webs.example.com": "webs.v2.example.com"}


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("plural", ["customresourcedefinitions", "namespaces"])
@pytest.mark.parametrize("how", ["ends", "shows", "bookmarks", "odd", "refuses", "fails", "too_old"])
def test_failing_or_short_watches_back_off(scenario, plural, how):
    one = scenario
    one.server.watching[plural] = getattr(one.server, how)
    one.follow(FLOATING, clusterwide=False, patterns=frozenset({"team-*"}))
    one.go(300)
    assert not one.task.done()
    times = [at for name, at in one.server.asked if name == plural]
    assert max(one.server.count(plural, at) for at in times) <= 10
    assert one.server.count(plural, 200, 100) <= 8
    assert max(one.server.count("example.com", at) for _, at in one.server.asked) <= 10


def test_rapid_crd_changes_are_coalesced(scenario):
    one = scenario.follow(FLOATING)

    async def flap():
        while True:
            one.server.change()
            await asyncio.sleep(0.05)

    one.loop.create_task(flap())
    one.go(60)
    assert max(one.server.count("example.com", at) for _, at in one.server.asked if at > 5) <= 10


@pytest.mark.parametrize("answer", [ApiError("down", status=503), ApiError("no list", status=502), []])
@pytest.mark.full(keep=1)
def test_discovery_requests_are_rate_limited(scenario, answer):
    one = scenario.follow(FLOATING)
    one.server.found["example.com"] = answer

    async def keep_marking_stale():
        while True:
            one.discovery.mark_stale("example.com")
            try:
                await one.discovery.resolve(ResourceSelector.parse("example.com", "gizmos"))
            except ApiError:
                pass
            await asyncio.sleep(0.01)

    one.loop.create_task(keep_marking_stale())
    one.go(60)
    assert max(one.server.count("example.com", at) for _, at in one.server.asked) <= 10
    assert one.server.count("example.com", 50) <= 4


def test_failed_namespace_relist_keeps_the_known_namespaces(scenario):
    one = scenario
    watches = iter([one.server.ends])
    one.server.watching["namespaces"] = lambda: next(watches, one.server.fails)()
    one.follow(FLOATING, clusterwide=False, patterns=frozenset({"team-*"}))
    one.go(100)
    assert one.topologies[-1].namespaces == {"team-a"} and len(one.topologies) == 1
    assert one.server.count("namespaces", 0, 100) > 3


@pytest.mark.rule("1.15")
@pytest.mark.parametrize("wakes", ["the-definitions", "no-right-to-them", "a-path-that-is-not-known", "nobody"])
@pytest.mark.parametrize("is_first", [True, False], ids=["at-the-start", "after-an-outage"])
def test_no_topology_is_yielded_before_namespaces_are_listed(scenario, wakes, is_first):
    """Without the namespaces, all objects of a resource would be treated as deleted."""
    one = scenario
    one.server.watching["namespaces"] = one.server.slow
    if not is_first:
        one.follow(FLOATING, clusterwide=False, patterns=frozenset({"team-*"}))
        one.go(10)
        one.server.changes.put_nowait(Unreachable("cut"))
        one.server.version = "9" if wakes == "the-definitions" else "1"
    if wakes == "no-right-to-them":
        one.server.watching["customresourcedefinitions"] = one.server.refuses
    if is_first:
        one.follow(FLOATING, clusterwide=False, patterns=frozenset({"team-*"}))
    one.go(2)
    if wakes == "a-path-that-is-not-known":
        one.loop.call_soon(one.discovery.mark_stale, "example.com")
    one.go(20)
    assert {topology.namespaces for topology in one.topologies} == {frozenset({"team-a"})}


@pytest.mark.rule("1.15")
def test_brief_403_after_a_server_restart_keeps_the_namespaces(scenario):
    """A starting API server responds before it has loaded its RBAC rules."""
    one = scenario
    watches = iter([one.server.slow, one.server.refuses])
    one.server.watching["namespaces"] = lambda: next(watches, one.server.slow)()
    one.follow(FLOATING, clusterwide=False, patterns=frozenset({"team-*", "shop"}))
    one.go(10)
    one.server.changes.put_nowait(Unreachable("cut"))
    one.go(20)
    assert all("team-a" in topology.namespaces for topology in one.topologies)


@pytest.mark.parametrize("ending", [None, Unreachable("reset by a load balancer")], ids=["timeout", "reset"])
def test_quiet_watches_resume_without_lists_or_discovery(scenario, ending):
    versions = []

    async def watch(scope, *, since=None, inactivity_timeout=None):
        versions.append(since)
        if since is None:
            async for batch in scenario.server.bookmarks():
                yield batch
        yield ()
        await asyncio.sleep(60)
        if ending:
            raise ending

    scenario.server.watch = watch
    scenario.follow(ResourceSelector.parse("webs"), clusterwide=False, patterns=frozenset({"team-*"})).go(59)
    scenario.server.asked.clear()
    scenario.go(900)
    assert scenario.server.asked == [] and versions[:2] == [None, None] and set(versions[2:]) == {"7"}


def test_a_broken_group_that_no_handler_needs_is_not_polled(scenario):
    scenario.server.found["other.com"] = ApiError("metrics-server is down", status=503)
    scenario.follow(ResourceSelector.parse("webs")).go(900)
    assert scenario.server.count("other.com", 0, 901) == 1 and scenario.last == {"webs": str(V1)}


def test_without_permission_on_crds_only_the_served_groups_are_polled(scenario):
    scenario.server.watching["customresourcedefinitions"] = scenario.server.refuses
    scenario.follow(ResourceSelector.parse("webs")).go(900)
    assert {name for name, at in scenario.server.asked if at > 60} == {"customresourcedefinitions", "example.com"}


@pytest.mark.parametrize("is_watched", [False, True])
@pytest.mark.parametrize(
    ("crd", "status"),
    [
        pytest.param(Server.definition("v1"), 503, id="served"),
        pytest.param(NotFound("unknown path"), 503, id="unconfirmed"),
        pytest.param(NotFound("gone", details={"name": "webs.example.com"}), 404, id="deleted"),
        pytest.param(Forbidden("no"), 404, id="only Roles"),
    ],
)
def test_a_known_kind_that_discovery_omits_is_checked_against_its_crd(scenario, is_watched, crd, status):
    if is_watched:
        scenario.follow(NAMED)
    else:
        scenario.loop.run_until_complete(scenario.discovery.resolve(FLOATING))
    scenario.server.found["example.com"] = []
    scenario.server.definitions["webs.example.com"] = crd
    scenario.loop.call_soon(scenario.discovery.mark_stale, "example.com")
    with pytest.raises(ApiError) as raised:
        scenario.loop.run_until_complete(scenario.discovery.resolve(FLOATING))
    assert raised.value.status == status


@pytest.mark.rule("13.39")
def test_a_lookup_scans_only_its_own_group_and_then_follows_its_crd(scenario):
    one = scenario.follow(OTHER)
    one.go(100)
    one.server.asked.clear()
    one.lookups.add("first", FLOATING)
    one.go(0)
    one.lookups.add("second", NAMED)
    one.go(100)
    assert [what for what, _ in one.server.asked] == ["example.com"]
    assert one.topologies[-1].answered == {"first", "second"}

    one.server.change(**{"example.com": [OLD, V2]})
    one.go(1)
    assert one.last["webs.example.com"] == "webs.v2.example.com"
    one.lookups.remove("first")
    one.go(0)
    assert "webs.example.com" not in one.last


@pytest.mark.rule("13.39")
def test_a_lookup_whose_group_hangs_delays_nothing_else(scenario, mocker):
    one, scan = scenario.follow(FLOATING), scenario.server.scan

    async def hang_or_scan(group):
        if group == "slow.com":
            await asyncio.sleep(15)
            raise ApiError("no response", status=504)
        return await scan(group)

    mocker.patch.object(one.server, "scan", hang_or_scan)
    slow = ResourceSelector("things", "slow.com")
    one.lookups.add("slow", slow)
    one.go(1)
    one.lookups.add("other", OTHER)
    one.server.change(**{"example.com": [OLD, V2]})
    one.go(1)
    assert one.last == {"webs.example.com": "webs.v2.example.com", "others.v1.other.com": "others.v1.other.com"}
    assert one.topologies[-1].answered == {"other"}

    one.go(15)
    one.server.change()
    one.go(1)
    assert one.topologies[-1].lookup_errors[slow].status == 503


def test_a_lookup_is_polled_for_without_a_crd_event(scenario):
    one = scenario.follow(OTHER)
    one.go(100)
    one.server.found["example.com"] = []
    one.lookups.add("late", FLOATING)
    one.go(1)
    one.server.found["example.com"] = [V1]
    one.go(30)
    assert "webs.example.com" in one.last


@pytest.mark.rule("13.39")
def test_many_missing_groups_need_one_request_and_log_nothing(scenario, caplog):
    one = scenario.follow(OTHER)
    one.go(100)
    one.server.asked.clear()
    for number in range(300):
        one.lookups.add(number, ResourceSelector("things", f"group{number}.com"))
    one.lookups.add("real", FLOATING)
    one.go(1)
    assert [what for what, _ in one.server.asked] == ["groups", "example.com"]
    assert [error.status for error in one.topologies[-1].lookup_errors.values()] == [404] * 300
    assert "webs.example.com" in one.last and not caplog.text


def test_a_lookup_stays_answered_while_discovery_starts_again(scenario):
    one = scenario.follow(OTHER)
    one.lookups.add("web", FLOATING)
    one.go(1)
    one.server.change()
    one.go(0)
    one.server.found["other.com"] = Unreachable("gone")
    seen = len(one.topologies)
    one.go(0.3)
    one.server.found["other.com"] = [OTHERS]
    one.go(5)
    assert one.topologies[seen:] and all(FLOATING in topology.claims for topology in one.topologies[seen:])


def test_a_wildcard_is_polled_for_and_keeps_its_kinds_without_permission_on_crds(scenario):
    one = scenario
    one.server.watching["customresourcedefinitions"] = one.server.refuses
    one.server.definitions = {"webs.example.com": Forbidden("no")}
    one.server.found["example.com"] = []
    one.follow(ResourceSelector("*", "example.com"))
    one.go(600)
    assert one.last == {}
    one.server.found["example.com"] = [V1]
    one.go(31)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}
    one.server.found["example.com"] = []
    one.go(600)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}


def test_a_wildcard_drops_a_kind_only_once_its_crd_is_gone_and_is_not_polled(scenario):
    one = scenario
    one.follow(ResourceSelector("*", "example.com"))
    one.go(600)
    one.server.change(**{"example.com": []})
    one.go(600)
    assert one.last == {"webs.example.com": "webs.v1.example.com"}
    del one.server.definitions["webs.example.com"]
    one.server.change()
    one.go(600)
    assert one.last == {}
    assert one.server.count("example.com", one.loop.time() - 300, within=300) == 0
