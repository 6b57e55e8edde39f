"""Test objects that still have kopf's finalizer, after the last kopf handler of their kind has moved to opkit."""

import json
import re

import pytest

import opkit
from opkit import Retry, Settings
from opkit._apiserver.writes.options import Options
from tests.unit.leaderelection.operators.test_ring import sharded

WEBAPPS = ("example.com", "v1", "webapps")
KOPF = "kopf.zalando.org/KopfFinalizerMarker"
RECORD = "opkit/cleanups"


async def cleanup():
    """Succeed without doing anything."""


async def second():
    """Succeed without doing anything."""


def deleted_while_down(op, name="shop", finalizers=(KOPF,), **options):
    """Create and delete an object, so that the operator first sees it terminating."""
    with op.burst():
        web = op.add("webapps", name, finalizers=list(finalizers), **options)
        op.delete(web)
        op.restart(kill=True)
    return web


def record_of(op, web):
    return json.loads(op.get(web).annotations[RECORD])


@pytest.fixture
def warnings(caplog):
    """Return a function that lists the warnings that contain a text."""
    return lambda text="kopf": [one.message for one in caplog.records if one.levelno >= 30 and text in one.message]


@pytest.mark.rule("8.16")
def test_cleanups_run_once_and_in_order_for_an_object_that_was_already_terminating(webapps):
    op = webapps(finalizers=[cleanup, second])
    web = deleted_while_down(op)
    op.settle()
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    op.restart(kill=True)
    op.settle()
    assert [call.handler for call in op.calls()] == ["cleanup", "second"]
    assert op.get(web).metadata["finalizers"] == [KOPF]


def test_attached_and_inherited_finalizers_keep_their_order(webapps):
    op = webapps(finalizers=[cleanup, second])
    web = deleted_while_down(op, finalizers=[KOPF, "example.com/second"])
    op.settle()
    assert [call.handler for call in op.calls()] == ["cleanup", "second"]
    assert op.get(web).metadata["finalizers"] == [KOPF]


@pytest.mark.rule("8.16")
def test_cleanup_of_an_attached_finalizer_is_not_repeated_after_a_restart(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=[KOPF], annotations={"example.com/mine": "1"})
    op.settle()
    op.delete(web)
    op.settle()
    op.restart(kill=True)
    op.settle()
    assert len(op.calls("cleanup")) == 1
    assert op.get(web).annotations == {"example.com/mine": "1", RECORD: '{"example.com/cleanup":true}'}


def test_failing_cleanup_is_retried_and_resumed_after_a_restart(webapps):
    broken = [True]

    async def flaky():
        return opkit.failure("not yet") if broken else None

    op = webapps(finalizers=[cleanup, flaky, second], settings=Settings(retry=Retry(attempts=2, jitter=0)))
    web = deleted_while_down(op)
    op.advance(600)
    assert len(op.calls("flaky")) > 2 and not op.calls("second")
    assert record_of(op, web) == {"example.com/cleanup": True, "example.com/flaky": False, "example.com/second": False}
    broken.clear()
    op.restart(kill=True)
    op.settle()
    assert len(op.calls("cleanup")) == len(op.calls("second")) == 1
    assert all(record_of(op, web).values())


def test_failed_record_is_retried_without_repeating_the_cleanup(webapps):
    op = webapps(finalizers=[cleanup])
    op.fail("patch", "webapps").times(2, status=500)
    web = deleted_while_down(op)
    op.settle()
    assert len(op.calls("cleanup")) == 1 and record_of(op, web) == {"example.com/cleanup": True}


def test_rejected_record_does_not_keep_an_attached_finalizer(webapps):
    op = webapps(finalizers=[cleanup])
    web = op.add("webapps", "shop", finalizers=[KOPF])
    op.settle()
    op.fail("patch", "webapps").once(status=403)
    op.delete(web)
    op.drain()
    assert op.get(web).metadata["finalizers"] == [KOPF] and not op.get(web).annotations
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    assert len(op.calls("cleanup")) == 1


def test_event_filters_do_not_block_the_cleanup(webapps):
    op = webapps(finalizers=[cleanup], generic=opkit.filter.generic(lambda body: False))
    deleted_while_down(op)
    op.settle()
    assert len(op.calls("cleanup")) == 1


