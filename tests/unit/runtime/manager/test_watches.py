"""Test which watches and polls run as resources and namespaces appear and disappear."""

import asyncio
import dataclasses
import itertools
import logging
import random
import types

import pytest

from opkit import Settings
from opkit._core.api.protocol import Topology, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.counters import Counters
from opkit._core.timing.clock import LoopClock
from opkit._registry.plan.parts import ControllerPlan, Handler, Poll, ResourcePlan, Watched
from opkit._registry.plan.plan import Plan
from opkit._runtime.cache.progress import WatchProgress
from opkit._runtime.controller.grouping import WatchedVersions
from opkit._runtime.manager import watches as watches_module
from opkit._runtime.manager.watches import Watches
from opkit.errors import ApiError

WEBAPPS = Resource("example.com", "v1", "webapps", singular="webapp")
NEWER = dataclasses.replace(WEBAPPS, version="v2")
GADGETS = Resource("example.com", "v1", "gadgets")

ANY, V1, V2 = (ResourceSelector("webapps", "example.com", version) for version in (None, "v1", "v2"))
OWNED = ResourceSelector("gadgets", "example.com")


class ServedResource:
    """Record the calls that a served resource receives."""

    def __init__(self, resource, plans, runtime, kind):
        self.resource, self.plans, self.kind = resource, list(plans), kind
        self.controllers = [types.SimpleNamespace(name=one.name) for plan in self.plans for one in plan.controllers]
        self.reported, self.polls = [], []
        self.progress = WatchProgress()

    def watch(self, options):
        return self

    def follow(self, topology, is_served):
        pass

    def scopes(self, namespaces):
        for namespace in sorted(namespaces, key=str):
            yield WatchScope(self.resource, namespace)

    def move(self, resource):
        self.resource = resource
        self.reported.append(("move", resource.version))

    def drop(self, scope):
        self.reported.append(("drop", scope.namespace))

    def apply(self, scope, batch):
        raise AssertionError("these streams bring nothing")

    def listed(self, scope):
        self.reported.append(("listed", scope.namespace))

    def count(self):
        return 0

    def add_poll(self, poll):
        self.polls.append(poll)

    def remove_poll(self, poll):
        self.polls.remove(poll)


class Reflector:
    """Run until cancelled, then take a moment to stop."""

    def __init__(self, scope, *, on_progress, **_):
        self.scope, self.on_progress, self.has_listed = scope, on_progress, False
        self.is_open = False

    def __str__(self):
        return f"{self.scope.resource.plural} {self.scope.resource.version} {self.scope.namespace}"

    async def run(self):
        OPEN.append(str(self))
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.1)
            OPEN.remove(str(self))

    def is_watching(self):
        return self.has_listed

    def statistics(self):
        return types.SimpleNamespace(listed=self.has_listed)

    def progress(self, has_listed=True):
        self.has_listed = self.is_synced = has_listed
        self.on_progress()


OPEN = []
"""Names of the running watches and polls."""


class Poller:
    def __init__(self, poll, served, runtime):
        self.name = poll.handler.name

    async def run(self):
        OPEN.append(self.name)
        try:
            await asyncio.Event().wait()
        finally:
            OPEN.remove(self.name)


class CacheSync:
    """Record the calls to CacheSync."""

    def __init__(self, runtime):
        self.reported = []

    def __getattr__(self, name):
        return lambda *args: self.reported.append((name, *args))


class Cluster:
    """Yield queued discovery results: topologies, errors, and `None` for a clean end."""

    def __init__(self, clock):
        self.says = asyncio.Queue()
        self.clock, self.asked = clock, []

    async def topology(self, selectors, namespaces, clusterwide):
        self.asked.append(self.clock.now())
        while (said := await self.says.get()) is not None:
            if isinstance(said, Exception):
                raise said
            yield said


