"""Test what `health=True` tells Helm, Flux and `kubectl wait` about an object."""

import asyncio
import functools
import itertools
import json
import random

import pytest

import opkit
from opkit.errors import RegistrationError
from tests.support.kstatus import condition, health, kstatus
from tests.unit.runtime.conditions.test_conditions import without_subresource
from tests.unit.runtime.conditions.test_error_condition import EVERY_CHANGE, OTHER, Spec, Status, change, said
from tests.unit.sharedqueue.group import Group

APPS = "apps.v1.example.com"
THRICE = opkit.Retry(initial=10, jitter=0, attempts=3)


def crd(**status):
    fields = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    properties = {"spec": fields, "status": {**fields, "properties": {"size": {"type": "integer"}}, **status}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}]
    names = {"plural": "apps", "kind": "App"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "apps.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions},
    }


CRD = crd(default={"observedGeneration": -1})

# What a handler does, with the health after its first run, and the reason of Ready.
MODES = {
    "ready": ("Current", "Up"),
    "waits": ("InProgress", "Starting"),
    "returns": ("InProgress", "Progressing"),
    "removes": ("InProgress", "Progressing"),
    "reconciles": ("InProgress", "Migrating"),
    "throttled": ("InProgress", "Throttled"),
    "crashes": ("InProgress", "ReconcileFailed"),
    "rejected": ("InProgress", "ReconcileFailed"),
    "explains": ("Failed", "NoLicense"),
    "permanent": ("Failed", "ReconcileFailed"),
    "objects": ("Failed", "InvalidSpec"),
    "stalls": ("Failed", "DeadlineExceeded"),
}


def act(mode, conditions, patch):
    if mode == "returns":
        return
    conditions.set("Ready", True, "Up")
    match mode:
        case "waits":
            conditions.set("Ready", False, "Starting")
        case "removes":
            conditions.remove("Ready")
        case "reconciles":
            conditions.set("Reconciling", True, "Migrating")
        case "stalls":
            conditions.set("Stalled", True, "DeadlineExceeded", "boom")
        case "objects":
            conditions.set("Stalled", conditions.is_true("Ready"), "InvalidSpec", "boom")
        case "rejected":
            patch.status["size"] = "large"
        case "throttled":
            raise opkit.Throttled(delay=5)
        case "crashes":
            raise RuntimeError("boom")
        case "explains":
            conditions.set("Ready", False, "NoLicense")
            raise opkit.PermanentError("boom")
        case "permanent":
            conditions.set("Reconciling", True, "Migrating")
            raise opkit.PermanentError("boom")


async def main(spec, conditions, patch):
    act(spec.get("mode", "ready"), conditions, patch)


async def backup(spec, conditions, patch):
    act(spec.get("backup", "returns"), conditions, patch)


@pytest.fixture
def injector(registry, event_injector, tmp_path):
    def make(definition=CRD):
        (tmp_path / "crd.yaml").write_text(json.dumps(definition))
        return event_injector(registry, crds=[tmp_path / "crd.yaml"])

    return make


@pytest.fixture
def start(registry, injector):
    """Return a function that starts an operator with `health=True`, and reconciles one object."""

    def run(reconcile=main, spec=None, definition=CRD, **options):
        opkit.reconcile(APPS, registry=registry, health=True, retry=THRICE, **options)(reconcile)
        op = injector(definition)
        app = op.add(APPS, "shop", spec=spec or {})
        op.advance(1)
        return op, app

    return run


def assert_restart_changes_nothing(op, app):
    before = op.get(app)
    op.restart()
    op.advance(1)
    assert op.get(app) == before


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.full(keep=3)
def test_each_result_is_reported_in_one_request_and_ends_with_a_fix(start, mode):
    op, app = start()
    op.modify_status(app, {"conditions": [*op.get(app).status["conditions"], OTHER]})
    change(op, app, mode=mode)
    body = op.get(app)
    assert (health(body), said(op, app)[1]) == MODES[mode]
    assert body.status["observedGeneration"] == 2
    assert ("boom" in condition(body, "Stalled").get("message", "")) == (health(body) == "Failed")
    assert_restart_changes_nothing(op, app)
    assert len(op.writes()) == 2 or mode == "rejected"
    change(op, app, mode="ready")
    op.advance(10)
    assert health(op.get(app)) == "Current"
    assert op.get(app).status["conditions"][1:] == [OTHER]


