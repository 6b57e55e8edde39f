"""Test that first reconciles wait, for a limited time, until secondary caches are synced."""

import types

import pytest

import opkit
from opkit import Resource
from opkit._core.api.protocol import WatchScope
from opkit._core.timing.clock import LoopClock
from opkit._runtime.manager.cache_sync import CacheSync

MAINS = ("example.com", "v1", "mains")
GADGETS = ("example.com", "v1", "gadgets")


@pytest.fixture
def mains(registry, event_injector):
    """Return a factory for an operator that owns gadgets: `op, seen = mains(namespaces=[...])`."""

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
    """Create a gadget owned by a primary."""
    body = op.get(main)
    owner = {"apiVersion": body["apiVersion"], "kind": body["kind"], "name": body.name, "uid": body.uid}
    gadget = op.add("gadgets", name, namespace)
    op.modify(gadget, {"metadata": {"ownerReferences": [owner]}})


@pytest.mark.rule("13.6")
def test_first_reconcile_waits_for_the_secondary_cache(mains):
    op, seen = mains()
    own(op, op.add("mains", "a"), "one")
    op.fail("list", "gadgets").delay(10)
    op.advance(9)
    assert not seen
    op.advance(2)
    assert seen == [("a", 1)]


@pytest.mark.rule("13.6")
@pytest.mark.parametrize("status", [403, 404, 500])
def test_failing_secondary_list_does_not_block_reconciles(mains, status):
    op, seen = mains()
    op.add("mains", "a")
    op.fail("list", "gadgets").times(1000, status)
    op.advance(1)
    assert seen == [("a", "not synced")]


@pytest.mark.rule("13.6")
def test_hanging_secondary_list_blocks_reconciles_until_the_timeout(mains):
    op, seen = mains()
    op.add("mains", "a")
    op.fail("list", "gadgets").delay(10_000)
    op.advance(29)
    assert not seen
    op.advance(2)
    assert seen == [("a", "not synced")]


@pytest.mark.rule("13.6")
def test_hanging_list_blocks_only_its_own_namespace(mains):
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
def test_cache_sync_is_awaited_again_after_crds_are_reinstalled(mains):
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
def test_secondary_crd_installed_later_does_not_block_reconciles(registry, event_injector):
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


def test_object_deleted_during_cache_sync_is_not_reconciled(mains):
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


def test_memo_lives_while_any_controller_selects_the_object(registry, event_injector):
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


def test_polls_stop_and_restart_with_their_crd(registry, event_injector):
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
    assert before and not served.pollers
    op.advance(100)
    assert len(asked) == before
    op.add("customresourcedefinitions", "mains.example.com", spec=definition.spec)
    op.advance(15)
    assert len(asked) > before


class Harness:
    """Wrap a CacheSync for one primary and one secondary resource, and record the blocked namespaces."""

    primary = ("example.com", "mains", None)
    source = ("example.com", "gadgets", None)

    def __init__(self, loop, namespaced=True):
        self.clock = LoopClock(loop)
        self.gates = CacheSync(types.SimpleNamespace(clock=self))
        self.gates.add_source(self.primary, self.source)
        self.closed = frozenset()
        self.watches = set()
        self.timers = []
        self.mains = types.SimpleNamespace(
            resource=Resource("example.com", "v1", "mains", namespaced=namespaced),
            coordinator=types.SimpleNamespace(set_gate=self.set_gate),
        )
        self.now = self.clock.now

    def call_at(self, *args):
        self.timers.append(self.clock.call_at(*args))
        return self.timers[-1]

    def set(self, *places, namespaces):
        stopped = self.watches - set(places)
        self.watches = set(places)
        self.gates.set({self.primary: self.mains}, frozenset({self.primary}), frozenset(namespaces), stopped)

    def set_gate(self, namespace, *, is_closed):
        self.closed = self.closed | {namespace} if is_closed else self.closed - {namespace}

    def is_waiting(self):
        return any(not timer.cancelled() for timer in self.timers)


def gadgets(namespace, selector=None, version="v1"):
    return WatchScope(Resource("example.com", version, "gadgets"), namespace, selector, None)


def test_namespace_is_synced_when_all_its_watches_have_listed(loop):
    harness = Harness(loop)
    source, gates = harness.source, harness.gates
    narrow, everything = gadgets("ns", "on=yes"), gadgets("ns")
    for scope in (narrow, everything):
        gates.expect(source, scope)
    harness.set((source, narrow), (source, everything), namespaces={"ns"})
    gates.settle(source, narrow)
    assert harness.closed == {"ns"}
    moved = gadgets("ns", version="v2")
    gates.expect(source, moved)
    harness.set((source, narrow), (source, moved), namespaces={"ns"})
    assert harness.closed == {"ns"}
    gates.settle(source, moved)
    assert harness.closed == frozenset()