@pytest.mark.parametrize("on_leave", ["detach", "finalize", "keep"])
@pytest.mark.rule("8.16")
def test_only_selected_objects_that_meet_both_conditions_are_cleaned_up(registry, webapps, on_leave):
    settings = Settings()
    settings.finalizers.on_leave = on_leave
    opkit.finalizer(*WEBAPPS, when=opkit.filter.generic(lambda body: body.spec["dns"]), registry=registry)(cleanup)
    op = webapps(settings=settings, label_selector="tier=gold", when=opkit.filter.generic(lambda body: body.spec["on"]))
    gold, wanted = {"tier": "gold"}, {"dns": True, "on": True}
    deleted_while_down(op, "unselected", spec=wanted)
    deleted_while_down(op, "off", labels=gold, spec={**wanted, "on": False})
    deleted_while_down(op, "no-dns", labels=gold, spec={**wanted, "dns": False})
    deleted_while_down(op, "foreign", finalizers=["other.io/keep"], labels=gold, spec=wanted)
    deleted_while_down(op, "wanted", labels=gold, spec=wanted)
    op.settle()
    assert [(call.handler, call.name) for call in op.calls()] == [("cleanup", "wanted")]


def test_cleanup_runs_when_its_condition_becomes_true_during_the_deletion(registry, webapps):
    def has(label):
        return opkit.filter.generic(lambda body: label in body.labels)

    @opkit.finalizer(*WEBAPPS, when=has("first"), registry=registry)
    async def first(patch):
        patch["metadata"] = {"labels": {"second": ""}}

    opkit.finalizer(*WEBAPPS, when=has("second"), registry=registry)(second)
    op = webapps()
    web = deleted_while_down(op)
    op.settle()
    op.modify(web, {"metadata": {"labels": {"first": ""}}})
    op.settle()
    assert [call.handler for call in op.calls()] == ["first", "second"]


@pytest.mark.rule("8.16")
def test_nothing_is_inherited_without_auto_attach(webapps):
    settings = Settings()
    settings.finalizers.auto_attach = False
    op = webapps(finalizers=[cleanup], settings=settings)
    deleted_while_down(op)
    op.settle()
    assert not op.calls()


@pytest.mark.parametrize("finalizers", [[KOPF], [KOPF, "example.com/manual"]])
def test_detach_finalizer_records_the_cleanup(webapps, finalizers):
    async def manual(cluster):
        await cluster.detach_finalizer("example.com/manual")

    settings = Settings()
    settings.finalizers.auto_detach = False
    op = webapps(finalizers=[manual], settings=settings)
    deleted_while_down(op, finalizers=finalizers)
    op.settle()
    op.restart()
    op.settle()
    assert len(op.calls("manual")) == 1


@pytest.mark.parametrize("text", ["", "[]", "null", '{"example.com/cleanup": "no"}'])
def test_malformed_record_counts_as_empty(webapps, text):
    op = webapps(finalizers=[cleanup])
    web = deleted_while_down(op, annotations={RECORD: text})
    op.settle()
    assert len(op.calls("cleanup")) == 1 and record_of(op, web) == {"example.com/cleanup": True}


def test_finalizer_that_is_declared_with_the_name_of_kopfs_is_removed(registry, webapps, warnings):
    opkit.finalizer(*WEBAPPS, name=KOPF, registry=registry)(cleanup)
    op = webapps()
    web = deleted_while_down(op)
    op.add("webapps", "live", finalizers=[KOPF])
    op.advance(60)
    assert len(op.calls("cleanup")) == 1 and not op.exists(web) and not warnings()


@pytest.mark.rule("8.16")
def test_configured_name_replaces_the_default_name(registry, webapps, warnings):
    @opkit.startup(registry=registry)
    def configure(settings):
        settings.kopf.persistence.finalizer = "example.com/old"

    op = webapps(finalizers=[cleanup])
    deleted_while_down(op, "theirs")
    deleted_while_down(op, "ours", finalizers=["example.com/old"])
    op.advance(60)
    assert [call.name for call in op.calls()] == ["ours"]
    (warning,) = warnings("")
    assert warning.endswith("run: opkit adopt-from-kopf webapps.example.com -A --finalizer example.com/old --yes")


def test_waiting_deletions_are_reported_together_and_once(webapps, warnings):
    op = webapps()
    for name in ("a", "b", "c"):
        deleted_while_down(op, name)
    op.advance(4)
    assert not warnings()
    op.advance(2)
    (warning,) = warnings()
    assert warning.startswith(f"The deletion of Webapp default/a (and of 2 more) waits for kopf's finalizer {KOPF}")
    assert warning.endswith("run: opkit adopt-from-kopf webapps.example.com -A --yes --skip-cleanup")
    op.delete(op.add("webapps", "d", finalizers=[KOPF]))
    op.advance(500)
    assert len(warnings("The deletion")) == 1
    op.advance(7200)
    assert [one.split()[4] for one in warnings("The deletion")] == ["default/a", "default/d"]


