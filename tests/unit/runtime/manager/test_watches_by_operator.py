"""Test discovery, watch lifetimes and resource lookups in a running operator."""

import asyncio
import dataclasses
import logging

import pytest

import opkit
from opkit._core.api.resource import ResourceSelector
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.sources.polling import Poller
from tests.support.internals import SimulatedCluster, permissive_crd

PRIMARY = ("example.com", "v1", "webs")
DEFINITIONS = ("apiextensions.k8s.io", "v1", "customresourcedefinitions")


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def op(event_injector, registry):
    """Return an unstarted operator with one controller."""

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile():
        pass

    return event_injector(registry)


def watches(op):
    return op._process.operator._watches


# Discovery.


DOWN = opkit.ApiError("down", status=500)


@pytest.fixture
def discovery(monkeypatch):
    """Return a list of (responds, error) pairs that script the next discovery attempts; later ones succeed."""
    original, story = SimulatedCluster.topology, []

    async def topology(self, *args):
        answers, error = story.pop(0) if story else (True, None)
        async for found in original(self, *args):
            if answers:
                yield found
            if error is not None:
                raise error

    monkeypatch.setattr(SimulatedCluster, "topology", topology)
    return story


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    "story, levels",
    [
        ([], []),
        ([(False, DOWN)], ["WARNING", "INFO"]),
        ([(False, DOWN)] * 4, ["WARNING", "INFO"]),
        ([(True, DOWN)], []),
        ([(True, DOWN), (False, DOWN)], ["WARNING", "INFO"]),
        ([(True, DOWN), (False, DOWN), (False, DOWN)], ["WARNING", "INFO"]),
    ],
    ids=["never", "at the start", "long at the start", "short", "longer", "long"],
)
def test_discovery_failure_and_recovery_are_logged_once(op, discovery, caplog, story, levels):
    discovery += story
    op.add("webs", "a")
    with caplog.at_level(logging.INFO, "opkit.watches"):
        op.advance(600)
    assert [record.levelname for record in caplog.records if record.name == "opkit.watches"] == levels
    assert len(op.calls()) == 1


def test_credentials_that_never_worked_stop_the_operator(op, discovery):
    discovery += [(False, DOWN), (False, opkit.ApiError("who are you?", status=401))]
    with pytest.raises(opkit.ApiError, match="who are you"):
        op.advance(600)
    assert not discovery


def test_discovery_is_retried_with_backoff(op, discovery):
    discovery += [(False, DOWN)] * 100
    op.advance(100)
    assert 5 < 100 - len(discovery) < 20


def test_listed_requires_every_watch_to_have_listed(event_injector, registry):
    for plural in "webs", "gadgets":

        @opkit.reconcile("example.com", "v1", plural, controller=plural, registry=registry)
        async def reconcile():
            pass

    op = event_injector(registry)
    op.fail("list", "webs").times(3, status=500)
    op.drain()
    assert not watches(op).listed
    op.settle()
    assert watches(op).listed


# Running watches and polls.


@pytest.mark.parametrize("component, name", [(Reflector, "watch of "), (Poller, "poll fetch")], ids=["stream", "poll"])
def test_unexpectedly_ended_task_is_reported_as_dead(op, registry, monkeypatch, component, name):

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        return {}

    ended = asyncio.Event()
    original = component.run

    async def run(self):
        running = asyncio.ensure_future(original(self))
        await ended.wait()
        running.cancel()

    monkeypatch.setattr(component, "run", run)
    op.drain()
    assert watches(op).dead() == []
    ended.set()
    op.drain()
    (dead,) = watches(op).dead()
    assert dead.startswith(name)


def test_tasks_stopped_by_shutdown_are_not_reported_as_dead(op, registry):

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        return {}

    op.drain()
    op.close()
    assert watches(op).dead() == []


def test_other_crd_changes_do_not_restart_watches_or_polls(event_injector, registry):
    polled = []

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile():
        pass

    @opkit.reconcile("example.com", "v1", "gadgets", registry=registry)
    async def gadget():
        pass

    @opkit.poll(of=PRIMARY, interval=100, registry=registry)
    async def fetch():
        polled.append(op.now)
        return {}

    op = event_injector(registry)
    op.settle()
    before = list(watches(op).streams())
    polled.clear()
    op.delete(("customresourcedefinitions", "gadgets.example.com"))
    op.advance(20)
    (stream,) = watches(op).streams()
    assert stream in before and len(before) == 2
    op.store.create(op.store.endpoint(*DEFINITIONS), permissive_crd("gadgets", "Gadget", "example.com"))
    op.advance(20)
    assert stream in watches(op).streams() and len(list(watches(op).streams())) == 2
    assert polled == []


def test_watch_starts_only_after_its_predecessor_has_ended(op, monkeypatch):
    order = []
    original = Reflector.run

    async def run(self):
        order.append("begins")
        try:
            await original(self)
        finally:
            await asyncio.sleep(1)
            order.append("has ended")

    monkeypatch.setattr(Reflector, "run", run)
    op.drain()
    webs = ("customresourcedefinitions", "webs.example.com")
    spec = op.get(*webs).spec
    definition = {key: op.get(*webs)[key] for key in ("apiVersion", "kind")}
    op.delete(webs)
    op.drain()
    op.add({**definition, "metadata": {"name": webs[1]}, "spec": spec})
    op.advance(10)
    assert order == ["begins", "has ended", "begins"]
    op.close()
    assert order[3:] == ["has ended"]


def test_shutdown_waits_for_poll_cleanup(op, registry):
    done = []

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        try:
            await asyncio.sleep(100)
        finally:
            await asyncio.sleep(1)
            done.append(True)

    op.drain()
    op.advance(5)
    op.close()
    assert done == [True]


# Lookups.


@pytest.fixture
def both(event_injector, registry):
    """Return an operator that watches webs both as a pinned primary and as an unpinned secondary."""

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def named():
        pass

    @opkit.reconcile("example.com", "gadgets", registry=registry)
    async def gadget():
        pass

    @opkit.secondary("example.com", "webs", of=("example.com", "gadgets"), registry=registry)
    def mapped(name):
        return name

    op = event_injector(registry)
    op.add("webs", "a")
    op.add("gadgets", "a")
    op.settle()
    return op


def test_get_returns_every_served_version_of_the_kind(both):
    found = {one.resource.plural for one in watches(both)}
    assert found == {"webs", "gadgets"} and len(list(watches(both))) == 3
    webs = next(one.resource for one in watches(both) if one.resource.plural == "webs")
    gadgets = next(one for one in watches(both) if one.resource.plural == "gadgets")
    assert watches(both).caches.get(gadgets.resource) is gadgets.caches
    for resource in webs, dataclasses.replace(webs, version="v9"):
        assert len(watches(both).caches.get(resource).bodies("a", "default")) == 2
    assert watches(both).caches.get(dataclasses.replace(webs, plural="others")) is None


def test_find_prefers_resources_with_controllers(both):
    webs, gadgets = (watches(both).find(ResourceSelector(name)) for name in ("webs", "gadgets"))
    assert (webs.resource.plural, gadgets.resource.plural) == ("webs", "gadgets")
    assert webs.controllers and gadgets.controllers
    assert watches(both).find(ResourceSelector("others")) is None
