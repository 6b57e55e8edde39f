"""Test which watches and polls run as resources and namespaces appear and disappear, and as API discovery fails."""

import asyncio
import logging

import pytest

import opkit
from tests.support.internals import SimulatedCluster

WEBAPPS = ("example.com", "webapps")
GADGETS = ("example.com", "v1", "gadgets")


@pytest.fixture(autouse=True)
def handlers(registry):
    """Declare a controller and a delete handler for webapps, in their preferred version."""

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile():
        pass

    @opkit.delete(*WEBAPPS, registry=registry)
    async def gone():
        pass


@pytest.fixture
def gadgets(registry):
    """Declare a controller for a second resource."""

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget():
        pass


@pytest.fixture
def polled(registry):
    """Declare two poll handlers for webapps, and return the log of their calls."""
    calls = []

    @opkit.poll(of=WEBAPPS, interval=100, registry=registry)
    async def fetch():
        calls.append("fetch")
        return {}

    @opkit.poll(of=WEBAPPS, interval=100, registry=registry)
    async def observe():
        calls.append("observe")
        return {}

    return calls


def crd(plural):
    return ("customresourcedefinitions", f"{plural}.example.com")


def uninstall(op, plural):
    """Delete a CRD, and return its spec."""
    spec = op.get(*crd(plural)).spec
    op.delete(crd(plural))
    op.settle()
    return spec


def install(op, plural, spec):
    op.add(*crd(plural), spec=spec)
    op.settle()


def watches(group):
    """Return the resource, version and namespace of each watch, in the order in which they started."""
    scopes = [watch.scope for watch in group[0].operator.statistics().watches]
    return [(scope.resource.plural, scope.resource.version, scope.namespace) for scope in scopes]


def names(op, handler):
    return [call.name for call in op.calls(handler)]


# Watches.


@pytest.mark.rule("1.15")
def test_each_matching_namespace_has_its_own_watch(replicas, registry):
    group = replicas(registry, n=1, namespaces=["team-*"])
    for namespace in ("team-a", "team-b", "other"):
        group.add("namespaces", namespace)
    group.settle()
    assert watches(group) == [("webapps", "v1", "team-a"), ("webapps", "v1", "team-b")]
    group.delete(("namespaces", "team-a"))
    group.add("namespaces", "team-c")
    group.settle()
    assert watches(group) == [("webapps", "v1", "team-b"), ("webapps", "v1", "team-c")]


@pytest.mark.rule("1.15")
def test_objects_of_a_removed_namespace_count_as_deleted(event_injector, registry):
    op = event_injector(registry, namespaces=["team-*"])
    op.add("webapps", "a", "team-a")
    stays = op.add("webapps", "b", "team-b")
    op.settle()
    op.watch("webapps").hold()  # so that no event reports the deletion
    op.delete(("namespaces", "team-a"))
    op.advance(1)
    assert names(op, "gone") == ["a"]
    assert op.trigger(stays) and not op.trigger(("webapps", "a", "team-a"))
    assert op.metric("opkit_stream_lists_total") == 2


@pytest.mark.rule("1.15")
def test_removed_resource_counts_as_deleted_and_is_watched_again_on_return(event_injector, registry, gadgets):
    op = event_injector(registry)
    op.add("webapps", "a")
    stays = op.add("gadgets", "g")
    op.settle()
    op.watch("webapps").hold()  # so that no event reports the deletion
    spec = uninstall(op, "webapps")
    assert names(op, "gone") == ["a"] and op.trigger(stays)
    install(op, "webapps", spec)
    op.add("webapps", "b")
    op.settle()
    assert names(op, "reconcile") == ["a", "b"]
    assert op.metric("opkit_stream_lists_total", resource="gadgets.example.com") == 1


def test_version_change_replaces_the_watch_without_deleting_objects(event_injector):
    registry, versions = opkit.Registry(), []

    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def reconcile(body):
        versions.append(body["apiVersion"])

    @opkit.delete(*WEBAPPS, registry=registry)
    async def gone():
        pass

    op = event_injector(registry)
    web = op.add("webapps", "a", spec={"n": 1})
    op.settle()
    (v1,) = op.get(*crd("webapps")).spec["versions"]
    op.modify(crd("webapps"), {"spec": {"versions": [v1, {**v1, "name": "v2", "storage": False}]}})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert versions == ["example.com/v1", "example.com/v2"] and not op.calls("gone")
    assert op.watch("webapps").disconnect() == 1, "the watch of v1 is still open"


def test_new_namespace_restarts_no_watch_or_poll(event_injector, registry, polled):
    op = event_injector(registry, namespaces=["team-*"])
    op.add("namespaces", "team-a")
    op.advance(150)
    before = list(polled)
    op.add("namespaces", "team-b")
    op.advance(10)
    assert op.metric("opkit_stream_lists_total") == 2
    assert before and polled == before


def test_watches_start_in_a_deterministic_order(replicas, registry, gadgets):
    group = replicas(registry, n=1, namespaces=["d", "b", "c", "a"])
    for namespace in "dbca":
        group.add("namespaces", namespace)
    group.settle()
    assert watches(group) == [(plural, "v1", namespace) for plural in ("gadgets", "webapps") for namespace in "abcd"]


def test_operator_is_ready_once_every_watch_has_listed(replicas, registry):
    group = replicas(registry, n=1, namespaces=["a", "b"])
    for namespace in "ab":
        group.add("namespaces", namespace)
    group.fail("list", "webapps").delay(10)
    group.advance(5)
    operator = group[0].operator
    assert sorted(watch.listed for watch in operator.statistics().watches) == [False, True]
    assert not operator.is_ready and not operator.statistics().synced
    group.advance(10)
    assert operator.is_ready and operator.statistics().synced


