"""Test that `opkit explain`, `opkit status` and the status API say why an object is waiting."""

import json

import pytest

import opkit
from opkit._cli.explain import _text_lines
from opkit._cli.status import status_sections
from opkit._endpoints.status.query import Query
from opkit._endpoints.status.state import OperatorStatus
from opkit.settings import WatchStrategy
from tests.unit.endpoints.status.conftest import WIDGETS

KOPF = "kopf.zalando.org/KopfFinalizerMarker"


def explained(status, name="a", resource="widgets"):
    return list(_text_lines(status.request("explain", resource, None, name)))


def rows(status, state):
    return status.request("objects", Query.parse({"state": state}))["objects"]


def totals(status):
    status.op.advance(1)  # the overview is cached for half a second
    return status.request("overview")["totals"]


def summary(status):
    """Return the lines of `opkit status`, without their alignment."""
    status.op.advance(1)
    lists = {
        state.replace("-", "_"): rows(status, state) for state in ("running", "failing", "not-ready", "terminating")
    }
    sections = status_sections({**status.request("overview"), **lists})
    return [" ".join(line.split()) for section in sections for line in section.splitlines()]


def ready(value, **fields):
    return {"conditions": [{"type": "Ready", "status": value, **fields}]}


@pytest.fixture
def queues():
    """Return a registry whose widgets are ready once they have `spec.queue`."""
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, registry=registry)
    async def reconcile(spec, conditions):
        if "queue" in spec:
            conditions.set("Ready", True, "Queued", "a message that stays private")
        else:
            conditions.set("Ready", False, "QueueMissing", spec.get("message", "Create the queue default"))
        conditions.set("Synced", False, "Behind", "a message that stays private")

    return registry


def test_the_reason_of_a_false_ready_condition_comes_first(seen, queues):
    status = seen(queues)
    status.op.add("widgets", "a", spec={})
    status.op.add("widgets", "b", spec={"queue": "default"})
    status.op.drain()
    assert explained(status)[1] == "Not ready: QueueMissing: Create the queue default"
    assert not any("Not ready" in line for line in explained(status, "b"))
    assert summary(status)[-3:] == [
        "Not ready:",
        "RESOURCE OBJECT REASON",
        "widgets.example.com default/a QueueMissing: Create the queue default",
    ]


def test_the_count_and_the_filter_follow_each_change(seen, queues):
    status = seen(queues)
    first, second, _ = (status.op.add("widgets", name, spec={}) for name in "abc")
    assert totals(status)["not_ready"] == status.controller()["not_ready"] == 3
    status.op.modify(first, {"spec": {"queue": "default"}})
    assert totals(status)["not_ready"] == 2
    status.op.delete(second)
    assert totals(status)["not_ready"] == 1
    assert [one["name"] for one in rows(status, "not-ready")] == ["c"]


def test_a_condition_of_another_client_counts_although_it_triggers_no_run(seen):
    status = seen()
    widget = status.op.add("widgets", "a", spec={})
    status.op.drain()
    for value, count in (("False", 1), ("Unknown", 0), ("False", 1), ("True", 0)):
        status.op.modify_status(widget, ready(value))
        assert totals(status)["not_ready"] == count
        assert ("Not ready: no reason is given" in explained(status)) == bool(count)
    assert len(status.op.calls()) == 1


@pytest.mark.parametrize("strategy", list(WatchStrategy))
def test_an_object_counts_once_while_any_controller_selects_it(seen, strategy):
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.watch.strategy = strategy

    @opkit.reconcile(*WIDGETS, label_selector="a", registry=registry)
    def first():
        raise ValueError("no")

    @opkit.reconcile(*WIDGETS, label_selector="b", registry=registry)
    def second():
        raise ValueError("no")

    status = seen(registry, settings=settings)
    widget = status.op.add("widgets", "a", status=ready("False"))
    for labels, count in (({}, 0), ({"a": "", "b": ""}, 1), ({"a": None}, 1), ({"b": None}, 0)):
        status.op.modify(widget, {"metadata": {"labels": labels}})
        assert totals(status) == {"not_ready": count, "failing": count, "terminating": 0}
        assert status.request("objects", Query(has_total=True))["total"] == count


@pytest.mark.parametrize(
    "odd", ["broken", {"conditions": "none"}, {"conditions": {"Ready": "False"}}, {"conditions": [1]}]
)
def test_a_status_of_another_shape_has_no_ready_condition(seen, odd):
    status = seen()
    status.op.add("widgets", "a", status=odd)
    assert totals(status)["not_ready"] == 0
    assert [call.outcome for call in status.op.calls()] == ["success"]


