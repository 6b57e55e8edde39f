"""The streams of an operator: who is asked what is served, what is told of that, and who is found by it."""

import asyncio
import dataclasses
import logging

import pytest

import opkit
from opkit._apiserver.cluster import SimulatedCluster
from opkit._core.api.resource import ResourceSelector
from opkit._runtime.cache.reflector import Reflector
from opkit._runtime.sources.polling import Poller
from opkit.testing._crds import permissive

PRIMARY = ("example.com", "v1", "webs")
DEFINITIONS = ("apiextensions.k8s.io", "v1", "customresourcedefinitions")


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def op(event_injector, registry):
    """An operator of one controller, which is not started yet."""

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile():
        pass

    return event_injector(registry)


def watches(op):
    return op._process.operator._watches


# Asking what is served.


DOWN = opkit.ApiError("down", status=500)


@pytest.fixture
def discovery(monkeypatch):
    """What comes of asking, time after time: whether there is an answer, and what it ends with. Then all is well."""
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


@pytest.mark.parametrize(
    "story, told",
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
def test_a_server_that_does_not_say_what_it_serves_is_told_of_once(op, discovery, caplog, story, told):
    """And its return, too. An interruption that the next try ends is not worth a word."""
    discovery += story
    op.add("webs", "a")
    with caplog.at_level(logging.INFO, "opkit.watches"):
        op.advance(600)
    assert [record.levelname for record in caplog.records if record.name == "opkit.watches"] == told
    assert len(op.calls()) == 1


def test_credentials_that_never_worked_end_the_operator(op, discovery):
    """Nothing will come of asking again; of another error there may."""
    discovery += [(False, DOWN), (False, opkit.ApiError("who are you?", status=401))]
    with pytest.raises(opkit.ApiError, match="who are you"):
        op.advance(600)
    assert not discovery


@pytest.mark.rule("10.4")
def test_it_is_asked_again_with_growing_pauses(op, discovery):
    """However long the server does not answer."""
    discovery += [(False, DOWN)] * 100
    op.advance(100)
    assert 5 < 100 - len(discovery) < 20


def test_all_is_listed_when_every_stream_has_listed_all(event_injector, registry):
    """One that is refused has not."""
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


# What runs.


@pytest.mark.parametrize("room, name", [(Reflector, "watch of "), (Poller, "poll fetch")], ids=["stream", "poll"])
def test_what_has_ended_by_itself_is_known(op, registry, monkeypatch, room, name):
    """Nothing else is: only a fault of opkit's own ends it."""

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        return {}

    ended = asyncio.Event()
    original = room.run

    async def run(self):
        running = asyncio.ensure_future(original(self))
        await ended.wait()
        running.cancel()

    monkeypatch.setattr(room, "run", run)
    op.drain()
    assert watches(op).dead() == []
    ended.set()
    op.drain()
    (dead,) = watches(op).dead()
    assert dead.startswith(name)


def test_what_is_ended_with_the_operator_has_not_ended_by_itself(op, registry):
    """Who asks for its health on the way out is not told of deaths."""

    @opkit.poll(of=PRIMARY, interval=10, registry=registry)
    async def fetch():
        return {}

    op.drain()
    op.close()
    assert watches(op).dead() == []


def test_what_goes_on_is_left_alone_when_other_things_come_and_go(event_injector, registry):
    """Its stream lists nothing again, and its polls keep their time."""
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
    op.store.create(op.store.endpoint(*DEFINITIONS), permissive("gadgets", "Gadget", "example.com"))
    op.advance(20)
    assert stream in watches(op).streams() and len(list(watches(op).streams())) == 2
    assert polled == []


def test_a_stream_begins_when_those_before_it_have_ended(op, monkeypatch):
    """Also if they take their time; and the operator ends when all of them have."""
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
    op.modify(webs, {"spec": {"versions": [{**spec["versions"][0], "served": False}]}})
    op.drain()
    op.modify(webs, {"spec": spec})
    op.advance(10)
    assert order == ["begins", "has ended", "begins"]
    op.close()
    assert order[3:] == ["has ended"]


def test_the_end_waits_for_what_a_poll_has_to_put_away(op, registry):
    """The operator has not ended while anything of it runs."""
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


# Who is found.


@pytest.fixture
def both(event_injector, registry):
    """An operator with a controller of a kind, and one that names the version that it is served in."""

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


def test_a_write_concerns_all_who_are_served_by_its_kind(both):
    """By its version, or else, if nobody is served in that one, by any."""
    found = {one.resource.plural for one in watches(both)}
    assert found == {"webs", "gadgets"} and len(list(watches(both))) == 3
    webs = next(one.resource for one in watches(both) if one.resource.plural == "webs")
    gadgets = next(one for one in watches(both) if one.resource.plural == "gadgets")
    assert watches(both).get(gadgets.resource) is gadgets
    for resource in webs, dataclasses.replace(webs, version="v9"):
        assert len(watches(both).get(resource).bodies("a", "default")) == 2
    assert watches(both).get(dataclasses.replace(webs, plural="others")) is None


def test_a_name_means_the_primary_objects_of_a_kind_first(both):
    """Who only looks at them as secondary ones has nothing to run."""
    webs, gadgets = (watches(both).find(ResourceSelector(name)) for name in ("webs", "gadgets"))
    assert (webs.resource.plural, gadgets.resource.plural) == ("webs", "gadgets")
    assert webs.controllers and gadgets.controllers
    assert watches(both).find(ResourceSelector("others")) is None
