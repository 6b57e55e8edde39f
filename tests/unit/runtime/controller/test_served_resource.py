"""Test a served resource: its watches, how it routes changes, and how it releases state."""

import types

import pytest

from opkit import Settings, Trigger
from opkit._core.api.protocol import Mark, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.api.watch import EVERYTHING, WatchOptions
from opkit._core.config.settings import OnLeave, WatchStrategy
from opkit._leaderelection.leader_state import LeaderState
from opkit._registry.plan.parts import ControllerPlan, Finalizer, Handler, ResourcePlan
from opkit._runtime.cache.store import ChangeType
from opkit._runtime.controller import served_resource as served_resource_module
from opkit._runtime.controller.grouping import WatchedVersions
from opkit._runtime.controller.served_resource import ServedResource
from opkit._runtime.controller.undeclared_finalizers import UndeclaredFinalizers
from opkit._runtime.observers.observer import Observer

WEBAPPS = Resource("example.com", "v1", "webapps")
NEWER = Resource("example.com", "v2", "webapps")
OURS = "example.com/cleanup"
ON = WatchOptions("on=yes")


def webapp(uid="u1", name="a", version="1", namespace="ns", finalizers=(), **labels):
    meta = {"name": name, "uid": uid, "resourceVersion": version, "labels": labels, "finalizers": list(finalizers)}
    if namespace is not None:
        meta["namespace"] = namespace
    return {"metadata": meta}


class Controller:
    """Record the calls that a controller receives."""

    def __init__(self, controller, shared, store, view):
        self.controller, self.shared, self.store, self.view = controller, shared, store, view
        self.name, self.logger = controller.name, None
        self.results = types.SimpleNamespace(failing={})
        shared.controllers.append(self)
        self.waiting = []
        self.controller_queue = types.SimpleNamespace(queue=types.SimpleNamespace(waiting=lambda: self.waiting))
        self.received, self.scheduled, self.asked, self.pending_deletes = [], [], [], set()
        self.accepts = True
        self.secondaries = types.SimpleNamespace(invalidate=lambda: None)

    def offer(self, change):
        self.received.append((str(change.type), change.uid))

    def retry_dropped_changes(self):
        self.received.append("lost")

    def raise_new_objects(self):
        """Do nothing."""

    def stand_by(self):
        self.received.append("stand by")

    def is_selected(self, raw):
        return any(one.wants(raw) for one in self.shared.controllers)

    def wants(self, raw):
        label, _, value = (self.controller.label_selector or "").partition("=")
        return not label or raw["metadata"]["labels"].get(label) == value

    def schedule(self, uid, after, trigger):
        self.scheduled.append((uid, after, trigger))

    def schedule_named(self, name, namespace, after, trigger):
        self.asked.append((name, namespace, after, trigger))
        return self.accepts

    def has_pending_delete(self, uid):
        return uid in self.pending_deletes

    def finalize(self, raw, request):
        """Run the finalizers of an object that has left."""


class Leaving:
    """Record the calls to SelectorExit."""

    def __init__(self, controller, *, resource, runtime, finalizers, coordinator):
        self.controller, self.resource = controller, resource
        self.noted, self.swept = [], []

    def note(self, raw, **_):
        self.noted.append(raw["metadata"]["uid"])

    def sweep(self, namespace):
        self.swept.append(namespace)


class Kind:
    """Stand in for the state that all versions share."""

    def __init__(self):
        self.cleanups, self.memos, self.members, self.forgotten = None, {}, [], []
        self.decision_log, self.coordinator, self.observer = self, self, Observer()
        self.held, self.notes, self.primary_stores = True, [], set()
        self.undeclared_finalizers = UndeclaredFinalizers()
        self.kopf_leftovers = types.SimpleNamespace(note=lambda raw, served: None, check_later=lambda: None)

    def check_finalizers(self, raw, resource):
        """Do nothing."""

    def drop_memo(self, uid):
        """Do nothing."""

    def join(self, member):
        self.members.append(member)

    def note_seen(self, raw):
        """Do nothing."""

    def require(self, name, namespace, version):
        """Do nothing."""

    def forget(self, uid, name, is_deleted):
        self.forgotten.append((uid, name))

    def suspend(self):
        self.held = False

    def wake(self):
        self.held = True

    def note(self, *args):
        self.notes.append(args)

    def explain(self, uid):
        return [{"of": uid}]

    def explain_gone(self, name):
        return [{"of": f"gone {name}"}]