@pytest.mark.rule("13.6")
def test_recreated_namespace_must_sync_again(loop):
    harness = Harness(loop)
    own, scope = WatchScope(harness.mains.resource, "ns"), gadgets("ns")
    for _ in range(2):
        harness.gates.expect(harness.primary, own)
        harness.gates.expect(harness.source, scope)
        harness.set((harness.primary, own), (harness.source, scope), namespaces={"ns"})
        harness.gates.settle(harness.primary, own)
        assert harness.closed == {"ns"}
        harness.gates.settle(harness.source, scope)
        assert harness.closed == frozenset()
        harness.gates.forget(harness.primary, own)
        harness.gates.forget(harness.source, scope)
        harness.set(namespaces=())


def test_namespaced_list_blocks_one_namespace_and_cluster_wide_list_blocks_all(loop):
    harness = Harness(loop)
    harness.gates.expect(harness.source, gadgets("one"))
    harness.set((harness.source, gadgets("one")), namespaces={"one", "two"})
    assert harness.closed == {"one"}
    harness = Harness(loop)
    harness.gates.expect(harness.source, gadgets(None))
    harness.set((harness.source, gadgets(None)), namespaces={"one", "two"})
    assert harness.closed == {"one", "two"}


def test_cluster_scoped_primaries_wait_for_every_namespace(loop):
    harness = Harness(loop, namespaced=False)
    harness.gates.expect(harness.source, gadgets("one"))
    harness.gates.expect(harness.source, gadgets("two"))
    harness.set((harness.source, gadgets("one")), (harness.source, gadgets("two")), namespaces={"one", "two"})
    harness.gates.settle(harness.source, gadgets("one"))
    assert harness.closed == {None}
    harness.gates.settle(harness.source, gadgets("two"))
    assert harness.closed == frozenset()


def test_unrelated_resource_blocks_nothing(loop):
    harness = Harness(loop)
    other = ("example.com", "others", None)
    scope = WatchScope(Resource("example.com", "v1", "others"), "ns")
    harness.gates.expect(other, scope)
    harness.set((other, scope), namespaces={"ns"})
    assert harness.closed == frozenset()


def test_synced_cache_does_not_block_again_after_a_version_change(loop):
    harness = Harness(loop)
    harness.gates.expect(harness.source, gadgets("ns"))
    harness.gates.settle(harness.source, gadgets("ns"))
    harness.gates.expect(harness.source, gadgets("ns", version="v2"))
    harness.set((harness.source, gadgets("ns", version="v2")), namespaces={"ns"})
    assert harness.closed == frozenset()
    assert not harness.is_waiting()


def test_sync_is_independent_of_other_namespaces_and_resources(loop):
    harness = Harness(loop)
    narrow, everything = gadgets("ns", "on=yes"), gadgets("ns")
    harness.gates.expect(harness.source, narrow)
    harness.gates.expect(harness.source, gadgets("elsewhere"))
    harness.gates.expect(harness.primary, WatchScope(harness.mains.resource, "ns"))
    harness.gates.settle(harness.source, narrow)
    harness.gates.expect(harness.source, everything)
    harness.set((harness.source, everything), namespaces={"ns"})
    assert harness.closed == frozenset()


@pytest.mark.parametrize("end", ["settle", "forget", "set", "close"])
def test_timeout_timer_is_cancelled_when_the_wait_ends(loop, end):
    harness = Harness(loop)
    scope = gadgets("ns")
    harness.gates.expect(harness.source, scope)
    harness.set((harness.source, scope), namespaces={"ns"})
    assert harness.is_waiting()
    match end:
        case "settle" | "forget":
            getattr(harness.gates, end)(harness.source, scope)
        case "set":
            harness.set(namespaces={"ns"})
            assert harness.closed == frozenset()
        case "close":
            harness.gates.stop_waiting()
    assert not harness.is_waiting()
    closed = harness.closed
    harness.gates.settle(harness.source, scope)
    assert harness.closed == closed, "a stream that is late with it changes nothing"


def test_versions_of_a_kind_wait_together(loop):
    harness = Harness(loop)
    second = ("example.com", "mains", "v2")
    harness.gates.expect(harness.source, gadgets("ns"))
    served = {harness.primary: harness.mains, second: harness.mains}
    harness.gates.set(served, frozenset(served), frozenset({"ns"}))
    assert harness.closed == {"ns"}
