"""A resource that is served: which watches it needs, who hears of what they bring, and what ends with it."""

import types

import pytest

from opkit import Settings, Trigger
from opkit._core.api.protocol import Mark, WatchScope
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.settings import OnLeave, WatchStrategy
from opkit._leaderelection.leader_state import LeaderState
from opkit._registry.plan.parts import ControllerPlan, Finalizer, Handler, ResourcePlan
from opkit._runtime.cache.store import ChangeType
from opkit._runtime.controller import served_resource as room
from opkit._runtime.controller.foreign_finalizers import UnknownFinalizers
from opkit._runtime.controller.grouping import WatchedVersions
from opkit._runtime.controller.served_resource import EVERYTHING, ServedResource
from opkit._runtime.observers.observer import Observer

WEBAPPS = Resource("example.com", "v1", "webapps")
NEWER = Resource("example.com", "v2", "webapps")
OURS = "example.com/cleanup"
ON = ("on=yes", None)


def webapp(uid="u1", name="a", version="1", namespace="ns", finalizers=(), **labels):
    meta = {"name": name, "uid": uid, "resourceVersion": version, "labels": labels, "finalizers": list(finalizers)}
    if namespace is not None:
        meta["namespace"] = namespace
    return {"metadata": meta}


class Controller:
    """One controller, which writes down what it is told."""

    def __init__(self, controller, shared, store, view):
        self.controller, self.shared, self.store, self.view = controller, shared, store, view
        self.name, self.logger = controller.name, None
        self.results = types.SimpleNamespace(failing={})
        shared.controllers.append(self)
        self.waiting = []
        self.controller_queue = types.SimpleNamespace(queue=types.SimpleNamespace(waiting=lambda: self.waiting))
        self.told, self.scheduled, self.asked, self.goodbyes = [], [], [], set()
        self.accepts = True
        self.secondaries = types.SimpleNamespace(invalidate=lambda: None)

    def offer(self, change):
        self.told.append((str(change.type), change.uid))

    def offer_lost(self):
        self.told.append("lost")

    def stand_by(self):
        self.told.append("stand by")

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
        return uid in self.goodbyes

    def finalize(self, raw, request):
        """Run the finalizers of an object that has left."""


class Leaving:
    """Who looks after what has left."""

    def __init__(self, controller, *, resource, runtime, finalizers, coordinator):
        self.controller, self.resource = controller, resource
        self.noted, self.swept = [], []

    def note(self, raw, **_):
        self.noted.append(raw["metadata"]["uid"])

    def sweep(self, namespace):
        self.swept.append(namespace)


class Kind:
    """What all versions share."""

    def __init__(self):
        self.cleanups, self.memos, self.members, self.forgotten = None, {}, [], []
        self.decision_log, self.coordinator, self.observer = self, self, Observer()
        self.held, self.notes = True, []
        self.unknown_finalizers = UnknownFinalizers()

    def drop_memo(self, uid):
        """Forget the author's values."""

    def join(self, member):
        self.members.append(member)

    def forget(self, uid, name):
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
        self.told = []

    def adopt(self):
        self.told.append("adopt")

    def offer(self, change):
        self.told.append((str(change.type), change.uid))

    def track(self, raw, is_late):
        self.told.append(("late" if is_late else "met", raw["metadata"]["uid"]))

    def end_list(self, namespace):
        self.told.append(("listed", namespace))


@pytest.fixture(autouse=True)
def small_rooms(monkeypatch):
    monkeypatch.setattr(room, "Controller", Controller)
    monkeypatch.setattr(room, "SelectorExit", Leaving)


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
    """A served resource with a controller for each pair of a label selector and a field selector."""
    settings = Settings()
    settings.watch.strategy, settings.finalizers.on_leave = strategy, on_leave
    lead = LeaderState()
    if not leads:
        lead.lose()
    clock = types.SimpleNamespace(now=lambda: 5.0)
    runtime = types.SimpleNamespace(settings=settings, lead=lead, writer=None, clock=clock)
    controllers = [
        ControllerPlan(f"c{number}", SELECTOR, HANDLER, label_selector=labels, field_selector=fields)
        for number, (labels, fields) in enumerate(selectors)
    ]
    plan = ResourcePlan(SELECTOR, tuple(controllers), tuple(Finalizer(name, HANDLER) for name in finalizers))
    resource = Resource("example.com", "v1", "webapps", namespaced=namespaced)
    served = ServedResource(resource, [plan], runtime, kind or Kind())
    served.lead = lead
    return served


def scope(selector=EVERYTHING, namespace="ns"):
    return WatchScope(WEBAPPS, namespace, *selector)