class Dependents:
    def __init__(self):
        self.received = []

    def adopt(self):
        self.received.append("adopt")

    def offer(self, change):
        self.received.append((str(change.type), change.uid))

    def track(self, raw, is_late):
        self.received.append(("late" if is_late else "met", raw["metadata"]["uid"]))

    def end_list(self, namespace):
        self.received.append(("listed", namespace))


@pytest.fixture(autouse=True)
def fake_components(monkeypatch):
    monkeypatch.setattr(served_resource_module, "Controller", Controller)
    monkeypatch.setattr(served_resource_module, "SelectorExit", Leaving)


HANDLER = Handler(lambda: None, "reconcile", "", 0, True)
SELECTOR = ResourceSelector("webapps", "example.com")


def serve(
    *selectors,
    finalizers=(),
    on_leave=OnLeave.DETACH,
    strategy=WatchStrategy.SHARED,
    leads=True,
    namespaced=True,
    kind=None,
):
    """Return a served resource with one controller per (label selector, field selector) pair."""
    settings = Settings()
    settings.watch.strategy, settings.finalizers.on_leave = strategy, on_leave
    lead = LeaderState()
    if not leads:
        lead.lose()
    clock = types.SimpleNamespace(now=lambda: 5.0)
    runtime = types.SimpleNamespace(settings=settings, lead=lead, writer=None, clock=clock)
    controllers = [
        ControllerPlan(f"c{number}", SELECTOR, HANDLER, label_selector=labels, field_selector=fields)
        for number, (labels, fields, *_) in enumerate(selectors)
    ]
    plan = ResourcePlan(SELECTOR, tuple(controllers), tuple(Finalizer(name, HANDLER) for name in finalizers))
    resource = Resource("example.com", "v1", "webapps", namespaced=namespaced)
    served = ServedResource(resource, [plan], runtime, kind or Kind())
    served.lead = lead
    return served


def scope(selector=EVERYTHING, namespace="ns"):
    return WatchScope(WEBAPPS, namespace, *selector[:2])


def bring(served, *events, selector=EVERYTHING):
    served.apply(scope(selector), list(events))


def watches(served):
    return [WatchOptions.of(one) for one in served.scopes(["ns"])]


# Watch selection.


@pytest.mark.rule("3.1")
@pytest.mark.parametrize(
    ("selectors", "options", "expected"),
    [
        ([EVERYTHING], {}, [EVERYTHING]),
        ([ON], {}, [ON]),
        ([ON, ON], {}, [EVERYTHING]),
        ([ON, ON], {"strategy": WatchStrategy.PER_CONTROLLER}, [ON]),
        ([ON, EVERYTHING], {"strategy": WatchStrategy.PER_CONTROLLER}, [ON, EVERYTHING]),
        ([ON], {"finalizers": [OURS]}, [ON]),
        ([ON], {"on_leave": OnLeave.KEEP}, [ON]),
        ([ON], {"finalizers": [OURS], "on_leave": OnLeave.KEEP}, [EVERYTHING]),
        ([(None, "x=1")], {"finalizers": [OURS], "on_leave": OnLeave.KEEP}, [WatchOptions(None, "x=1")]),
        ([("on=yes", "x=1")], {}, [WatchOptions(None, "x=1")]),
        ([ON, (None, "x=1")], {}, [EVERYTHING, WatchOptions(None, "x=1")]),
    ],
)
def test_controllers_share_watches_where_possible(selectors, options, expected):
    assert watches(serve(*selectors, **options)) == expected


@pytest.mark.parametrize(
    ("selector", "options", "leaves_unseen"),
    [
        (EVERYTHING, {}, False),
        (ON, {}, True),
        (ON, {"finalizers": [OURS], "on_leave": OnLeave.KEEP}, False),
        ((None, "x=1"), {}, True),
        (("on=yes", "x=1"), {}, True),
    ],
)
def test_server_side_selector_makes_delete_events_ambiguous(selector, options, leaves_unseen):
    (controller,) = serve(selector, **options).controllers
    assert controller.view.may_leave_unseen is leaves_unseen