def test_sharded_replicas_count_each_object_once_while_shards_move(replicas, queues):
    settings = opkit.Settings()
    settings.leader_election.mode, settings.leader_election.lease_name = "sharded", "widgets"
    group = replicas(queues, n=1, settings=settings)

    def counts():
        group.advance(120)
        running = [one for one in group if one.is_running]
        tasks = [one.loop.create_task(OperatorStatus(one.operator).overview()) for one in running]
        group.advance(1)
        return [task.result()["totals"]["not_ready"] for task in tasks]

    for number in range(20):
        group.add("widgets", f"w{number}", spec={})
    assert counts() == [20]
    second = group.join()
    shares = counts()
    assert sum(shares) == 20 and min(shares) > 0
    second.kill()
    assert counts() == [20]


def test_status_counts_the_objects_beyond_the_first_page(seen):
    status = seen()
    for number in range(230):
        status.op.add("widgets", f"w{number}", status=ready("False"))
    assert summary(status)[-1] == "and 220 more"


@pytest.mark.rule("16.6")
@pytest.mark.parametrize(("is_shown", "message"), [(True, f"{'m' * 150}…{'m' * 149}"), (False, "(hidden)")])
def test_the_message_is_cut_or_hidden_and_no_other_condition_is_exposed(seen, queues, is_shown, message):
    settings = opkit.Settings()
    settings.ui.messages = is_shown
    status = seen(queues, settings=settings)
    status.op.add("widgets", "a", spec={"message": "m" * 5000})
    status.op.add("widgets", "b", spec={"queue": "default"})
    status.op.drain()
    found = status.request("explain", "widgets", None, "a")
    conditions = [one["not_ready"] for one in (found, *found["controllers"], *rows(status, "not-ready"))]
    assert conditions == [{"reason": "QueueMissing", "message": message}] * 3
    everything = [found, status.request("explain", "widgets", None, "b"), status.request("objects", Query())]
    assert "private" not in json.dumps(everything) and "m" * 151 not in json.dumps(everything)


def test_a_condition_cannot_add_lines_or_control_characters(seen):
    status = seen()
    status.op.add("widgets", "a", status=ready("False", reason="Odd\x1b[2J", message="one\nNow: two"))
    status.op.drain()
    assert explained(status)[1] == "Not ready: Odd [2J: one Now: two"


@pytest.fixture
def cleanups(registry):
    """Declare three finalizers. The second one does what `spec.dns` says."""

    def dns(spec, requeue):
        match spec.get("dns"):
            case "fail":
                raise ValueError("the zone is locked")
            case "wait":
                requeue(after=600)
            case "throttle":
                raise opkit.Throttled(600)

    for name, handler in (("files", lambda: None), ("dns", dns), ("account", lambda: None)):
        opkit.finalizer(*WIDGETS, name=f"example.com/{name}", registry=registry)(handler)


@pytest.mark.usefixtures("cleanups")
@pytest.mark.parametrize(
    ("dns", "others", "cause"),
    [
        ("fail", ["other.io/hold"], "the finalizer example.com/dns, which has failed"),
        ("wait", [], "the finalizer example.com/dns, which has asked to wait"),
        ("throttle", [], "the finalizer example.com/dns, which is throttled"),
        (None, ["other.io/hold"], "another controller's finalizer other.io/hold"),
        (None, [KOPF], f"kopf's finalizer {KOPF}"),
        (None, ["example.com/old"], "the finalizer example.com/old, which this operator does not declare"),
    ],
)
def test_a_waiting_deletion_names_its_cause(seen, dns, others, cause):
    status = seen()
    widget = status.op.add("widgets", "a", spec={"dns": dns} if dns else {}, finalizers=others)
    status.op.drain()
    assert totals(status)["terminating"] == 0 and "deletion waits" not in explained(status)[1]
    status.op.delete(widget)
    assert totals(status)["terminating"] == 1
    assert explained(status)[1] == f"The deletion waits for {cause}."
    assert f"widgets.example.com default/a The deletion waits for {cause}." in summary(status)


def test_a_foreground_deletion_waits_for_the_dependents(seen):
    status = seen()
    widget = status.op.add("widgets", "a")
    owner = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "a", "uid": status.op.get(widget).uid}
    meta = {"name": "a", "finalizers": ["other.io/hold"], "ownerReferences": [{**owner, "blockOwnerDeletion": True}]}
    status.op.add({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta})
    status.op.delete(widget, propagation="foreground")
    status.op.advance(1)
    assert explained(status)[1].endswith("foregroundDeletion, until the object's dependents are gone.")


@pytest.mark.usefixtures("cleanups")
def test_the_cause_changes_as_a_deletion_proceeds(seen):
    status = seen()
    widget = status.op.add("widgets", "a", spec={"dns": "fail"}, finalizers=["other.io/hold"])
    status.op.drain()
    status.op.delete(widget)
    status.op.advance(1)
    assert any("Finalizer example.com/dns ran" in line and "the zone is locked" in line for line in explained(status))
    status.op.modify(widget, {"spec": {"dns": None}})
    status.op.advance(60)
    assert explained(status)[1] == "The deletion waits for another controller's finalizer other.io/hold."
    status.op.modify(widget, {"metadata": {"finalizers": None}})
    assert totals(status)["terminating"] == 0 and rows(status, "terminating") == []


