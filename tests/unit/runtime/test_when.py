"""Test `when=`, a condition on the object that is checked before every reconcile."""

import contextlib

import pytest

import opkit

PRIMARY = ("example.com", "v1", "webs")


@opkit.filter.generic
def is_paused(body):
    return body.spec.get("paused", False)


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture
def calls(registry):
    """Declare a controller with `when=~is_paused`, and return the values of `spec.n` that it reconciles."""
    seen = []

    @opkit.reconcile(*PRIMARY, when=~is_paused, owns=[("v1", "configmaps")], resync=1000, registry=registry)
    async def reconcile(spec):
        seen.append(spec.get("n"))
        return opkit.success(requeue_after=spec["again"]) if "again" in spec else None

    return seen


@pytest.fixture
def op(event_injector, registry, calls):
    return event_injector(registry)


def child_of(web):
    owner = {"apiVersion": "example.com/v1", "kind": "Web", "name": web.name, "uid": web.uid}
    return {"ownerReferences": [owner]}


REASONS = {
    "event": lambda op, web: op.modify(web, {"spec": {"n": 2}}),
    "secondary": lambda op, web: op.add("configmaps", "child", metadata=child_of(web)),
    "trigger": lambda op, web: op.trigger(web),
    "requeue": lambda op, web: op.advance(60),
    "resync": lambda op, web: op.advance(1200),
}


@pytest.mark.parametrize("reason", REASONS)
def test_false_condition_blocks_every_trigger(op, calls, reason):
    web = op.add("webs", "a", spec={"n": 1, **({"again": 50} if reason == "requeue" else {})})
    op.drain()
    op.modify(web, {"spec": {"paused": True, "again": None}})
    op.drain()
    calls.clear()
    REASONS[reason](op, web)
    op.drain()
    assert calls == []
    assert "is_paused" in op.filtered(web)[-1].by
    assert any("is_paused" in str(one) for one in op.explain(web)[-2:])


def test_false_condition_blocks_retries(event_injector, registry):

    @opkit.reconcile(*PRIMARY, when=~is_paused, registry=registry)
    async def reconcile():
        raise OSError("down")

    op = event_injector(registry)
    web = op.add("webs", "a")
    op.drain()
    op.modify(web, {"spec": {"paused": True}})
    op.advance(1000)
    assert len(op.calls()) == 1
    op.modify(web, {"spec": {"paused": False}})
    op.drain()
    assert [call.attempt for call in op.calls()] == [1, 1]


@pytest.mark.parametrize(
    "pause, resume",
    [
        ({"spec": {"paused": True}}, {"spec": {"paused": False}}),
        ({"metadata": {"labels": {"paused": "yes"}}}, {"metadata": {"labels": {"paused": None}}}),
    ],
    ids=["spec", "label"],
)
def test_change_that_makes_the_condition_true_passes_the_default_filters(event_injector, registry, pause, resume):
    seen = []

    @opkit.filter.generic
    def is_held(body):
        return body.spec.get("paused", False) or body.labels.get("paused") == "yes"

    @opkit.reconcile(*PRIMARY, when=~is_held, registry=registry)
    async def reconcile(spec):
        seen.append(spec["n"])

    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.settle()
    op.modify(web, pause)
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert seen == [1]
    op.modify(web, resume)
    op.settle()
    assert seen == [1, 2]


def test_object_created_paused_is_reconciled_on_unpause(op, calls):
    web = op.add("webs", "a", spec={"n": 1, "paused": True})
    op.settle()
    assert calls == []
    op.modify(web, {"spec": {"paused": None}})
    op.settle()
    assert calls == [1]


def test_condition_does_not_block_finalizers(event_injector, registry, calls):
    cleaned = []

    @opkit.finalizer(*PRIMARY, registry=registry)
    async def clean(name):
        cleaned.append(name)

    op = event_injector(registry)
    paused, never = op.add("webs", "a"), op.add("webs", "b", spec={"paused": True})
    op.settle()
    op.modify(paused, {"spec": {"paused": True}})
    op.settle()
    assert op.get(paused).metadata["finalizers"] and not op.get(never).metadata.get("finalizers")
    op.delete(paused)
    op.delete(never)
    op.settle()
    assert cleaned == ["a"] and not op.exists(paused) and not op.exists(never)


