"""Test when the watch of a dynamic kind stops, and that one object's kinds can't harm the others."""

import pytest

import opkit
from opkit._endpoints.health import readiness
from tests.unit.runtime.dynamic.bundles import (
    ACCOUNT,
    BUNDLES,
    CONFIG,
    PRIORITY,
    RECORD,
    SECRET,
    SHOP,
    WIDGET,
    child,
    crd,
    follower,
    installer,
    last_error,
    named,
    record,
    set_objects,
    target,
    watched,
)

pytestmark = pytest.mark.rule("13.39")

BAD = ("bundles", "bad")


@pytest.fixture(params=["owns", "references"])
def needing(request, registry):
    """Declare an operator, and return a function that makes the spec of an object that needs a body's kind."""
    if request.param == "owns":
        installer(registry, cross_namespace=True)
        return lambda body: {"objects": [body]}
    follower(registry)
    return lambda body: {"targetRef": target(body)}


def with_workers(limit):
    settings = opkit.Settings()
    settings.parallel.limit = limit
    return settings


def is_ready(op):
    return op._process.operator.is_ready and readiness(op._process.operator).is_ready


def test_a_forbidden_kind_fails_only_its_own_object(registry, event_injector, needing):
    op = event_injector(registry)
    op.fail("list", "secrets").times(1_000_000, status=403)
    op.add(*BAD, spec=needing(SECRET))
    op.add(*SHOP, spec=needing(CONFIG))
    op.drain()
    assert last_error(op) == ""
    assert "can't be watched: RBAC permission is missing; grant list and watch" in last_error(op, BAD)
    assert not op.exists("secrets", "key") and record(op, BAD) is None
    op.restart()
    op.drain()
    assert is_ready(op)
    op.delete(BAD)
    op.drain()
    assert not op.exists(BAD)


@pytest.mark.parametrize("status", [403, 503])
@pytest.mark.parametrize("has_synced", [False, True])
def test_a_failing_kind_fires_no_critical_alert(registry, event_injector, needing, status, has_synced):
    op = event_injector(registry)
    op.add(*BAD, spec=needing(SECRET))
    if has_synced:
        op.settle()
    for verb in ("list", "watch"):
        op.fail(verb, "secrets").times(1_000_000, status=status)
    if has_synced:
        op.watch("secrets").disconnect()
    op.advance(900)
    assert op.metric("opkit_streams_failing", resource="secrets") == 1
    assert op.metric("opkit_stream_silence_seconds", resource="secrets") == 0
    assert op.metric("workqueue_depth") == 0
    assert is_ready(op) and not op._process.operator.dead()


def test_a_named_watch_of_a_dynamic_kind_still_counts_as_silent(registry, event_injector, needing):
    @opkit.reconcile("secrets", registry=registry)
    async def secrets(): ...

    op = event_injector(registry)
    op.add(*BAD, spec=needing(SECRET))
    op.settle()
    for verb in ("list", "watch"):
        op.fail(verb, "secrets").times(1_000_000, status=403)
    op.watch("secrets").disconnect()
    op.advance(900)
    assert op.metric("opkit_streams_failing", resource="secrets") == 2
    assert op.metric("opkit_stream_silence_seconds", resource="secrets") > 180


def test_a_worker_writes_no_kind_that_it_cant_list(registry, start):
    op = start(installer(registry))
    op.fail("list", "secrets").times(1_000_000, status=403)
    op.add(*BAD, spec={"objects": [SECRET]})
    op.advance(30)
    assert "403" in last_error(op, BAD)
    assert not op.exists("secrets", "key") and record(op, BAD) is None


def test_a_later_permission_takes_effect_although_the_retries_have_ended(registry, event_injector, needing):
    settings = opkit.Settings()
    settings.retry = opkit.Retry(initial=3000, maximum=3000, attempts=1)
    op = event_injector(registry, settings)
    op.fail("list", "secrets").times(4, status=403)
    op.add(*SHOP, spec=needing(SECRET))
    op.advance(120)
    assert [bool(call.error) for call in op.calls()][:2] == [True, False]