def test_deletion_that_another_operator_releases_is_not_reported(webapps, warnings):
    op = webapps()
    web = deleted_while_down(op, finalizers=[KOPF, "other.io/keep"])
    op.advance(2)
    op.modify(web, {"metadata": {"finalizers": ["other.io/keep"]}})
    op.advance(60)
    assert not warnings()


def test_deletion_is_reported_only_after_its_cleanup(webapps, warnings):
    async def slow(attempt):
        return opkit.failure("not yet", requeue_after=30) if attempt == 1 else None

    op = webapps(finalizers=[slow])
    deleted_while_down(op)
    op.advance(29)
    assert not warnings()
    op.advance(10)
    (warning,) = warnings()
    assert warning.endswith("run: opkit adopt-from-kopf webapps.example.com -A --yes")


def test_remedy_skips_the_cleanup_of_only_the_object_that_has_none(registry, webapps, warnings):
    opkit.finalizer(*WEBAPPS, when=opkit.filter.generic(lambda body: False), registry=registry)(cleanup)
    op = webapps()
    deleted_while_down(op)
    op.advance(10)
    (warning,) = warnings()
    assert warning.endswith("run: opkit adopt-from-kopf webapps.example.com shop -n default --yes --skip-cleanup")


def test_deletion_is_reported_by_the_next_leader(webapps, warnings):
    op = webapps()
    deleted_while_down(op)
    op.lose_leadership()
    op.advance(60)
    assert not warnings()
    op.gain_leadership()
    op.advance(10)
    assert len(warnings()) == 1


def test_live_objects_get_one_early_notice(webapps, warnings):
    op = webapps(finalizers=[cleanup])
    for name in ("a", "b"):
        op.add("webapps", name, finalizers=[KOPF])
    op.advance(3600)
    (warning,) = warnings()
    assert "default/a has kopf's finalizer" in warning
    assert warning.endswith("with: opkit adopt-from-kopf webapps.example.com -A --yes")


def test_renamed_finalizer_is_recognized_by_its_field_manager(webapps, warnings):
    op = webapps(finalizers=[cleanup])
    with op.burst():
        for name, manager in (("theirs", "other"), ("ours", "kopf")):
            meta = {"name": name, "finalizers": [f"old.io/{name}"], "annotations": {"old.io/kopf-managed": "yes"}}
            body = {"apiVersion": "example.com/v1", "kind": "Webapp", "metadata": meta}
            op.store.create(op.store.endpoint_of(body), body, "default", Options(manager=manager))
            op.delete(("webapps", name))
        op.restart(kill=True)
    op.advance(60)
    (warning,) = warnings()
    assert 'set settings.kopf.persistence.finalizer = "old.io/ours"' in warning
    assert warning.endswith("opkit adopt-from-kopf webapps.example.com -A --finalizer old.io/ours --yes")
    assert not op.calls()


def test_sharded_replicas_clean_up_and_report_each_object_once(registry, replicas, warnings):
    cleaned = []

    @opkit.finalizer(*WEBAPPS, registry=registry)
    async def note(name):
        cleaned.append(name)

    opkit.reconcile(*WEBAPPS, registry=registry)(second)
    group = replicas(registry, n=2, settings=sharded())
    names = [f"web-{number}" for number in range(8)]
    for name in names:
        group.delete(group.add("webapps", name, finalizers=[KOPF]))
    group.settle()
    group.advance(10)
    assert sorted(cleaned) == names
    reports = warnings("The deletion")
    assert sum(1 + int(more[1]) if (more := re.search(r"and of (\d+) more", one)) else 1 for one in reports) == 8
    group[0].kill()
    group.advance(120)
    group.settle()
    assert sorted(cleaned) == names


def test_attached_finalizer_with_a_recorded_cleanup_is_removed_without_a_new_record(webapps):
    op = webapps(finalizers=[cleanup])
    record = '{ "example.com/cleanup": true }'  # a new record would lack the spaces
    web = deleted_while_down(op, finalizers=[KOPF, "example.com/cleanup"], annotations={RECORD: record})
    op.settle()
    assert op.get(web).metadata["finalizers"] == [KOPF]
    assert op.get(web).annotations[RECORD] == record