def test_condition_must_be_a_generic_filter(registry):

    @opkit.reconcile(*PRIMARY, when=opkit.filter.update(lambda new, old: True), registry=registry)
    async def reconcile():
        pass

    with pytest.raises(opkit.RegistrationError, match="when needs a filter of kind generic; "):
        registry.compile()


def test_plan_shows_the_condition(registry, calls):
    plan = registry.compile()
    assert "when       ~is_paused" in str(plan)
    assert plan.as_dict()["resources"][0]["controllers"][0]["when"] == "~is_paused"


def test_condition_is_checked_again_on_resync(event_injector, registry):
    state = {"open": False}
    is_open = opkit.filter.generic(lambda body: state["open"])

    @opkit.reconcile(*PRIMARY, when=is_open, resync=1000, registry=registry)
    async def reconcile():
        pass

    op = event_injector(registry)
    op.add("webs", "a")
    op.drain()
    state["open"] = True
    op.advance(1200)
    assert [call.trigger for call in op.calls()] == [{opkit.Trigger.RESYNC}]


@pytest.mark.parametrize("paused", [False, True])
@pytest.mark.parametrize("change", ["status", "label"])
def test_unchanged_condition_does_not_bypass_the_default_filters(op, calls, change, paused):
    web = op.add("webs", "a", spec={"n": 1, "paused": paused})
    op.settle()
    if change == "status":
        op.modify_status(web, {"phase": "Ready"})
    else:
        op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert calls == ([] if paused else [1]) and op.filtered(web)[-1].by == "default"


def test_filtered_out_request_records_its_trigger(op, calls):
    web = op.add("webs", "a", spec={"n": 1})
    op.drain()
    op.trigger(web)
    assert calls == [1, 1] and not op.filtered()
    op.modify(web, {"spec": {"paused": True}})
    op.drain()
    op.trigger(web)
    op.trigger(web, after=5)
    op.modify(web, {"spec": {"n": 2}})
    op.drain()
    op.add("webs", "b", spec={"paused": True})
    op.drain()
    assert [one.type for one in op.filtered()] == ["MODIFIED", "MANUAL", "MODIFIED", "ADDED"]


def test_skipped_reconcile_causes_no_extra_poll(event_injector, registry, calls):
    polled = []

    @opkit.poll(of=PRIMARY, interval=1000, registry=registry)
    async def fetch():
        polled.append(op.now)
        return {}

    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"paused": True}})
    op.advance(400)
    polled.clear()
    op.trigger(web)
    op.advance(10)
    assert polled == []
    op.modify(web, {"spec": {"paused": False}})
    op.advance(10)
    assert len(polled) == 1


def has_no_mark(body):
    return "paused" not in body.annotations


def pause(op, web, is_paused=True):
    op.modify(web, {"metadata": {"annotations": {"paused": "yes" if is_paused else None}}})
    op.drain()


@pytest.mark.parametrize("default_filters", [True, False])
def test_the_end_of_a_pause_passes_the_update_filter(event_injector, registry, default_filters):
    seen = []
    options = {"on_update": lambda new, old: new.spec["n"] != old.spec["n"], "default_filters": default_filters}

    @opkit.reconcile(*PRIMARY, when=has_no_mark, registry=registry, **options)
    async def reconcile(spec):
        seen.append(spec["n"])

    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.drain()
    pause(op, web)
    op.modify(web, {"spec": {"n": 2}})
    op.drain()
    pause(op, web, False)
    op.modify(web, {"spec": {"other": 1}})
    op.drain()
    assert seen == [1, 2]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("error", [RuntimeError, opkit.PermanentError])
