"""First runs wait until their secondary objects are known: those that miss something, and not for ever."""

import types

import pytest

import opkit
from opkit._core.api.protocol import WatchScope
from opkit._core.api.resource import Resource
from opkit._core.timing.clock import LoopClock
from opkit._runtime.manager.cache_sync import CacheSync

MAINS = ("example.com", "v1", "mains")
GADGETS = ("example.com", "v1", "gadgets")


@pytest.fixture
def mains(registry, event_injector):
    """An operator whose primaries see their gadgets: `op, seen = mains(namespaces=[...])`."""

    def make(**options):
        seen = []

        @opkit.reconcile(*MAINS, owns=[GADGETS], registry=registry)
        async def reconcile(name, secondary):
            try:
                seen.append((name, len(secondary("gadgets"))))
            except opkit.NotSynced:
                seen.append((name, "not synced"))

        return event_injector(registry, **options), seen

    return make


def own(op, main, name, namespace="default"):
    """A gadget that belongs to a primary."""
    body = op.get(main)
    owner = {"apiVersion": body["apiVersion"], "kind": body["kind"], "name": body.name, "uid": body.uid}
    gadget = op.add("gadgets", name, namespace)
    op.modify(gadget, {"metadata": {"ownerReferences": [owner]}})


@pytest.mark.rule("13.6")
def test_the_first_runs_see_all_secondary_objects(mains):
    """However long their list takes, within reason."""
    op, seen = mains()
    own(op, op.add("mains", "a"), "one")
    op.fail("list", "gadgets").delay(10)
    op.advance(9)
    assert not seen
    op.advance(2)
    assert seen == [("a", 1)]


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("status", [403, 404, 500])
def test_a_list_that_fails_holds_nothing_up(mains, status):
    """That is told where it fails; the primaries run without."""
    op, seen = mains()
    op.add("mains", "a")
    op.fail("list", "gadgets").times(1000, status)
    op.advance(1)
    assert seen == [("a", "not synced")]


@pytest.mark.rule("13.6")
def test_a_list_that_gets_no_answer_holds_things_up_for_a_while(mains):
    """Then the first runs go on without it."""
    op, seen = mains()
    op.add("mains", "a")
    op.fail("list", "gadgets").delay(10_000)
    op.advance(29)
    assert not seen
    op.advance(2)
    assert seen == [("a", "not synced")]


@pytest.mark.rule("13.6")
def test_a_new_namespace_that_hangs_leaves_the_others_alone(mains):
    """Only the objects of that namespace wait, and not for ever; its neighbours run, also for the first time."""
    op, seen = mains(namespaces=["team-*"])
    a = op.add("mains", "a", "team-a")
    op.settle()
    assert seen == [("a", 0)]
    op.fail("list", "gadgets").delay(10_000)
    op.add("mains", "b", "team-b")
    op.advance(1)
    assert seen == [("a", 0)]
    op.modify(a, {"spec": {"n": 2}})
    op.add("mains", "new", "team-a")
    op.advance(1)
    assert seen[1:] == [("a", 0), ("new", 0)]
    op.add("mains", "c", "team-c")
    op.advance(1)
    assert seen[3:] == [("c", 0)]
    op.advance(30)
    assert seen[4:] == [("b", "not synced")]


@pytest.mark.rule("13.6")
def test_the_first_runs_after_a_return_see_all_secondary_objects(mains):
    """What was known before is gone, and is waited for again."""
    op, seen = mains()
    op.settle()
    op.fail("list", "gadgets").delay(10)
    plurals = ("gadgets", "mains")
    definitions = [("customresourcedefinitions", f"{plural}.example.com") for plural in plurals]
    specs = [op.get(*definition).spec for definition in definitions]
    for definition in definitions:
        op.delete(definition)
    op.settle()
    for definition, spec in zip(definitions, specs, strict=True):
        op.add(*definition, spec=spec)
    own(op, op.add("mains", "a"), "one")
    op.advance(9)
    assert not seen
    op.advance(2)
    assert seen == [("a", 1)]


@pytest.mark.rule("13.6")
def test_a_secondary_resource_that_comes_later_holds_nothing_up(registry, event_injector):
    """The first runs have been: what comes now leads to further ones."""
    seen = []

    @opkit.reconcile(*MAINS, owns=[GADGETS], registry=registry)
    async def reconcile(name):
        seen.append(name)

    op = event_injector(registry)
    crd = ("customresourcedefinitions", "gadgets.example.com")
    definition = op.get(*crd)
    op.delete(crd)
    a = op.add("mains", "a")
    op.settle()
    assert seen == ["a"]
    op.add("customresourcedefinitions", "gadgets.example.com", spec=definition.spec)
    op.fail("list", "gadgets").delay(10_000)
    op.advance(1)
    op.modify(a, {"spec": {"n": 2}})
    op.advance(1)
    assert seen == ["a", "a"]