class Harness:
    """Run a Watches instance against scripted discovery."""

    def __init__(self, loop, *plans):
        self.loop = loop
        clock = LoopClock(loop)
        self.cluster = Cluster(clock)
        runtime = types.SimpleNamespace(
            loop=loop,
            clock=clock,
            random=random.Random(1),
            settings=Settings(),
            cluster=self.cluster,
            observer=types.SimpleNamespace(on_bug=None),
            counters=Counters(),
        )

        async def make():
            return Watches(Plan(tuple(plans)), runtime, namespaces=frozenset({"*"}), clusterwide=False)

        self.watches = loop.run_until_complete(make())
        self.task = loop.create_task(self.watches.run())

    def serve(self, claims, *namespaces):
        self.say(Topology.of(claims, namespaces or ("ns",)))
        return sorted(OPEN)

    def say(self, *said):
        for one in said:
            self.cluster.says.put_nowait(one)
        self.advance(0.5)

    def advance(self, seconds):
        self.loop.run_until(self.loop.time() + seconds)

    def close(self):
        for task in self.watches.close():
            while not task.done():
                self.advance(0.01)

    def served(self, version=None, resource=WEBAPPS):
        """Return the served resource for this pinned version."""
        return self.watches._served[*resource.kind_key, version]

    def stream(self, name):
        (found,) = (stream for stream in self.watches.streams() if str(stream) == name)
        return found

    def gates(self, verb):
        return [args for reported, *args in self.watches._gates.reported if reported == verb]


@pytest.fixture
def watch(loop, monkeypatch):
    for fake in (ServedResource, Reflector, Poller, CacheSync):
        monkeypatch.setattr(watches_module, fake.__name__, fake)
    monkeypatch.setattr(watches_module, "KindState", lambda runtime: object())
    monkeypatch.setattr(watches_module, "links_of", links_of)
    OPEN.clear()
    harnesses = []  # the event loop holds only weak references to tasks

    def make(*plans):
        harnesses.append(Harness(loop, *(plans or [plan()])))
        return harnesses[-1]

    yield make
    for watched in harnesses:
        watched.task.cancel()
        watched.close()


def handler(name="reconcile"):
    return Handler(lambda: None, name, "", 0, True)


def plan(selector=ANY, owns=(), polls=(), controllers=("reconcile",)):
    made = [ControllerPlan(name, selector, handler(name), owned=tuple(map(Watched, owns))) for name in controllers]
    return ResourcePlan(selector, tuple(made), polls=tuple(Poll(selector, 1, True, handler(name)) for name in polls))


class Link:
    """Record each call to `connect`."""

    connected = []

    def __init__(self, controller, secondary):
        self.controller, self.secondary, self.relation, self.options = controller, secondary, None, None

    def connect(self, runtime):
        self.connected.append((self.controller.name, self.secondary.resource.plural))


def links_of(primary, served):
    for one in primary.plans:
        for planned, controller in zip(one.controllers, primary.controllers, strict=False):
            for owned in planned.owns:
                if (secondary := served(owned)) is not None:
                    yield Link(controller, secondary)


# Watches.


def test_each_namespace_has_its_own_watch(watch):
    watched = watch()
    assert watched.serve({ANY: WEBAPPS}, "a", "b") == ["webapps v1 a", "webapps v1 b"]
    stays = watched.stream("webapps v1 b")
    assert watched.serve({ANY: WEBAPPS}, "b", "c") == ["webapps v1 b", "webapps v1 c"]
    assert watched.stream("webapps v1 b") is stays
    assert watched.served().reported == [("drop", "a")]
    naming = ("example.com", "webapps", None)
    assert watched.gates("forget") == [[naming, WatchScope(WEBAPPS, "a")]]
    assert watched.gates("expect") == [[naming, WatchScope(WEBAPPS, name)] for name in "abc"]


def test_removed_resource_stops_its_watches_and_is_reused_on_return(watch):
    watched = watch(plan(), plan(OWNED))
    both = watched.serve({ANY: WEBAPPS, OWNED: GADGETS})
    before = watched.served()
    assert watched.serve({OWNED: GADGETS}) == ["gadgets v1 ns"]
    assert before.reported == [("drop", "ns")] and not watched.served(resource=GADGETS).reported
    assert watched.serve({ANY: WEBAPPS, OWNED: GADGETS}) == both
    assert watched.served() is before


@pytest.mark.parametrize(("version", "reported"), [("v2", True), ("v1", False)])
def test_version_change_moves_the_resource_without_deleting_objects(watch, caplog, version, reported):
    caplog.set_level(logging.INFO, "opkit.watches")
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    now = dataclasses.replace(WEBAPPS, version=version, shortcuts=frozenset({"web"}))
    assert watched.serve({ANY: now}) == [f"webapps {version} ns"]
    assert watched.served().reported == [("move", version)] and not watched.gates("forget")
    assert bool(caplog.messages) is reported