@pytest.mark.parametrize(
    ("body", "message"),
    [
        (child("ConfigMapp", "settings"), "check its name and API group"),
        (child("Deployment", "web", "apps/v2"), "use deployments.v1.apps"),
        (WIDGET, "does not serve"),
    ],
)
def test_a_misspelled_or_missing_kind_fails_only_its_own_object(registry, event_injector, needing, body, message):
    op = event_injector(registry)
    op.add(*BAD, spec=needing(body))
    op.add(*SHOP, spec=needing(CONFIG))
    op.drain()
    assert body["kind"] in last_error(op, BAD) and message in last_error(op, BAD)
    assert last_error(op) == "" and is_ready(op)


@pytest.mark.parametrize("is_new", [True, False], ids=["CRD", "version"])
def test_a_child_is_written_as_soon_as_its_kind_is_served(registry, event_injector, is_new):
    op = event_injector(installer(registry))
    if not is_new:
        op.add(crd("Widget", "v1alpha1"))
    op.add(*SHOP, spec={"objects": [WIDGET]})
    op.advance(200)
    op.apply(crd("Widget", "v1alpha1", "v1"))
    op.drain()
    assert op.exists("widgets", "knob")
    assert (record(op), watched(op)) == ("widgets.parts.example.com", ["widgets"])


def test_a_list_that_hangs_holds_the_workers_only_briefly(registry, event_injector, needing):
    op = event_injector(registry, with_workers(2))
    op.fail("list", "secrets").delay(50)
    for number in range(20):
        op.add("bundles", f"slow-{number}", spec=needing(child("Secret", f"key-{number}")))
    op.add(*SHOP, spec=needing(CONFIG))
    op.advance(2.5)
    assert last_error(op) == "" and is_ready(op)
    op.advance(50)
    assert last_error(op, ("bundles", "slow-19")) == ""


def test_many_kinds_that_hang_hold_the_workers_only_briefly(registry, event_injector, needing):
    op = event_injector(registry, with_workers(2))
    for number in range(40):
        op.add(crd(f"Slow{number}"))
        op.fail("list", f"slow{number}s").delay(50)
        op.add("bundles", f"slow-{number}", spec=needing(child(f"Slow{number}", "a", "parts.example.com/v1")))
    op.add(*SHOP, spec=needing(CONFIG))
    op.advance(4)
    assert last_error(op) == ""


def test_after_a_restart_only_the_objects_of_a_slow_kind_wait_for_it(registry, event_injector, needing):
    op = event_injector(registry, with_workers(1))
    op.add(*BAD, spec=needing(SECRET))
    op.add(*SHOP, spec=needing(CONFIG))
    op.settle()
    before, writes = len(op.calls()), len(op.writes())
    op.fail("list", "secrets").delay(10)
    op.restart()
    op.advance(3)
    assert {call.name for call in op.calls()[before:]} == {"shop"} and is_ready(op)
    op.advance(8)
    assert op.calls()[-1].name == "bad"
    assert not any(call.error for call in op.calls()) and len(op.writes()) == writes


def test_too_many_kinds_are_rejected_before_any_request(registry, event_injector):
    op = event_injector(installer(registry))
    op.add(*SHOP, spec={"objects": [CONFIG, *(child(f"Kind{number}", "a") for number in range(100))]})
    op.drain()
    assert "have 101 kinds, but an object can own at most 100" in last_error(op)
    assert not op.writes() and not watched(op)


@pytest.mark.full
def test_all_of_the_allowed_kinds_can_be_replaced_at_once(registry, event_injector):
    op = event_injector(installer(registry))
    parts = []
    for number in range(200):
        op.add(crd(f"Part{number}"))
        parts.append(child(f"Part{number}", "a", "parts.example.com/v1"))
    op.add(*SHOP, spec={"objects": parts[:100]})
    op.settle()
    set_objects(op, *parts[100:])
    op.settle()
    assert len(record(op).split()) == 100 and not any(call.error for call in op.calls())