def test_an_object_that_goes_while_it_waits_is_not_run(mains):
    """Nor is anything of it left."""
    op, seen = mains(namespaces=["team-*"])
    op.add("mains", "a", "team-a")
    op.settle()
    op.fail("list", "gadgets").delay(20)
    b = op.add("mains", "b", "team-b")
    op.advance(1)
    op.delete(b)
    op.settle()
    op.advance(60)
    assert seen == [("a", 0)]


def test_a_memo_lives_as_long_as_anybody_sees_the_object(registry, event_injector):
    """An object that leaves the selector of one controller is still there for another."""
    memos = []

    @opkit.reconcile(*MAINS, label_selector="on=yes", controller="one", registry=registry)
    async def one(memo):
        memo.known = True

    @opkit.reconcile(*MAINS, label_selector="also=yes", controller="other", registry=registry)
    async def other(memo):
        memos.append(getattr(memo, "known", False))

    op = event_injector(registry)
    a = op.add("mains", "a", labels={"on": "yes", "also": "yes"})
    op.settle()
    op.modify(a, {"metadata": {"labels": {"on": "no"}}})
    op.settle()
    op.modify(a, {"spec": {"n": 2}})
    op.settle()
    assert memos[-1] is True
    assert op.explain(a), "what was decided about it is known under its own name"


def test_polls_end_with_their_resource(registry, event_injector):
    """Nobody is asked about what is not served; when it is back, they are."""
    asked = []

    @opkit.reconcile(*MAINS, registry=registry)
    async def reconcile():
        pass

    @opkit.poll(of=MAINS, interval=10, registry=registry)
    async def poll():
        asked.append(1)
        return {}

    op = event_injector(registry)
    op.advance(15)
    crd = ("customresourcedefinitions", "mains.example.com")
    definition = op.get(*crd)
    op.delete(crd)
    op.drain()
    (served,) = op._process.operator._watches
    before = len(asked)
    assert before and not served._shared.polls
    op.advance(100)
    assert len(asked) == before
    op.add("customresourcedefinitions", "mains.example.com", spec=definition.spec)
    op.advance(15)
    assert len(asked) > before


class Room:
    """Gates of one primary resource with one secondary resource, and the namespaces whose gates are closed."""

    primary = ("example.com", "mains", None)
    source = ("example.com", "gadgets", None)

    def __init__(self, loop, namespaced=True):
        self.clock = LoopClock(loop)
        self.gates = CacheSync(types.SimpleNamespace(clock=self))
        self.gates.add_source(self.primary, self.source)
        self.closed = frozenset()
        self.timers = []
        self.mains = types.SimpleNamespace(
            resource=Resource("example.com", "v1", "mains", namespaced=namespaced),
            coordinator=types.SimpleNamespace(set_gates=lambda closed: setattr(self, "closed", closed)),
        )
        self.now = self.clock.now

    def call_at(self, *args):
        self.timers.append(self.clock.call_at(*args))
        return self.timers[-1]

    def set(self, *places, namespaces):
        own = [(self.primary, WatchScope(self.mains.resource, namespace)) for namespace in namespaces]
        self.gates.set({self.primary: self.mains}, [*own, *places], frozenset(namespaces))

    def is_waiting(self):
        return any(not timer.cancelled() for timer in self.timers)


def gadgets(namespace, selector=None, version="v1"):
    return WatchScope(Resource("example.com", version, "gadgets"), namespace, selector, None)


def test_a_part_is_known_when_all_of_its_watches_have_listed_it(loop):
    """A stream that takes the place of one that never listed is waited for, whatever the others know."""
    room = Room(loop)
    source, gates = room.source, room.gates
    narrow, everything = gadgets("ns", "on=yes"), gadgets("ns")
    for scope in (narrow, everything):
        gates.expect(source, scope)
    room.set((source, narrow), (source, everything), namespaces={"ns"})
    gates.settle(source, narrow)
    assert room.closed == {"ns"}
    moved = gadgets("ns", version="v2")
    gates.expect(source, moved)
    room.set((source, narrow), (source, moved), namespaces={"ns"})
    assert room.closed == {"ns"}
    gates.settle(source, moved)
    assert room.closed == frozenset()