@pytest.mark.parametrize("during_a_run", [False, True])
def test_a_pause_ends_the_failure_and_its_backoff(event_injector, registry, error, during_a_run):
    @opkit.reconcile(*PRIMARY, when=has_no_mark, registry=registry)
    async def reconcile():
        raise error("outage")

    op = event_injector(registry)
    web = op.add("webs", "a", spec={})
    op.advance(600)
    assert op.metric("opkit_objects_failing") == 1
    with op.pause("reconcile") if during_a_run else contextlib.nullcontext():
        if during_a_run:
            op.trigger(web)
            op.advance(0.1)
        op.modify(web, {"metadata": {"annotations": {"paused": "yes"}}})
        op.advance(0.1)
    op.drain()
    assert op.metric("opkit_objects_failing") == 0
    calls = len(op.calls())
    pause(op, web, False)
    assert [call.attempt for call in op.calls()[calls:]] == [1]


def test_the_finalizer_of_a_paused_object_counts_as_failing(event_injector, registry):
    opkit.reconcile(*PRIMARY, when=has_no_mark, registry=registry)(lambda: None)

    @opkit.finalizer(*PRIMARY, registry=registry)
    async def clean_up():
        raise RuntimeError("outage")

    op = event_injector(registry)
    web = op.add("webs", "a", spec={})
    op.drain()
    pause(op, web)
    op.delete(web)
    op.advance(10)
    assert op.metric("opkit_objects_failing") == 1


@pytest.mark.parametrize("has_active_controller", [False, True])
def test_an_object_is_not_polled_while_all_its_controllers_pause_it(event_injector, registry, has_active_controller):
    polled, outside = [], {"size": 1}

    @opkit.reconcile(*PRIMARY, when=has_no_mark, registry=registry)
    async def reconcile(): ...

    if has_active_controller:
        opkit.reconcile(*PRIMARY, controller="other", registry=registry)(lambda: None)

    @opkit.poll(of=PRIMARY, interval=60, each=True, registry=registry)
    async def observe(name):
        polled.append(name)
        return outside["size"]

    op = event_injector(registry)
    web = op.add("webs", "a", spec={}, annotations={"paused": "yes"})
    op.advance(600)
    assert bool(polled) == has_active_controller
    pause(op, web, False)
    op.advance(10)
    outside["size"] = 2
    op.advance(60)
    assert [call.trigger for call in op.calls("reconcile")] == [{"MODIFIED"}, {"POLL"}]


def has_opted_in(body):
    return body.labels["opt-in"] == "true"


@pytest.fixture
def opt_in(event_injector, registry):
    """Return an operator whose condition raises for an object without the label."""

    @opkit.reconcile(*PRIMARY, when=has_opted_in, registry=registry)
    async def reconcile(patch):
        patch.status["seen"] = True

    @opkit.finalizer(*PRIMARY, name="example.com/clean-up", registry=registry)
    async def clean_up():
        pass

    @opkit.poll(of=PRIMARY, interval=10, each=True, registry=registry)
    async def poll(name, cluster):
        await cluster.patch_status(PRIMARY, name, None, {"polled": True})

    return event_injector(registry)


def test_a_raising_condition_fails_the_run_until_it_is_true(opt_in, caplog):
    web = opt_in.add("webs", "a")
    before = opt_in.get(web)
    opt_in.advance(100)
    assert opt_in.get(web) == before
    assert not opt_in.calls()
    assert "failed (attempt 3): when=has_opted_in raised KeyError: 'opt-in'" in caplog.text
    assert "the event is accepted" not in caplog.text
    assert [event["reason"] for event in opt_in.list("events")] == ["ReconcileFailed"]
    opt_in.modify(web, {"metadata": {"labels": {"opt-in": "true"}}})
    opt_in.drain()
    assert opt_in.get(web).status["seen"]


def test_an_object_fails_only_while_its_condition_raises(opt_in):
    web = opt_in.add("webs", "a")
    for value in (None, "false", None, "false"):
        opt_in.modify(web, {"metadata": {"labels": {"opt-in": value}}})
        opt_in.advance(100)
        assert opt_in.metric("opkit_objects_failing") == (value is None)


def test_a_raising_condition_blocks_no_deletion(opt_in):
    web = opt_in.add("webs", "a", labels={"opt-in": "true"})
    opt_in.drain()
    opt_in.modify(web, {"metadata": {"labels": None}, "spec": {"n": 1}})
    opt_in.advance(100)
    opt_in.delete(web)
    opt_in.drain()
    assert opt_in.calls("clean_up")
    assert not opt_in.exists(web)