def test_an_objects_kind_is_not_taken_for_a_handlers_bare_name(registry, event_injector):
    @opkit.reconcile("bundles", owns="*", registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync(spec.get("objects", []))

    op = event_injector(named(registry))
    op.add(crd("Bundle", group="example.com"))
    op.settle()
    op.add(crd("Bundle"))
    other = child("Bundle", "a", "parts.example.com/v1", spec={})
    op.add(child("Bundle", "shop", "example.com/v1", spec={"objects": [other]}))
    op.settle()
    assert watched(op) == ["bundles"] and {call.name for call in op.calls()} == {"shop"}


def test_a_bare_name_in_owns_does_not_cover_another_group(registry, event_injector):
    op = event_injector(installer(registry, owns=["deployments", "*"]))
    op.drain()
    op.add(crd("Deployment"))
    op.add(*SHOP, spec={"objects": [child("Deployment", "a", "parts.example.com/v1")]})
    op.settle()
    set_objects(op)
    op.settle()
    assert [write.verb for write in op.writes() if write.resource.plural == "deployments"] == ["apply", "delete"]


def test_a_deletion_that_a_recorded_kind_blocks_names_both_remedies(registry, event_injector):
    op = event_injector(installer(registry, cross_namespace=True))
    op.add(*SHOP, spec={"objects": [PRIORITY, SECRET]})
    op.settle()
    op.fail("list", "secrets").times(1_000_000, status=403)
    op.delete(SHOP)
    op.drain()
    assert f"remove the kind from the annotation {RECORD}" in last_error(op)
    op.modify(SHOP, {"metadata": {"annotations": {RECORD: ""}}})
    op.delete(("secrets", "key"))
    op.advance(60)
    assert not op.exists(SHOP) and not op.exists("priorityclasses", "shop")


def test_an_unused_watch_stops_and_can_start_again(registry, event_injector, needing):
    op = event_injector(registry)
    op.add(*SHOP, spec=needing(ACCOUNT))
    op.add("bundles", "other", spec=needing(CONFIG))
    op.settle()
    op.modify(SHOP, {"spec": needing(SECRET)})
    op.advance(590)
    assert watched(op) == ["configmaps", "secrets", "serviceaccounts"]
    op.advance(20)
    assert watched(op) == ["configmaps", "secrets"]
    operator = op._process.operator
    assert "serviceaccounts" not in {resource.plural for resource in operator.served}
    assert not operator._internals.resource("serviceaccounts").stores

    op.modify(SHOP, {"spec": needing(ACCOUNT)})
    op.settle()
    runs = len(op.calls())
    if op.exists("serviceaccounts", "worker"):
        op.delete(("serviceaccounts", "worker"))
    else:
        op.add(ACCOUNT)
    op.settle()
    assert len(op.calls()) == runs + 1


def test_a_kind_that_the_operator_also_names_keeps_only_its_named_watch(registry, event_injector, needing):
    @opkit.reconcile("configmaps", label_selector="app=shop", registry=registry)
    async def configmaps(): ...

    op = event_injector(registry)
    op.add(*SHOP, spec=needing(CONFIG))
    op.settle()
    assert watched(op) == ["configmaps"]
    op.delete(SHOP)
    op.advance(700)
    assert watched(op) == []
    op.add("configmaps", "selected", labels={"app": "shop"})
    op.settle()
    assert len(op.calls("configmaps")) == 1


def test_a_write_is_not_skipped_for_a_cache_that_has_stopped(registry, event_injector):
    @opkit.reconcile("secrets", registry=registry)
    async def paint(cluster):
        await cluster.patch("configmaps", "settings", None, {"data": {"color": "green"}})

    op = event_injector(follower(registry))
    config = op.add(CONFIG)
    op.add(*SHOP, spec={"targetRef": target(CONFIG)})
    op.settle()
    op.delete(SHOP)
    op.advance(700)
    for name in ("first", "second"):
        op.modify(config, {"data": {"color": "blue"}})
        op.add("secrets", name)
        op.settle()
        assert op.get(config)["data"] == {"color": "green"}


@pytest.mark.parametrize("kind", ["configmapz", "deploymentz.apps"])
def test_a_misspelled_kind_in_secondary_fails_the_run(registry, event_injector, kind):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(secondary):
        secondary(kind)

    op = event_injector(registry)
    op.add(*SHOP, spec={})
    op.drain()
    assert f"the server does not serve {kind}" in last_error(op)


def test_an_optional_crd_in_secondary_gets_one_warning(registry, event_injector, caplog):
    @opkit.reconcile(BUNDLES, owns="*", registry=registry)
    async def reconcile(secondary):
        assert secondary("widgets.parts.example.com") == []

    op = event_injector(registry)
    op.add(*SHOP, spec={})
    op.add(*BAD, spec={})
    op.settle()
    assert caplog.text.count("secondary() finds nothing") == 1