@pytest.mark.usefixtures("cleanups")
@pytest.mark.parametrize("resource", ["widgets", "gadgets"])
def test_a_deletion_that_waits_for_a_user_of_the_object_says_so(seen, registry, resource):
    """A widget has finalizers of its own, and its reconcile has failed, which is not the cause."""
    opkit.reconcile("gadgets.v1.example.com", registry=registry)(lambda: None)
    opkit.reconcile("sites.v1.example.com", registry=registry)(lambda: None)
    protect = opkit.references(f"{resource}.v1.example.com", of="sites.v1.example.com", protect=True, registry=registry)
    protect(lambda spec: [("default", "a")])
    status = seen()
    used = status.op.add(resource, "a", spec={"fail": "no"})
    status.op.add("sites", "shop", spec={})
    status.op.advance(1)
    status.op.delete(used)
    status.op.advance(1)
    cause = explained(status, resource=resource)[1]
    assert cause.startswith("The deletion waits for the finalizer") and "failed" not in cause
    assert ("default/shop" if resource == "widgets" else "the object is in use") in cause


@pytest.mark.rule("16.6")
def test_a_throttled_object_is_listed_without_its_key(seen):
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, throttle_key=lambda body: body.spec["account"], registry=registry)
    async def reconcile(name):
        if name == "a":
            raise opkit.Throttled(600)

    status = seen(registry)
    status.op.add("widgets", "a", spec={"account": "private-1"})
    status.op.add("widgets", "b", spec={"account": "private-2"})
    status.op.advance(1)
    assert [one["name"] for one in rows(status, "throttled")] == ["a"]
    assert "is throttled by an external service" in explained(status)[-1]
    responses = [status.request("explain", "widgets", None, "a"), status.request("overview"), rows(status, "throttled")]
    assert "private" not in json.dumps(responses)


@pytest.mark.parametrize("kind", [RuntimeError, TimeoutError, opkit.TemporaryError, opkit.PermanentError])
def test_an_error_with_several_lines_is_marked_and_the_log_has_the_rest(seen, caplog, kind):
    registry = opkit.Registry()

    @opkit.reconcile(*WIDGETS, registry=registry)
    async def reconcile(name):
        raise kind("helm upgrade failed:\n" + ("the chart has no values" if name == "a" else ""))

    status = seen(registry)
    for name in "ab":
        status.op.add("widgets", name, spec={})
    status.op.advance(0.001)
    assert [one["message"] for one in rows(status, "failing")] == [
        f"{kind.__name__}: helm upgrade failed: … (more lines in the log)",
        f"{kind.__name__}: helm upgrade failed:",
    ]
    assert f"{kind.__name__}: helm upgrade failed:\nthe chart has no values" in caplog.text
    assert not any("more lines" in event["message"] for event in status.op.list("events"))


@pytest.mark.parametrize("handler", ["reconcile", "terminating", "finalizer", "finalizer on leaving", "delete"])
def test_the_log_has_all_lines_of_a_deliberate_error_but_not_its_cause(event_injector, caplog, handler):
    """A cause such as `CalledProcessError` can quote a password."""
    registry, settings = opkit.Registry(), opkit.Settings()
    settings.finalizers.on_leave = "finalize"

    def fail_in(*handlers):
        if handler in handlers:
            raise opkit.TemporaryError("login failed:\nthe account is locked") from OSError("--password=private")

    @opkit.reconcile(*WIDGETS, label_selector="team", terminating=True, registry=registry)
    async def reconcile(body):
        fail_in("terminating" if "deletionTimestamp" in body.metadata else "reconcile")

    @opkit.finalizer(*WIDGETS, name="example.com/cleanup", registry=registry)
    async def cleanup(requeue):
        fail_in("finalizer", "finalizer on leaving")
        if handler == "terminating":
            requeue(after=60)

    @opkit.delete(*WIDGETS, registry=registry)
    async def deleted():
        fail_in("delete")

    op = event_injector(registry, settings)
    widget = op.add("widgets", "a", labels={"team": "red"})
    op.advance(0.1)
    if handler == "finalizer on leaving":
        op.modify(widget, {"metadata": {"labels": None}})
    else:
        op.delete(widget)
    op.advance(0.1)
    assert "TemporaryError: login failed:\nthe account is locked" in caplog.text
    assert "private" not in caplog.text


def test_an_object_that_has_only_left_the_selector_is_not_listed_as_being_deleted(seen):
    registry = opkit.Registry()
    opkit.reconcile(*WIDGETS, label_selector="team", registry=registry)(lambda: None)
    opkit.delete(*WIDGETS, registry=registry)(lambda: 1 / 0)
    status = seen(registry)
    widget = status.op.add("widgets", "a", labels={"team": "red"})
    status.op.drain()
    status.op.modify(widget, {"metadata": {"labels": None}})
    assert totals(status)["terminating"] == 0 and rows(status, "terminating") == []
