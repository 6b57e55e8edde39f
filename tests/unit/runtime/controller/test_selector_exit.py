"""Test the reads and writes for objects that leave their selector with our finalizers attached."""

import logging

import pytest

import opkit
from tests.support.internals import SimulatedCluster

WEBAPPS = ("example.com", "webapps")
CRD = ("customresourcedefinitions", "webapps.example.com")
OURS = "example.com/cleanup"
THEIRS = "other.io/keep"
WANTED = {"wanted": "yes"}


@pytest.fixture
def reads(monkeypatch):
    """Return the log of the operator's reads outside its watches, as (verb, API version, name or namespace)."""
    log = []

    def record(verb):
        original = getattr(SimulatedCluster, verb)

        async def recorded(self, resource, target, *args, **options):
            log.append((verb, resource.version, target))
            return await original(self, resource, target, *args, **options)

        monkeypatch.setattr(SimulatedCluster, verb, recorded)

    record("get")
    record("list")
    return log


@pytest.fixture
def operator(event_injector, registry):
    """Return a factory for an operator that selects `wanted=yes`, and whose finalizer fails `failures` times."""

    def make(on_leave="detach", *, has_finalizer=True, auto_attach=True, failures=0, **options):
        @opkit.reconcile(*WEBAPPS, label_selector=WANTED, registry=registry)
        async def reconcile():
            pass

        async def cleanup(attempt):
            if attempt <= failures:
                raise OSError("down")

        if has_finalizer:
            opkit.finalizer(*WEBAPPS, name=OURS, registry=registry)(cleanup)
        settings = opkit.Settings(retry=opkit.Retry(initial=1, factor=2, jitter=0))
        settings.finalizers.on_leave = on_leave
        settings.finalizers.auto_attach = auto_attach
        return event_injector(registry, settings, **options)

    return make


def add(op, name="a", namespace="default", **fields):
    web = op.add("webapps", name, namespace, labels=WANTED, **fields)
    op.settle()
    return web


def leave(op, web):
    op.modify(web, {"metadata": {"labels": None}})


def finalizers(op, web):
    return op.get(web).metadata.get("finalizers", [])


def records(caplog):
    return [record for record in caplog.records if record.name == "opkit.finalizers"]


def test_leaving_removes_only_our_finalizers(operator, reads):
    op = operator()
    web = add(op, finalizers=[THEIRS])
    assert finalizers(op, web) == [THEIRS, OURS]
    reads.clear()
    before = len(op.writes())
    leave(op, web)
    op.settle()
    assert finalizers(op, web) == [THEIRS]
    assert reads == [("get", "v1", "a")] and [write.verb for write in op.writes()[before:]] == ["patch"]


@pytest.mark.parametrize(
    ("options", "expected"),
    [({"on_leave": "keep"}, [THEIRS, OURS]), ({"auto_attach": False}, [THEIRS])],
    ids=["kept", "not ours"],
)
def test_leaving_needs_no_request_when_no_finalizer_is_to_be_removed(operator, reads, options, expected):
    op = operator(**options)
    web = add(op, finalizers=[THEIRS])
    reads.clear()
    before = op.writes()
    leave(op, web)
    op.settle()
    assert finalizers(op, web) == expected
    assert not reads and op.writes() == before


@pytest.mark.parametrize(
    ("options", "expected"),
    [({"on_leave": "keep"}, []), ({"has_finalizer": False}, []), ({}, [("list", "v1", None)])],
    ids=["kept", "none declared", "detached"],
)
def test_sweep_is_skipped_when_no_finalizer_is_to_be_removed(operator, reads, options, expected):
    operator(**options).settle()
    assert reads == expected


@pytest.mark.parametrize("namespace", ["ns", None])
def test_sweep_finds_unselected_objects_with_our_finalizer(operator, reads, namespace):
    op = operator(namespaces=[namespace] if namespace else [])
    left, wanted = add(op, "left", "ns"), add(op, "wanted", "ns")
    foreign = op.add("webapps", "foreign", "ns", finalizers=[THEIRS])
    op.restart(kill=True)
    leave(op, left)
    reads.clear()
    before = len(op.writes())
    op.settle()
    assert [finalizers(op, web) for web in (left, wanted, foreign)] == [[], [OURS], [THEIRS]]
    assert reads == [("list", "v1", namespace), ("get", "v1", "left")]
    assert [(write.verb, write.name) for write in op.writes()[before:]] == [("patch", "left")]


def test_object_is_read_through_the_currently_served_version(operator, reads):
    op = operator()
    web = add(op)
    reads.clear()
    op.fail("get", "webapps").once(status=500)
    leave(op, web)
    op.drain()
    (v1,) = op.get(*CRD).spec["versions"]
    op.modify(CRD, {"spec": {"versions": [v1, {**v1, "name": "v2", "storage": False}]}})
    op.settle()
    assert reads == [("get", "v1", "a"), ("get", "v2", "a")] and not finalizers(op, web)


@pytest.mark.parametrize("is_deleted", [True, False], ids=["gone", "wanted again"])
def test_deleted_or_reselected_object_is_left_unchanged(operator, reads, caplog, is_deleted):
    caplog.set_level(logging.INFO, "opkit.finalizers")
    op = operator()
    web = add(op)
    reads.clear()
    before = op.writes()
    op.fail("get", "webapps").delay(5)
    leave(op, web)
    op.advance(1)
    if is_deleted:
        op.modify(web, {"metadata": {"finalizers": None}})
        op.delete(web)
    else:
        op.modify(web, {"metadata": {"labels": WANTED}})
    op.settle()
    assert reads == [("get", "v1", "a")] and op.writes() == before and not records(caplog)


def test_removing_finalizers_without_running_them_is_logged(operator, caplog):
    caplog.set_level(logging.INFO, "opkit.finalizers")
    op = operator()
    leave(op, add(op))
    op.settle()
    (record,) = records(caplog)
    assert "default/a" in record.message and "without calling them" in record.message
    assert not op.calls("cleanup")


def test_api_error_is_logged_and_retried_with_backoff(operator, caplog):
    op = operator()
    web = add(op)
    op.fail("get", "webapps").times(3, status=403)
    leave(op, web)
    op.advance(0.5)
    for failures, pause in enumerate((1, 2, 4), start=1):
        op.advance(pause - 1)
        assert len(records(caplog)) == failures and finalizers(op, web) == [OURS]
        op.advance(1)
    assert not finalizers(op, web)
    assert caplog.text.count("; will retry: 403") == 3


@pytest.mark.parametrize(
    ("failures", "expected"), [(0, [(1, "success")]), (2, [(1, "failure"), (2, "failure"), (3, "success")])]
)
def test_finalize_policy_retries_finalizers_until_they_succeed(operator, reads, failures, expected):
    op = operator("finalize", failures=failures)
    web = add(op)
    reads.clear()
    leave(op, web)
    op.settle()
    assert [(call.attempt, call.outcome) for call in op.calls("cleanup")] == expected
    assert reads == [("get", "v1", "a")] * len(expected) and not finalizers(op, web)


def test_finalize_policy_does_not_retry_if_another_client_removed_the_finalizer(operator, reads):
    op = operator("finalize")
    web = add(op)
    reads.clear()
    leave(op, web)
    op.modify(web, {"metadata": {"finalizers": None}})
    op.settle()
    assert reads == [("get", "v1", "a")] and not op.calls("cleanup")