def test_new_and_changed_objects_are_in_progress_until_they_are_handled(start):
    op, app = start()
    op.watch(APPS).hold()
    new = op.add(APPS, "new")
    change(op, app, size=2)
    assert [health(op.get(ref)) for ref in (app, new)] == ["InProgress"] * 2
    op.restart()
    op.settle()
    assert [health(op.get(ref)) for ref in (app, new)] == ["Current"] * 2


@pytest.mark.parametrize("mode", ["crashes", "rejected"])
def test_last_attempt_stalls_the_object_until_its_spec_changes(start, mode):
    op, app = start(spec={"mode": mode}, resync=100)
    op.advance(15)
    assert health(op.get(app)) == "InProgress"
    op.advance(20)
    stalled = op.get(app)
    assert health(stalled) == "Failed"
    assert_restart_changes_nothing(op, app)
    op.advance(500)
    assert op.get(app) == stalled
    change(op, app, size=2)
    assert health(op.get(app)) == "InProgress"


@pytest.mark.parametrize(
    ("first", "second"), [("ready", "returns"), ("permanent", "returns"), ("permanent", "rejected")]
)
def test_each_run_replaces_the_health_at_the_same_generation(start, first, second):
    modes = [first]

    async def reconcile(conditions, patch):
        act(modes[-1], conditions, patch)

    op, app = start(reconcile)
    modes.append(second)
    op.trigger(app)
    op.advance(1)
    assert health(op.get(app)) == "InProgress"


@pytest.mark.parametrize("has_handler", [False, True])
def test_invalid_spec_has_failed(start, has_handler):
    async def reconcile(spec: Spec, conditions):
        conditions.set("Ready", True, "Up")

    async def on_invalid(conditions):
        conditions.set("Ready", True, "StillRunning")

    op, app = start(reconcile, on_invalid=on_invalid if has_handler else None)
    change(op, app, size=2)
    assert health(op.get(app)) == "Failed"
    _, reason, message = said(op, app, "Stalled")
    assert reason == "InvalidSpec" and "must be odd" in message
    assert_restart_changes_nothing(op, app)


@pytest.mark.parametrize("is_delayed", [False, True])
@pytest.mark.parametrize("form", ["copy", "defaults", "exception"])
def test_patch_does_not_pass_off_an_old_ready(start, form, is_delayed):
    async def reconcile(meta, status, patch, conditions, attempt):
        if meta["generation"] == 1:
            conditions.set("Ready", True, "Up")
            return
        if attempt > 1:
            await asyncio.sleep(100)
        if form != "exception":
            patch.status = dict(status) if form == "copy" else Status()
        patch.status.update(observedGeneration=meta["generation"], size=1)
        if form == "exception":
            act("crashes", conditions, patch)

    op, app = start(reconcile)
    if is_delayed:
        op.fail("patch", "apps", "status").times(2, status=500)
    change(op, app, size=2)
    op.advance(30)
    assert op.get(app).status["size"] == 1
    assert health(op.get(app)) == "InProgress"


def test_first_conflict_reports_nothing(start):
    async def reconcile(spec, conditions):
        conditions.set("Ready", True, "Up")
        if spec:
            raise opkit.Conflict("try again")

    op, app = start(reconcile)
    op.modify(app, {"spec": {"size": 2}})
    op.drain()
    assert (len(op.calls()), len(op.writes()), health(op.get(app))) == (2, 1, "InProgress")


def test_paused_object_keeps_its_status(start):
    op, app = start(when=lambda body: "paused" not in body.annotations)
    op.modify(app, {"metadata": {"annotations": {"paused": "true"}}})
    assert_restart_changes_nothing(op, app)
    assert health(op.get(app)) == "Current"
    change(op, app, size=2)
    assert health(op.get(app)) == "InProgress"
    op.modify(app, {"metadata": {"annotations": None}})
    op.settle()
    assert health(op.get(app)) == "Current"


def test_failing_finalizer_is_reported_but_never_stalls(start, registry):
    @opkit.finalizer(APPS, registry=registry)
    async def clean_up():
        raise opkit.PermanentError("boom")

    op, app = start()
    op.delete(app)
    op.advance(1)
    assert (health(op.get(app)), said(op, app)[0], said(op, app, "Stalled")) == ("Terminating", "False", None)