def test_unchanged_topology_restarts_nothing(watch, caplog):
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    stream = watched.stream("webapps v1 ns")
    watched.serve({ANY: WEBAPPS})
    assert watched.stream("webapps v1 ns") is stream and not watched.served().reported


def test_old_watch_ends_before_the_new_one_starts(watch):
    """Otherwise its last events could arrive after newer ones."""
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    watched.cluster.says.put_nowait(Topology.of({ANY: NEWER}, ["ns"]))
    seen = []
    for _ in range(30):
        watched.advance(0.01)
        seen.append(list(OPEN))
    assert not [one for one in seen if len(one) > 1] and seen[-1] == ["webapps v2 ns"]


def test_each_pinned_version_has_its_own_served_resource(watch):
    watched = watch(plan(V1), plan(V2, controllers=("other",)), plan(OWNED))
    watched.serve({V1: WEBAPPS, V2: NEWER, OWNED: GADGETS})
    first, second, gadgets = watched.served("v1"), watched.served("v2"), watched.served(resource=GADGETS)
    assert first.kind is second.kind is not gadgets.kind
    assert [one.name for one in first.controllers + second.controllers] == ["reconcile", "other"]
    assert watched.serve({V1: WEBAPPS, OWNED: GADGETS}) == ["gadgets v1 ns", "webapps v1 ns"]
    assert second.reported == [("drop", "ns")] and not first.reported


def test_watches_start_in_a_deterministic_order(watch):
    watched = watch(plan(), plan(OWNED))
    watched.serve({ANY: WEBAPPS, OWNED: GADGETS}, "b", "a")
    assert OPEN == ["gadgets v1 a", "gadgets v1 b", "webapps v1 a", "webapps v1 b"]
    assert [str(one) for one in watched.watches.streams()] == OPEN


def test_list_success_and_failure_both_end_the_cache_sync_wait(watch):
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    stream, scope = watched.stream("webapps v1 ns"), WatchScope(WEBAPPS, "ns")
    stream.progress(has_listed=False)
    assert not watched.served().reported and len(watched.gates("settle")) == 1
    stream.progress()
    assert watched.served().reported == [("listed", "ns")]
    assert watched.gates("settle") == [[("example.com", "webapps", None), scope]] * 2


def test_listed_requires_every_watch_to_have_listed(watch):
    watched = watch()
    assert not watched.watches.listed and not watched.watches.is_known
    watched.serve({ANY: WEBAPPS}, "a", "b")
    assert watched.watches.is_known
    watched.stream("webapps v1 a").progress()
    assert not watched.watches.listed
    watched.stream("webapps v1 b").progress()
    assert watched.watches.listed


def test_cache_sync_receives_all_watched_scopes(watch):
    watched = watch()
    watched.serve({ANY: WEBAPPS}, "a", "b")
    ((served, wanted, namespaces),) = watched.gates("set")
    assert list(served.values()) == list(watched.watches) and namespaces == {"a", "b"}
    assert {scope.namespace for _, scope in wanted} == {"a", "b"}


def test_dead_reports_watches_and_polls_that_ended_unexpectedly(watch):
    watched = watch(plan(polls=["fetch"]))
    watched.serve({ANY: WEBAPPS}, "a", "b")
    assert watched.watches.dead() == []
    for task in asyncio.all_tasks(watched.loop):
        if task.get_name() in ("poll fetch", "watch of webapps.v1.example.com in a"):
            task.cancel()
    watched.advance(1)
    assert watched.watches.dead() == ["watch of webapps.v1.example.com in a", "poll fetch"]


def test_close_stops_everything_without_deleting_objects(watch):
    watched = watch(plan(polls=["fetch"]))
    watched.serve({ANY: WEBAPPS}, "a", "b")
    assert len(OPEN) == 3
    watched.close()
    assert not OPEN and not watched.served().reported and watched.gates("stop_waiting") == [[]]
    assert not watched.watches.dead()
    watched.close()


# Secondary resources and polls.


def test_secondary_resources_are_connected_once(watch):
    Link.connected.clear()
    watched = watch(plan(owns=[OWNED], controllers=("one", "other")))
    watched.serve({ANY: WEBAPPS})
    assert not Link.connected and not watched.gates("add_source")
    for claims in ({ANY: WEBAPPS, OWNED: GADGETS}, {ANY: WEBAPPS}, {ANY: WEBAPPS, OWNED: GADGETS}):
        watched.serve(claims)
    assert Link.connected == [("one", "gadgets"), ("other", "gadgets")]
    assert watched.gates("add_source")[0] == [("example.com", "webapps", None), ("example.com", "gadgets", None)]