@pytest.mark.rule("13.6")
def test_a_namespace_that_comes_back_is_waited_for_again(loop):
    """What was known of it is gone with it, and so is its open gate."""
    room = Room(loop)
    own, scope = WatchScope(room.mains.resource, "ns"), gadgets("ns")
    for _ in range(2):
        room.gates.expect(room.primary, own)
        room.gates.expect(room.source, scope)
        room.set((room.primary, own), (room.source, scope), namespaces={"ns"})
        room.gates.settle(room.primary, own)
        assert room.closed == {"ns"}
        room.gates.settle(room.source, scope)
        assert room.closed == frozenset()
        room.gates.forget(room.primary, own)
        room.gates.forget(room.source, scope)
        room.set(namespaces=())


def test_a_list_holds_up_its_own_namespace_and_a_list_of_everything_all(loop):
    """As long as they are on their way."""
    room = Room(loop)
    room.gates.expect(room.source, gadgets("one"))
    room.set((room.source, gadgets("one")), namespaces={"one", "two"})
    assert room.closed == {"one"}
    room = Room(loop)
    room.gates.expect(room.source, gadgets(None))
    room.set((room.source, gadgets(None)), namespaces={"one", "two"})
    assert room.closed == {"one", "two"}


def test_primaries_without_a_namespace_wait_for_every_namespace(loop):
    """Their secondary objects may be in any of them."""
    room = Room(loop, namespaced=False)
    room.gates.expect(room.source, gadgets("one"))
    room.gates.expect(room.source, gadgets("two"))
    room.set((room.source, gadgets("one")), (room.source, gadgets("two")), namespaces={"one", "two"})
    room.gates.settle(room.source, gadgets("one"))
    assert room.closed == {None}
    room.gates.settle(room.source, gadgets("two"))
    assert room.closed == frozenset()


def test_what_is_no_source_holds_nothing_up(loop):
    """Nor does the list of the primaries themselves."""
    room = Room(loop)
    other = ("example.com", "others", None)
    scope = WatchScope(Resource("example.com", "v1", "others"), "ns")
    room.gates.expect(other, scope)
    room.set((other, scope), namespaces={"ns"})
    assert room.closed == frozenset()


def test_what_has_settled_once_holds_nothing_up_again(loop):
    """A stream that goes on with what is known is nothing to wait for, also for primaries that are new."""
    room = Room(loop)
    room.gates.expect(room.source, gadgets("ns"))
    room.gates.settle(room.source, gadgets("ns"))
    room.gates.expect(room.source, gadgets("ns", version="v2"))
    room.set((room.source, gadgets("ns", version="v2")), namespaces={"ns"})
    assert room.closed == frozenset()
    assert not room.is_waiting()


def test_a_part_is_known_whatever_is_under_way_elsewhere(loop):
    """In another namespace, or of another resource."""
    room = Room(loop)
    narrow, everything = gadgets("ns", "on=yes"), gadgets("ns")
    room.gates.expect(room.source, narrow)
    room.gates.expect(room.source, gadgets("elsewhere"))
    room.gates.expect(room.primary, WatchScope(room.mains.resource, "ns"))
    room.gates.settle(room.source, narrow)
    room.gates.expect(room.source, everything)
    room.set((room.source, everything), namespaces={"ns"})
    assert room.closed == frozenset()


@pytest.mark.parametrize("end", ["settle", "forget", "set", "close"])
def test_no_timer_outlives_what_it_is_for(loop, end):
    """However that ends."""
    room = Room(loop)
    scope = gadgets("ns")
    room.gates.expect(room.source, scope)
    room.set((room.source, scope), namespaces={"ns"})
    assert room.is_waiting()
    match end:
        case "settle" | "forget":
            getattr(room.gates, end)(room.source, scope)
        case "set":
            room.set(namespaces={"ns"})
            assert room.closed == frozenset()
        case "close":
            room.gates.stop_waiting()
    assert not room.is_waiting()
    closed = room.closed
    room.gates.settle(room.source, scope)
    assert room.closed == closed, "a stream that is late with it changes nothing"


def test_versions_of_one_kind_share_their_gates(loop):
    """As they share the coordinator: one that misses something holds both."""
    room = Room(loop)
    second = ("example.com", "mains", "v2")
    room.gates.expect(room.source, gadgets("ns"))
    scope = WatchScope(room.mains.resource, "ns")
    places = [(room.primary, scope), (second, scope), (room.source, gadgets("ns"))]
    room.gates.set({room.primary: room.mains, second: room.mains}, places, frozenset({"ns"}))
    assert room.closed == {"ns"}