def test_watch_or_poll_that_ends_unexpectedly_is_reported_as_dead(replicas, registry, polled):
    doomed = ["watch of webapps.v1.example.com in a", "poll fetch"]

    @opkit.reconcile(*GADGETS, registry=registry)
    async def cancel_tasks():
        for task in asyncio.all_tasks():
            if task.get_name() in doomed:
                task.cancel()

    group = replicas(registry, n=1, namespaces=["a", "b"])
    for namespace in "ab":
        group.add("namespaces", namespace)
    group.settle()
    assert group[0].operator.dead() == []
    group.add("gadgets", "g", "a")
    group.advance(1)
    assert group[0].operator.dead() == doomed


def test_shutdown_stops_watches_and_polls_without_deleting_objects(replicas, registry, polled):
    group = replicas(registry, n=1)
    group.add("webapps", "a")
    group.advance(150)
    operator, before = group[0].operator, list(polled)
    group[0].stop()
    group.advance(500)
    assert not group[0].is_running and not watches(group) and not operator.dead()
    assert before and polled == before
    assert not group.calls("gone")


# Secondary resources and polls.


def test_reinstalled_secondary_resource_is_mapped_once(event_injector, registry):
    mapped = []

    @opkit.secondary(*GADGETS, of=WEBAPPS, registry=registry)
    def parent(name):
        mapped.append(name)
        return "a"

    op = event_injector(registry)
    op.add("webapps", "a")
    spec = uninstall(op, "gadgets")
    install(op, "gadgets", spec)
    uninstall(op, "gadgets")
    install(op, "gadgets", spec)
    op.add("gadgets", "g")
    op.settle()
    assert mapped == ["g"]
    assert [call.trigger for call in op.calls("reconcile")] == [{opkit.Trigger.ADDED}, {opkit.Trigger.SECONDARY}]


def test_polls_run_only_while_their_resource_is_served(event_injector, registry, polled):

    def polls_in_one_interval():
        op.advance(50)
        polled.clear()
        op.advance(100)
        return sorted(polled)

    op = event_injector(registry)
    assert polls_in_one_interval() == ["fetch", "observe"]
    spec = uninstall(op, "webapps")
    assert polls_in_one_interval() == []
    install(op, "webapps", spec)
    assert polls_in_one_interval() == ["fetch", "observe"]


# Lookups.


def test_trigger_finds_the_controller_of_a_resource_that_is_also_a_secondary(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile(*GADGETS, registry=registry)
    async def gadget():
        pass

    # Without a version, the secondary resource has a cache of its own, with no controller.
    @opkit.reconcile(*WEBAPPS, owns=[("example.com", "gadgets")], registry=registry)
    async def reconcile():
        pass

    op = event_injector(registry)
    ref = op.add("gadgets", "g")
    op.settle()
    assert op.trigger(ref)
    assert op.calls("gadget")[-1].trigger == {opkit.Trigger.MANUAL}


# API discovery.


def messages(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "opkit.watches"]


def test_401_in_the_first_discovery_stops_the_operator(replicas, registry):
    group = replicas(registry, n=1)
    group.fail("discover").once(status=401, message="who are you")
    with pytest.raises(opkit.ApiError, match="who are you"):
        group.advance(60)


@pytest.mark.parametrize("status", [403, 503])
def test_other_discovery_failures_at_startup_are_retried_and_logged_once(replicas, registry, caplog, status):
    caplog.set_level(logging.INFO, "opkit.watches")
    group = replicas(registry, n=1)
    group.add("webapps", "a")
    group.fail("discover").times(3, status=status, message="down")
    group.advance(60)
    failed, recovered = messages(caplog)
    assert failed.startswith(f"API discovery failed: {status}") and recovered == "API discovery has recovered."
    assert names(group, "reconcile") == ["a"]


def test_each_discovery_outage_is_logged_once(replicas, registry, caplog):
    caplog.set_level(logging.INFO, "opkit.watches")
    group = replicas(registry, n=1)
    group.advance(60)
    for _ in range(2):
        group.api.down(60)
        group.advance(300)
    levels = [record.levelname for record in caplog.records if record.getMessage().startswith("API discovery")]
    assert levels == ["WARNING", "INFO", "WARNING", "INFO"]


def test_401_in_a_later_discovery_is_retried(replicas, registry, caplog):
    group = replicas(registry, n=1)
    group.advance(60)
    group.fail("discover").times(3, status=401)
    group.api.down(0.1)
    group.advance(300)
    group.add("webapps", "a")
    group.settle()
    assert "API discovery failed: 401" in caplog.text
    assert names(group, "reconcile") == ["a"]


def test_discovery_respects_retry_after(replicas, registry):
    group = replicas(registry, n=1)
    group.fail("discover").once(status=429, retry_after=50)
    group.advance(49)
    assert not watches(group)
    group.advance(2)
    assert watches(group) == [("webapps", "v1", None)]


def test_discovery_that_ends_without_an_error_is_restarted(event_injector, registry, monkeypatch, caplog):
    original = SimulatedCluster.topology

    async def ends_at_once(self, *args):
        monkeypatch.setattr(SimulatedCluster, "topology", original)
        for topology in ():
            yield topology

    monkeypatch.setattr(SimulatedCluster, "topology", ends_at_once)
    op = event_injector(registry)
    op.add("webapps", "a")
    op.advance(60)
    assert SimulatedCluster.topology is original
    assert names(op, "reconcile") == ["a"] and not messages(caplog)