def bring(served, *events, selector=EVERYTHING):
    served.apply(scope(selector), list(events))


def watches(served):
    return [(one.label_selector, one.field_selector) for one in served.scopes(["ns"])]


# Which watches.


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
        ([(None, "x=1")], {"finalizers": [OURS], "on_leave": OnLeave.KEEP}, [(None, "x=1")]),
        ([("on=yes", "x=1")], {}, [(None, "x=1")]),
        ([ON, (None, "x=1")], {}, [EVERYTHING, (None, "x=1")]),
    ],
)
def test_controllers_share_their_watches_as_far_as_they_can(selectors, options, expected):
    """What the server need not send is not asked for, unless somebody wants to see objects that have left."""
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
def test_who_watches_a_part_may_not_see_why_an_object_has_gone(selector, options, leaves_unseen):
    """It may be there still."""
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
def test_what_keeps_our_finalizers_is_ours_until_its_deletion(options, finalizers, keeps):
    """If they are to be kept, and are ours."""
    (controller,) = serve(ON, **options).controllers
    leaving = webapp(finalizers=finalizers)
    leaving["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    assert controller.view.matches(leaving) is keeps


def test_namespaces_are_watched_one_by_one_and_in_order():
    """For what has none there is one watch."""
    found = list(serve(EVERYTHING).scopes({"b", "a"}))
    assert [one.namespace for one in found] == ["a", "b"]
    assert [one.namespace for one in serve(EVERYTHING, namespaced=False).scopes({"a", "b"})] == [None]


@pytest.mark.rule("13.5")
def test_who_needs_all_objects_gets_a_watch_of_everything():
    """One for all of those."""
    served = serve(ON)
    store = served.watch_everything()
    assert served.watch_everything() is store is served.stores[EVERYTHING]
    assert watches(served) == [ON, EVERYTHING]


# Who hears of what.


def test_changes_go_to_those_who_read_that_watch():
    """The dependents read that of everything."""
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    dependents = Dependents()
    served.add_dependents(dependents)
    narrow, everything = served.controllers
    bring(served, ("ADDED", webapp(on="yes")), selector=ON)
    assert narrow.told == [("ADDED", "u1")] and not everything.told and dependents.told == ["adopt"]
    bring(served, ("ADDED", webapp("u2", "b")))
    assert len(narrow.told) == 1 and everything.told == [("ADDED", "u2")] and dependents.told[1:] == everything.told


@pytest.mark.rule("2.15")
def test_a_complete_list_brings_back_what_was_lost():
    """To those who read it, and only at its end."""
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    narrow, everything = served.controllers
    served.apply(scope(), Mark.BEGIN_LIST)
    bring(served)
    assert not everything.told
    served.apply(scope(), Mark.END_LIST)
    assert everything.told == ["lost"] and not narrow.told


def test_nothing_of_what_is_deleted_is_kept():
    """After everybody has been told. What only changes is kept."""
    served = serve(EVERYTHING)
    bring(served, ("ADDED", webapp()), ("MODIFIED", webapp(version="2")))
    assert not served.kind.forgotten
    bring(served, ("DELETED", webapp(version="3")))
    assert served.kind.forgotten == [("u1", "ns/a")] and served.controllers[0].told[-1] == ("DELETED", "u1")


def test_what_is_not_served_any_more_counts_as_deleted():
    """In that namespace."""
    served = serve(EVERYTHING)
    bring(served, ("ADDED", webapp()))
    served.apply(scope(namespace="other"), [("ADDED", webapp("u2", "b", namespace="other"))])
    served.drop(scope())
    assert served.controllers[0].told[2:] == [("DELETED", "u1")]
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
def test_objects_leave_where_all_look_at_a_part_and_finalizers_are_declared(selectors, finalizers, is_looked_for):
    """Only then is there a look around after a list: one in each namespace."""
    served = serve(*selectors, finalizers=finalizers)
    assert (served._leaving is not None) is is_looked_for
    for namespace in ("ns", "ns", "other"):
        served.listed(scope(namespace=namespace))
    if is_looked_for:
        assert served._leaving.swept == ["ns", "other"]


def test_what_somebody_still_wants_has_not_left():
    """On a shared watch an update tells; what is new there has not left, and what is deleted is gone."""
    served = serve(ON, ON, finalizers=[OURS])
    noted = served._leaving.noted
    bring(served, ("ADDED", webapp("u1", "a")), ("ADDED", webapp("u2", "b", on="yes")))
    bring(served, ("MODIFIED", webapp("u2", "b", version="2", on="yes", also="yes")))
    assert not noted
    bring(served, ("MODIFIED", webapp("u2", "b", version="3")))
    assert noted == ["u2"]
    bring(served, ("DELETED", webapp("u2", "b", version="4")))
    assert noted == ["u2"]


def test_what_goes_from_one_controller_to_another_has_not_left():
    """Somebody still looks after it."""
    served = serve(ON, ("also=yes", None), finalizers=[OURS])
    bring(served, ("ADDED", webapp(on="yes")), ("MODIFIED", webapp(version="2", also="yes")))
    assert not served._leaving.noted


def test_what_goes_from_a_narrow_watch_may_have_left():
    """It may be there still: somebody has to look."""
    served = serve(ON, finalizers=[OURS])
    bring(served, ("ADDED", webapp(on="yes")), ("DELETED", webapp(version="2", on="yes")), selector=ON)
    assert served._leaving.noted == ["u1"]


def test_a_watch_that_no_controller_reads_tells_nothing_about_leaving():
    """Secondary objects come by it that never were anybody's."""
    served = serve(ON, finalizers=[OURS])
    served.watch_everything()
    bring(served, ("ADDED", webapp()), ("MODIFIED", webapp(version="2", also="yes")))
    assert not served._leaving.noted


# Moving, and the lead.


def test_all_rooms_see_how_the_resource_is_served():
    """They look at one value, which remembers the version before, if it is another one."""
    served = serve(ON, finalizers=[OURS])
    (controller,) = served.controllers
    rooms = (controller.shared, served._leaving, types.SimpleNamespace(resource=served.finalizers._resource))
    assert all(one.resource is served.served_as for one in rooms)
    served.move(Resource("example.com", "v1", "webapps", shortcuts=frozenset({"w"})))
    assert served.served_as.before is None and served.resource.shortcuts
    served.move(NEWER)
    assert served.served_as.before == WEBAPPS and served.resource == NEWER


def test_who_comes_to_lead_runs_everything_and_looks_for_what_has_left():
    """Where it has been listed, and there again."""
    served = serve(ON, finalizers=[OURS])
    served.listed(scope(ON))
    bring(served, ("ADDED", webapp(on="yes")), ("ADDED", webapp("u2", "b", on="yes")), selector=ON)
    served.suspend()
    assert not served.coordinator.held and "stand by" in served.controllers[0].told
    served.resume()
    assert served.coordinator.held
    assert served.controllers[0].scheduled == [("u1", 0.0, Trigger.ADDED), ("u2", 0.0, Trigger.ADDED)]
    assert served._leaving.swept == ["ns", "ns"]
    serve(EVERYTHING).resume()


# Writes.


def test_an_own_write_is_settled_in_the_watches_that_saw_it_begin():
    """One that is added meanwhile knows nothing of its beginning. Two at a time end one by one."""
    served = serve(ON)
    bring(served, ("ADDED", webapp(on="yes")), selector=ON)
    served.begin_write("a", "ns")
    served.watch_everything()
    served.begin_write("a", "ns")
    for version in ("2", "3"):
        served.end_write("a", "ns", webapp(version=version, on="yes"), origin=None, created=False)
    assert served.find("a", "ns")["metadata"]["resourceVersion"] == "3"
    assert not served._writing


def test_what_an_own_write_changes_is_told():
    """An object that it has made is there at once."""
    served = serve(EVERYTHING)
    served.begin_write("a", "ns")
    bring(served, ("ADDED", webapp()))
    assert not served.controllers[0].told
    served.end_write("a", "ns", webapp(), origin=None, created=True)
    assert served.controllers[0].told == [(str(ChangeType.ADDED), "u1")]


@pytest.mark.parametrize("watched", ["ns", None])
def test_what_runs_go_by_is_told_where_a_list_will_tell_of_its_end(watched):
    """Together with whether one was complete since it was asked for. A watch with a selector shows a part only."""
    served, dependents = serve(EVERYTHING, ON, strategy=WatchStrategy.PER_CONTROLLER), Dependents()
    served.track([webapp()], 0.0)
    served.add_dependents(dependents)
    together = WatchedVersions([served])
    together.track([webapp()], 0.0)
    served.apply(scope(ON, watched), Mark.BEGIN_LIST)
    served.apply(scope(ON, watched), Mark.END_LIST)
    together.track([webapp()], 0.0)
    assert dependents.told == ["adopt"], "nobody lists it"
    served.apply(scope(namespace=watched), Mark.BEGIN_LIST)
    together.track([webapp("u2")], 4.0)
    served.apply(scope(namespace=watched), Mark.END_LIST)
    together.track([webapp("u3"), webapp("u4", namespace="elsewhere")], 4.0)
    together.track([webapp("u5")], 6.0)
    elsewhere = [("late", "u4")] if watched is None else []
    assert dependents.told[1:] == [("met", "u2"), ("listed", watched), ("late", "u3"), *elsewhere, ("met", "u5")]
    served.drop(scope(namespace=watched))
    together.track([webapp("u6")], 6.0)
    assert dependents.told[-1] == ("met", "u5")


def test_versions_of_one_kind_tell_of_a_write_once():
    """By what they share."""
    kind = Kind()
    one, other = serve(EVERYTHING, kind=kind), serve(EVERYTHING, kind=kind)
    assert WatchedVersions([one, other]).observer is one.observer is other.observer is kind.observer


def test_versions_of_one_kind_settle_a_write_together():
    """Each holds back its events until the answer is known."""
    versions = [serve(EVERYTHING), serve(EVERYTHING)]
    together = WatchedVersions(versions)
    together.begin_write("a", "ns")
    for one in versions:
        bring(one, ("ADDED", webapp()))
        assert not one.controllers[0].told
    together.end_write("a", "ns", webapp(), origin=None, created=True)
    assert [one.controllers[0].told for one in versions] == [[("ADDED", "u1")]] * 2
    assert together.bodies("a", "ns") == [webapp()] * 2
    assert not together.bodies("b", "ns")


def test_streams_that_differ_show_an_object_each_in_its_way():
    """Those that do not know it are left out."""
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    assert served.find("a", "ns") is None and not served.bodies("a", "ns")
    bring(served, ("ADDED", new := webapp(version="2", on="yes")))
    assert served.find("a", "ns") == new and served.bodies("a", "ns") == [new]
    bring(served, ("ADDED", old := webapp(on="yes")), selector=ON)
    assert served.bodies("a", "ns") == [old, new]


# From outside.


@pytest.mark.rule("12.7")
def test_a_trigger_is_for_the_controllers_that_are_meant():
    """It was accepted if one of them has accepted it."""
    served = serve(EVERYTHING, EVERYTHING)
    one, other = served.controllers
    one.accepts = False
    assert served.trigger("a", "ns", 5.0, None, Trigger.MANUAL)
    assert one.asked == other.asked == [("a", "ns", 5.0, Trigger.MANUAL)]
    assert not served.trigger("a", "ns", 5.0, "c0", Trigger.MANUAL)
    assert (len(one.asked), len(other.asked)) == (2, 1)
    assert not served.trigger("a", "ns", 5.0, "nobody", Trigger.MANUAL)


def test_polls_are_told_until_they_are_removed():
    """Those that stay are."""
    served = serve(EVERYTHING)
    polls = [object(), object()]
    for poll in polls:
        served.add_poll(poll)
    served.remove_poll(polls[0])
    assert served.controllers[0].shared.polls == polls[1:]


@pytest.mark.parametrize("namespaced", [True, False])
def test_the_decisions_are_those_about_who_has_the_name_or_had_it_last(namespaced):
    """A namespace is ignored for what has none."""
    served = serve(EVERYTHING, namespaced=namespaced)
    assert served.explain("a", "ns") == [{"of": "gone ns/a" if namespaced else "gone a"}]
    assert served.explain("a", None) == [{"of": "gone a"}]
    bring(served, ("ADDED", webapp(namespace="ns" if namespaced else None)))
    assert served.explain("a", "ns") == [{"of": "u1"}]


def test_people_are_told_names():
    """Where one is known."""
    served = serve(ON, EVERYTHING, strategy=WatchStrategy.PER_CONTROLLER)
    bring(served, ("ADDED", webapp()))
    assert (served.name_of("u1"), served.name_of("u2")) == ("ns/a", "u2")


def test_what_waits_fails_or_says_goodbye_does_so_in_any_controller():
    """Together they make the picture."""
    served = serve(EVERYTHING, EVERYTHING)
    one, other = served.controllers
    one.waiting, other.waiting = ["r1"], ["r2", "r3"]
    assert list(served.waiting()) == [(one, "r1"), (other, "r2"), (other, "r3")]
    one.results.failing["u1"], other.results.failing["u2"] = "down", "out"
    assert served.failing() == {"u1": "down", "u2": "out"}
    other.goodbyes.add("u1")
    assert served.has_pending_delete("u1") and not served.has_pending_delete("u2")


def test_a_resource_joins_its_kind():
    """Which is asked what is still known of an object."""
    served = serve(EVERYTHING)
    assert served.kind.members == [served]