@pytest.mark.parametrize(
    ("options", "finalizers", "keeps"),
    [
        ({"finalizers": [OURS], "on_leave": OnLeave.KEEP}, [OURS], True),
        ({"finalizers": [OURS], "on_leave": OnLeave.KEEP}, ["other.io/a"], False),
        ({"finalizers": [OURS]}, [OURS], False),
    ],
)
def test_object_with_kept_finalizers_stays_selected_during_deletion(options, finalizers, keeps):
    (controller,) = serve(ON, **options).controllers
    leaving = webapp(finalizers=finalizers)
    leaving["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    assert controller.view.matches(leaving) is keeps


def test_each_namespace_gets_one_watch_in_sorted_order():
    found = list(serve(EVERYTHING).scopes({"b", "a"}))
    assert [one.namespace for one in found] == ["a", "b"]
    assert [one.namespace for one in serve(EVERYTHING, namespaced=False).scopes({"a", "b"})] == [None]


@pytest.mark.rule("13.5")
def test_equal_options_share_one_watch():
    served = serve(ON)
    store = served.watch(EVERYTHING).store
    assert served.watch(EVERYTHING).store is store is served.stores[EVERYTHING]
    assert watches(served) == [ON, EVERYTHING]


# Routing of changes.


def test_changes_go_to_the_consumers_of_their_watch():
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    dependents = Dependents()
    served.watch(EVERYTHING).add_dependents(dependents)
    narrow, everything = served.controllers
    bring(served, ("ADDED", webapp(on="yes")), selector=ON)
    assert narrow.received == [("ADDED", "u1")] and not everything.received and dependents.received == ["adopt"]
    bring(served, ("ADDED", webapp("u2", "b")))
    assert (
        len(narrow.received) == 1
        and everything.received == [("ADDED", "u2")]
        and dependents.received[1:] == everything.received
    )


@pytest.mark.rule("2.15")
def test_complete_list_offers_dropped_changes_again():
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    narrow, everything = served.controllers
    served.apply(scope(), Mark.BEGIN_LIST)
    bring(served)
    assert not everything.received
    served.apply(scope(), Mark.END_LIST)
    assert everything.received == ["lost"] and not narrow.received


def test_deletion_releases_the_state_of_the_object():
    served = serve(EVERYTHING)
    bring(served, ("ADDED", webapp()), ("MODIFIED", webapp(version="2")))
    assert not served.kind.forgotten
    bring(served, ("DELETED", webapp(version="3")))
    assert served.kind.forgotten == [("u1", "ns/a")] and served.controllers[0].received[-1] == ("DELETED", "u1")


def test_dropped_namespace_counts_as_deleted():
    served = serve(EVERYTHING)
    bring(served, ("ADDED", webapp()))
    served.apply(scope(namespace="other"), [("ADDED", webapp("u2", "b", namespace="other"))])
    served.drop(scope())
    assert served.controllers[0].received[2:] == [("DELETED", "u1")]
    assert served.find("a", "ns") is None and served.find("b", "other") is not None


# Objects that leave.


@pytest.mark.parametrize(
    ("selectors", "finalizers", "is_looked_for"),
    [
        ([ON], [OURS], True),
        ([(None, "x=1")], [OURS], True),
        ([ON, ON], [OURS], True),
        ([ON, EVERYTHING], [OURS], False),
        ([EVERYTHING], [OURS], False),
        ([ON], [], False),
        ([], [OURS], False),
    ],
)
def test_selector_exit_needs_finalizers_and_selectors_on_all_controllers(selectors, finalizers, is_looked_for):
    served = serve(*selectors, finalizers=finalizers)
    assert (served._leaving is not None) is is_looked_for
    for namespace in ("ns", "ns", "other"):
        served.listed(scope(namespace=namespace))
    if is_looked_for:
        assert served._leaving.swept == ["ns", "other"]


def test_update_that_matches_no_selector_is_a_selector_exit():
    served = serve(ON, ON, finalizers=[OURS])
    noted = served._leaving.noted
    bring(served, ("ADDED", webapp("u1", "a")), ("ADDED", webapp("u2", "b", on="yes")))
    bring(served, ("MODIFIED", webapp("u2", "b", version="2", on="yes", also="yes")))
    assert not noted
    bring(served, ("MODIFIED", webapp("u2", "b", version="3")))
    assert noted == ["u2"]
    bring(served, ("DELETED", webapp("u2", "b", version="4")))
    assert noted == ["u2"]


def test_moving_between_controllers_is_not_a_selector_exit():
    served = serve(ON, ("also=yes", None), finalizers=[OURS])
    bring(served, ("ADDED", webapp(on="yes")), ("MODIFIED", webapp(version="2", also="yes")))
    assert not served._leaving.noted


def test_delete_event_on_a_filtered_watch_may_be_a_selector_exit():
    served = serve(ON, finalizers=[OURS])
    bring(served, ("ADDED", webapp(on="yes")), ("DELETED", webapp(version="2", on="yes")), selector=ON)
    assert served._leaving.noted == ["u1"]


def test_watch_without_controllers_reports_no_selector_exit():
    served = serve(ON, finalizers=[OURS])
    served.watch(EVERYTHING)
    bring(served, ("ADDED", webapp()), ("MODIFIED", webapp(version="2", also="yes")))
    assert not served._leaving.noted


# Version changes and leadership.


def test_all_components_share_the_served_version():
    served = serve(ON, finalizers=[OURS])
    (controller,) = served.controllers
    components = (controller.shared, served._leaving, types.SimpleNamespace(resource=served.finalizers._resource))
    assert all(one.resource is served.served_as for one in components)
    served.move(Resource("example.com", "v1", "webapps", shortcuts=frozenset({"w"})))
    assert served.served_as.before is None and served.resource.shortcuts
    served.move(NEWER)
    assert served.served_as.before == WEBAPPS and served.resource == NEWER


def test_new_leader_reconciles_everything_and_sweeps_for_selector_exits():
    served = serve(ON, finalizers=[OURS])
    served.listed(scope(ON))
    bring(served, ("ADDED", webapp(on="yes")), ("ADDED", webapp("u2", "b", on="yes")), selector=ON)
    served.suspend()
    assert not served.coordinator.held and "stand by" in served.controllers[0].received
    served.resume()
    assert served.coordinator.held
    assert served.controllers[0].scheduled == [("u1", 0.0, Trigger.ADDED), ("u2", 0.0, Trigger.ADDED)]
    assert served._leaving.swept == ["ns", "ns"]
    serve(EVERYTHING).resume()


# Writes.


def test_write_finishes_only_in_the_stores_that_saw_it_begin():
    served = serve(ON)
    bring(served, ("ADDED", webapp(on="yes")), selector=ON)
    served.begin_write("a", "ns")
    served.watch(EVERYTHING)
    served.begin_write("a", "ns")
    for version in ("2", "3"):
        served.end_write("a", "ns", webapp(version=version, on="yes"), origin=None, created=False)
    assert served.find("a", "ns")["metadata"]["resourceVersion"] == "3"
    assert not served._writing


def test_events_buffered_during_a_write_are_delivered_afterwards():
    served = serve(EVERYTHING)
    served.begin_write("a", "ns")
    bring(served, ("ADDED", webapp()))
    assert not served.controllers[0].received
    served.end_write("a", "ns", webapp(), origin=None, created=True)
    assert served.controllers[0].received == [(str(ChangeType.ADDED), "u1")]


@pytest.mark.parametrize("watched", ["ns", None])
def test_read_objects_are_tracked_only_where_the_secondary_watch_has_listed(watched):
    served, dependents = serve(EVERYTHING, ON, strategy=WatchStrategy.PER_CONTROLLER), Dependents()
    served.track([webapp()], 0.0)
    served.watch(EVERYTHING).add_dependents(dependents)
    together = WatchedVersions([served])
    together.track([webapp()], 0.0)
    served.apply(scope(ON, watched), Mark.BEGIN_LIST)
    served.apply(scope(ON, watched), Mark.END_LIST)
    together.track([webapp()], 0.0)
    assert dependents.received == ["adopt"], "nobody lists it"
    served.apply(scope(namespace=watched), Mark.BEGIN_LIST)
    together.track([webapp("u2")], 4.0)
    served.apply(scope(namespace=watched), Mark.END_LIST)
    together.track([webapp("u3"), webapp("u4", namespace="elsewhere")], 4.0)
    together.track([webapp("u5")], 6.0)
    elsewhere = [("late", "u4")] if watched is None else []
    assert dependents.received[1:] == [("met", "u2"), ("listed", watched), ("late", "u3"), *elsewhere, ("met", "u5")]
    served.drop(scope(namespace=watched))
    together.track([webapp("u6")], 6.0)
    assert dependents.received[-1] == ("met", "u5")


def test_versions_of_a_kind_share_one_observer():
    kind = Kind()
    one, other = serve(EVERYTHING, kind=kind), serve(EVERYTHING, kind=kind)
    assert WatchedVersions([one, other]).observer is one.observer is other.observer is kind.observer


def test_versions_of_a_kind_finish_a_write_together():
    versions = [serve(EVERYTHING), serve(EVERYTHING)]
    together = WatchedVersions(versions)
    together.begin_write("a", "ns")
    for one in versions:
        bring(one, ("ADDED", webapp()))
        assert not one.controllers[0].received
    together.end_write("a", "ns", webapp(), origin=None, created=True)
    assert [one.controllers[0].received for one in versions] == [[("ADDED", "u1")]] * 2
    assert together.bodies("a", "ns") == [webapp()] * 2
    assert not together.bodies("b", "ns")


def test_bodies_returns_the_copy_from_each_store_that_has_one():
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    assert served.find("a", "ns") is None and not served.bodies("a", "ns")
    bring(served, ("ADDED", new := webapp(version="2", on="yes")))
    assert served.find("a", "ns") == new and served.bodies("a", "ns") == [new]
    bring(served, ("ADDED", old := webapp(on="yes")), selector=ON)
    assert served.bodies("a", "ns") == [old, new]


# Triggers and inspection.


@pytest.mark.rule("12.7")
def test_trigger_reaches_the_named_controllers():
    served = serve(EVERYTHING, EVERYTHING)
    one, other = served.controllers
    one.accepts = False
    assert served.trigger("a", "ns", 5.0, None, Trigger.MANUAL)
    assert one.asked == other.asked == [("a", "ns", 5.0, Trigger.MANUAL)]
    assert not served.trigger("a", "ns", 5.0, "c0", Trigger.MANUAL)
    assert (len(one.asked), len(other.asked)) == (2, 1)
    assert not served.trigger("a", "ns", 5.0, "nobody", Trigger.MANUAL)


def test_removing_a_poll_keeps_the_others():
    served = serve(EVERYTHING)
    polls = [object(), object()]
    for poll in polls:
        served.add_poll(poll)
    served.remove_poll(polls[0])
    assert served.controllers[0].shared.polls == polls[1:]


@pytest.mark.parametrize("namespaced", [True, False])
def test_explain_uses_the_current_or_last_object_with_the_name(namespaced):
    served = serve(EVERYTHING, namespaced=namespaced)
    assert served.explain("a", "ns") == [{"of": "gone ns/a" if namespaced else "gone a"}]
    assert served.explain("a", None) == [{"of": "gone a"}]
    bring(served, ("ADDED", webapp(namespace="ns" if namespaced else None)))
    assert served.explain("a", "ns") == [{"of": "u1"}]


def test_name_of_falls_back_to_the_uid():
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    bring(served, ("ADDED", webapp()))
    assert (served.name_of("u1"), served.name_of("u2")) == ("ns/a", "u2")


def test_waiting_failing_and_pending_deletes_cover_all_controllers():
    served = serve(EVERYTHING, EVERYTHING)
    one, other = served.controllers
    one.waiting, other.waiting = ["r1"], ["r2", "r3"]
    assert list(served.waiting()) == [(one, "r1"), (other, "r2"), (other, "r3")]
    one.results.failing["u1"], other.results.failing["u2"] = "down", "out"
    assert served.failing() == {"u1": "down", "u2": "out"}
    other.pending_deletes.add("u1")
    assert served.has_pending_delete("u1") and not served.has_pending_delete("u2")


def test_a_resource_joins_its_kind():
    served = serve(EVERYTHING)
    assert served.kind.members == [served]