def test_polls_run_only_while_their_resource_is_served(watch):
    watched = watch(plan(polls=["fetch", "look"]))
    assert watched.serve({ANY: WEBAPPS}) == ["fetch", "look", "webapps v1 ns"]
    first = watched.watches.pollers()
    watched.serve({ANY: WEBAPPS}, "ns", "other")
    assert watched.watches.pollers() == first == watched.served().polls
    assert watched.serve({}) == []
    assert not watched.served().polls and not watched.watches.pollers()
    assert watched.serve({ANY: WEBAPPS}) == ["fetch", "look", "webapps v1 ns"]
    assert watched.served().polls == watched.watches.pollers()


# Lookups.


def test_get_prefers_the_exact_version_and_falls_back_to_the_kind(watch):
    watched = watch(plan(ANY), plan(V1), plan(V2))
    assert watched.watches.get(WEBAPPS) is None
    watched.serve({ANY: WEBAPPS, V1: WEBAPPS, V2: NEWER})
    get = watched.watches.get
    assert get(GADGETS) is None
    assert get(NEWER) is get(NEWER) is watched.served("v2")
    both = get(WEBAPPS)
    assert isinstance(both, WatchedVersions) and both._members == [watched.served(), watched.served("v1")]
    assert len(get(dataclasses.replace(WEBAPPS, version="v3"))._members) == 3
    watched.serve({ANY: NEWER, V1: WEBAPPS, V2: NEWER})
    assert get(WEBAPPS) is watched.served("v1") and len(get(NEWER)._members) == 2


def test_find_prefers_resources_with_controllers(watch):
    watched = watch(plan(V1, controllers=()), plan(ANY), plan(OWNED))
    assert watched.watches.find(ANY) is None
    watched.serve({ANY: WEBAPPS, V1: WEBAPPS, OWNED: GADGETS})
    for selector in (ANY, V1, ResourceSelector("webapp")):
        assert watched.watches.find(selector) is watched.served()
    assert watched.watches.find(OWNED) is watched.served(resource=GADGETS)
    assert watched.watches.find(V2) is None


# Discovery failures.


@pytest.mark.rule("10.4")
def test_401_is_fatal_only_during_the_first_discovery(watch):
    refused = ApiError("who are you", status=401)
    watched = watch()
    watched.say(ApiError("no", status=403))
    assert not watched.task.done()
    watched.advance(60)
    watched.say(refused)
    assert watched.task.exception() is refused
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    watched.say(refused)
    watched.advance(60)
    assert not watched.task.done() and OPEN == ["webapps v1 ns"]


@pytest.mark.rule("10.4")
def test_discovery_failure_and_recovery_are_logged_once(watch, caplog):
    caplog.set_level(logging.INFO, "opkit.watches")
    watched = watch()
    for _ in range(3):
        watched.say(ApiError("down", status=503))
        watched.advance(60)
    assert len(caplog.messages) == 1 and "API discovery failed: 503: down" in caplog.text
    for _ in range(2):
        watched.serve({ANY: WEBAPPS})
    assert caplog.messages[1:] == ["API discovery has recovered."]
    for _ in range(2):
        watched.say(ApiError("down", status=503))
        watched.advance(1)
    assert len(caplog.messages) == 3, "a second trouble is another one"


def test_single_discovery_interruption_is_not_logged(watch, caplog):
    caplog.set_level(logging.INFO, "opkit.watches")
    watched = watch()
    watched.serve({ANY: WEBAPPS})
    watched.say(ApiError("down", status=503))
    watched.advance(60)
    assert watched.serve({ANY: WEBAPPS}) and not caplog.messages


def test_discovery_is_retried_with_backoff(watch):
    watched = watch()
    watched.say(*[ApiError("down", status=503)] * 4)
    watched.advance(100)
    asked = watched.cluster.asked
    pauses = [later - earlier for earlier, later in itertools.pairwise(asked)]
    assert len(pauses) == 4 and pauses == sorted(pauses) and pauses[0] > 0
    watched.say(ApiError("busy", status=429, retry_after=50))
    watched.advance(49)
    assert len(asked) == 5
    watched.advance(2)
    assert len(asked) == 6
    watched.advance(100)
    watched.say(None)
    assert len(asked) == 7