def test_crd_without_a_default_or_the_subresource_causes_one_warning_each(start, caplog):
    op, app = start(definition=crd())
    op.add(APPS, "second")
    without_subresource(op, "apps")
    change(op, app, mode="crashes")
    op.advance(100)
    assert [call.attempt for call in op.calls() if call.outcome == "failure"] == [1, 2, 3]
    assert caplog.text.count("has no default for the status") == caplog.text.count("has no status subresource") == 1


@pytest.mark.parametrize("default_filters", [True, False])
def test_workers_of_a_shared_queue_keep_the_backoff(registry, default_filters):
    opkit.reconcile(
        "webapps.v1.example.com", registry=registry, health=True, retry=THRICE, default_filters=default_filters
    )(main)
    with Group(registry) as op:
        for worker in "ab":
            op.start(worker)
        app = op.add("webapps", "shop", spec={"mode": "crashes"})
        op.advance(100)
        assert ([call.attempt for call in op.calls("main")], health(op.get(app))) == ([1, 2, 3], "Failed")
        change(op, app, mode="ready")
        op.advance(200)
        assert (len(op.calls("main")), health(op.get(app))) == (4 if default_filters else 5, "Current")


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({}, "Current"),
        ({"on_add": lambda body: not body.spec}, "InProgress"),
        ({"generic": lambda body: not body.spec}, "InProgress"),
    ],
)
def test_new_generation_is_filtered_like_an_addition(start, filters, expected):
    op, app = start(on_update=lambda new, old: False, strategy=EVERY_CHANGE, **filters)
    op.modify(app, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert len(op.calls()) == 1
    change(op, app, contact="me")
    assert health(op.get(app)) == expected


def test_handler_that_changes_its_own_spec_runs_again(start):
    async def reconcile(patch, conditions):
        patch.spec["zone"] = "a"
        conditions.set("Ready", True, "Up")

    op, app = start(reconcile)
    assert (len(op.calls()), health(op.get(app))) == (2, "Current")


@pytest.mark.parametrize("mode", ["ready", "crashes", "permanent"])
def test_handler_that_always_changes_its_spec_backs_off(start, mode):
    numbers = itertools.count()

    async def reconcile(patch, conditions):
        patch.spec["run"] = next(numbers)
        act(mode, conditions, patch)

    op, _ = start(reconcile)
    op.advance(60)
    assert 3 <= len(op.calls()) <= 5


@pytest.mark.parametrize("fix", [{"metadata": {"annotations": {"paused": "true"}}}, {"spec": {"backup": None}}])
def test_error_of_a_second_controller_does_not_outlast_its_cause(start, registry, fix):
    filters = {"when": lambda body: not body.annotations, "on_update": lambda new, old: False}
    opkit.reconcile(APPS, registry=registry, error_condition="Ready", **filters)(backup)
    op, app = start(spec={"backup": "permanent"})
    assert health(op.get(app)) == "Failed"
    op.modify(app, fix)
    op.settle()
    assert health(op.get(app)) == "Current"


def test_early_run_is_not_the_last_attempt(start):
    op, app = start(spec={"mode": "crashes"})
    op.advance(12)
    op.trigger(app)
    op.advance(1)
    assert (len(op.calls()), health(op.get(app))) == (3, "InProgress")
    op.advance(20)
    assert health(op.get(app)) == "Failed"


def test_erased_error_of_a_second_controller_returns(start, registry):
    opkit.reconcile(APPS, registry=registry, error_condition="Ready")(backup)
    op, app = start(spec={"backup": "permanent"})
    op.modify_status(app, {"conditions": [OTHER]})
    op.settle()
    assert health(op.get(app)) == "Failed"


@pytest.mark.parametrize("mode", ["ready", "permanent"])
def test_crd_may_be_updated_after_the_operator(start, mode):
    unknown = "x-kubernetes-preserve-unknown-fields"
    old = crd(properties={"conditions": {unknown: True}})
    del old["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"][unknown]
    op, app = start(spec={"mode": mode}, definition=old)
    op.settle()
    assert "observedGeneration" not in op.get(app).status
    op.modify(("customresourcedefinitions", "apps.example.com"), {"spec": CRD["spec"]})
    op.advance(61)
    assert (op.get(app).status["observedGeneration"], health(op.get(app))) == (1, MODES[mode][0])


def test_restored_status_is_replaced(start):
    op, app = start()
    op.modify_status(app, {"observedGeneration": 7})
    op.settle()
    assert health(op.get(app)) == "Current"


@pytest.mark.parametrize("type_", ["Ready", "Other"])
@pytest.mark.parametrize("mode", ["waits", "permanent"])
def test_conditions_that_another_client_has_replaced_are_corrected(start, mode, type_):
    op, app = start(spec={"mode": mode})
    op.modify_status(app, {"conditions": [{**OTHER, "type": type_}]})
    op.advance(1)
    assert (len(op.calls()), health(op.get(app))) == (2, MODES[mode][0])


@pytest.mark.parametrize("option", ["Ready", "BackedUp", None])
def test_second_controller_cannot_make_an_object_ready(start, registry, caplog, option):
    opkit.reconcile(APPS, registry=registry, error_condition=option)(backup)
    op, app = start(spec={"mode": "waits", "backup": "ready"})
    op.trigger(app, controller="backup")
    op.settle()
    assert (health(op.get(app)), len(op.writes())) == ("InProgress", 1)
    assert caplog.text.count("backup can't set Ready") == 1
    change(op, app, mode="ready", backup="permanent")
    assert health(op.get(app)) == ("Failed" if option == "Ready" else "Current")


def test_controllers_that_divide_the_objects_each_report_their_own(start, registry):
    opkit.reconcile(APPS, registry=registry, health=True, label_selector="role=backup")(backup)
    op, app = start()
    selected = op.add(APPS, "selected", labels={"role": "backup"}, spec={"backup": "waits"})
    op.settle()
    assert [health(op.get(ref)) for ref in (app, selected)] == ["Current", "InProgress"]


@pytest.mark.parametrize(
    ("options", "message"),
    [({}, "backup already reports the health"), ({"error_condition": "Synced"}, "in Ready, not in Synced")],
)
def test_options_that_cannot_take_effect_are_rejected(start, registry, options, message):
    opkit.reconcile(APPS, registry=registry, health=True)(backup)
    with pytest.raises(RegistrationError, match=message):
        start(**options)


def final_health(spec):
    """Return an object's health once both controllers have used up their attempts."""
    failing = ("crashes", "rejected", "explains", "permanent")
    return "Failed" if spec["mode"] in failing or spec["backup"] in failing else MODES[spec["mode"]][0]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("seed", range(300))
def test_health_is_never_wrong_despite_faults_and_a_second_controller(registry, injector, seed):
    rng = random.Random(seed)
    states = []

    def record(new, old):
        states.append(new)
        return False

    async def watcher():
        pass

    for handler, options in rng.sample([(main, {"health": True}), (backup, {"error_condition": "Ready"})], 2):
        strategy = rng.choice([None, EVERY_CHANGE])
        opkit.reconcile(APPS, registry=registry, retry=THRICE, strategy=strategy, **options)(handler)
    opkit.reconcile(APPS, registry=registry, default_filters=False, on_update=record)(watcher)
    op = injector()
    app = op.add(APPS, "shop", spec={"mode": "ready", "backup": "returns"})
    for _ in range(8):
        failure = op.fail("patch", "apps", "status")
        rng.choice([failure.reply_lost, failure.unreachable, functools.partial(failure.delay, 2), op.restart])()
        second = rng.choice(["returns", "returns", "ready", "crashes", "explains"])
        op.modify(app, {"spec": {"mode": rng.choice([*MODES]), "backup": second}})
        op.advance(rng.choice([0, 1, 15, 60]))
    op.advance(200)
    assert health(op.get(app)) == final_health(op.get(app).spec)
    if op.get(app).spec["mode"] == "explains":
        op.trigger(app)  # if both fail, the handler's own message stays only until its next run
        op.advance(1)
    assert_restart_changes_nothing(op, app)
    assert len(states) >= 4
    for body in states:
        assert health(body) != "Current" or body.spec["mode"] == "ready", body
        assert kstatus(body) != "Failed" or final_health(body.spec) == "Failed", body