def test_a_raising_event_filter_still_accepts_the_event(event_injector, registry):
    opkit.reconcile(*PRIMARY, generic=has_opted_in, registry=registry)(lambda: None)
    op = event_injector(registry)
    op.add("webs", "a")
    op.settle()
    assert len(op.calls()) == 1


def has_delete_policy(body):
    return body.labels["policy"] == "Delete"


@pytest.fixture
def by_policy(event_injector, registry):
    """Return an operator whose second finalizer has a condition that raises for an object without the label."""

    @opkit.reconcile(*PRIMARY, registry=registry)
    async def reconcile(): ...

    @opkit.finalizer(*PRIMARY, name="example.com/announce", registry=registry)
    async def announce(): ...

    @opkit.finalizer(*PRIMARY, name="example.com/drop", when=has_delete_policy, registry=registry)
    async def drop(): ...

    return event_injector(registry)


@pytest.mark.rule("8.15")
def test_a_finalizers_raising_condition_fails_the_run_and_causes_no_cleanup(by_policy, caplog):
    web = by_policy.add("webs", "a")
    by_policy.advance(100)
    assert "finalizers" not in by_policy.get(web).metadata
    assert "(attempt 3): when=has_delete_policy of the finalizer example.com/drop raised KeyError" in caplog.text
    assert "the event is accepted" not in caplog.text
    assert by_policy.metric("opkit_objects_failing") == 1
    by_policy.delete(web)
    by_policy.advance(100)
    assert not by_policy.exists(web)
    assert not by_policy.calls()


@pytest.mark.rule("8.15")
@pytest.mark.parametrize(("policy", "cleanups"), [("Delete", ["announce", "drop"]), ("Retain", ["announce"])])
def test_an_edit_that_repairs_a_finalizers_condition_ends_the_backoff(by_policy, policy, cleanups):
    web = by_policy.add("webs", "a")
    by_policy.advance(3600)
    by_policy.modify(web, {"metadata": {"labels": {"policy": policy}}})
    by_policy.drain()
    by_policy.delete(web)
    by_policy.drain()
    assert [call.handler for call in by_policy.calls()] == ["reconcile", *cleanups]


@pytest.mark.rule("8.15")
def test_an_attached_finalizer_is_not_affected_by_its_raising_condition(by_policy):
    web = by_policy.add("webs", "a", labels={"policy": "Delete"})
    by_policy.drain()
    by_policy.modify(web, {"metadata": {"labels": None}, "spec": {"n": 1}})
    by_policy.drain()
    by_policy.delete(web)
    by_policy.drain()
    assert [call.handler for call in by_policy.calls()] == ["reconcile", "reconcile", "announce", "drop"]


@pytest.mark.rule("8.15")
def test_a_finalizers_condition_is_checked_on_the_body_that_is_patched(by_policy):
    by_policy.fail("patch", "webs").delay(5)
    web = by_policy.add("webs", "a", labels={"policy": "Delete"})
    by_policy.advance(1)
    by_policy.modify(web, {"metadata": {"labels": None}})
    by_policy.advance(100)
    assert "finalizers" not in by_policy.get(web).metadata
    assert not by_policy.calls()


@pytest.mark.rule("8.15", "8.16")
@pytest.mark.parametrize(("policy", "is_dropped"), [("Delete", True), ("Retain", False)])
def test_kopfs_finalizer_causes_no_cleanup_while_the_condition_raises(by_policy, caplog, policy, is_dropped):
    web = by_policy.add("webs", "a", finalizers=["kopf.zalando.org/KopfFinalizerMarker"])
    by_policy.delete(web)
    by_policy.advance(100)
    assert [call.handler for call in by_policy.calls()] == ["announce"]
    assert "of the finalizer example.com/drop raised KeyError" in caplog.text
    by_policy.modify(web, {"metadata": {"labels": {"policy": policy}}})
    by_policy.advance(1000)
    assert bool(by_policy.calls("drop")) == is_dropped
    caplog.clear()
    by_policy.advance(3600)
    assert "raised KeyError" not in caplog.text
