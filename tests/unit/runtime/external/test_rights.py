"""Test how an object gains and loses the right to delete its external resource."""

import hashlib
import json
import re

import pytest

import opkit
from tests.unit.runtime.external.support import (
    APPS,
    KEY,
    MARK,
    annotate,
    create,
    delete,
    export,
    mark,
    warnings,
)


def restore_elsewhere(start, **spec):
    """Return a second cluster, and its copy of an object whose resource is r1."""
    first = start()
    op = start(seed=1)
    app = op.add(export(first, create(first, **spec)))
    op.modify_status(app, {"id": "r1"})
    op.drain()
    return op, app


def follow(op, app, message):
    """Run the command in a message."""
    key, value = re.search(r"`kubectl annotate apps.example.com a -n default (\S+)=(\S+) ", message).groups()
    op.modify(app, {"metadata": {"annotations": {key: value}}})
    op.drain()


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("spec", [{}, {"bucket": "photos"}, {"readsStatus": True}], ids=str)
@pytest.mark.parametrize("is_reconciled", [False, True])
@pytest.mark.full(keep=2)
def test_removing_the_record_hands_nothing_over(start, service, spec, is_reconciled):
    op, app = restore_elsewhere(start, **spec)
    annotate(op, app, None)
    if is_reconciled:
        op.drain()
    delete(op, app)
    assert list(service.tokens) == ["r1"]
    assert "no record shows" in warnings(op)["ExternalResourceKept"]


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("is_plain", [False, True])
def test_an_object_that_lost_its_record_keeps_working_and_is_told_how_to_regain_it(start, service, is_plain):
    op = start(is_plain)
    app = create(op)
    annotate(op, app, None)
    op.drain()
    assert (op.calls()[-1].outcome, op.get(app).status["id"]) == ("success", "r1")
    assert " phase=shared unconfirmed=true " in op.get(app).annotations[KEY]
    follow(op, app, warnings(op)["ExternalResourceUnconfirmed"])
    delete(op, app)
    assert (service.created, service.tokens) == (1, {})


@pytest.mark.parametrize("is_reconciled", [False, True])
def test_the_mark_hands_a_resource_over(start, service, is_reconciled):
    op, app = restore_elsewhere(start)
    mark(op, app)
    if is_reconciled:
        op.drain()
        assert MARK not in op.get(app).annotations
    delete(op, app)
    assert service.tokens == {}
    assert list(warnings(op)) == ["ExternalResourceShared"]


@pytest.mark.parametrize("original", ["recorded", "lost its record", "lost its status"])
@pytest.mark.parametrize("claim", ["none", "status", "adopt"])
@pytest.mark.full(keep=4)
def test_the_mark_gives_no_access_to_the_resource_of_another_object(start, service, original, claim):
    op = start()
    app = create(op, bucket="photos")
    if original == "lost its status":
        op.modify_status(app, {"id": None})
    elif original == "lost its record":
        annotate(op, app, None)
        op.drain()
    spec = {"bucket": "photos"} if claim == "adopt" else {}
    other = op.add("apps", "b", spec=spec, status={"id": "r1"} if claim == "status" else None)
    mark(op, other)
    op.drain()
    delete(op, other)
    assert list(service.tokens) == ["r1"]


def test_a_mark_in_a_backup_has_no_effect(start, service):
    first = start()
    original = create(first)
    mark(first, original)
    op = start(seed=1)
    app = op.add(export(first, original))
    op.modify_status(app, {"id": "r1"})
    op.drain()
    assert f"{MARK}={op.get(app).uid}" in warnings(op)["ExternalMarkIgnored"]
    delete(op, app)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.11")
def test_the_old_object_keeps_a_resource_that_was_handed_over(start, service):
    op = start()
    old = create(op)
    new = op.add(export(op, old, name="b"))
    op.modify_status(new, {"id": "r1"})
    op.drain()
    op.delete(old)
    mark(op, new)
    op.drain()
    assert (op.exists(old), list(service.tokens)) == (False, ["r1"])
    delete(op, new)
    assert service.tokens == {}


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("state", ["created", "creating", "marked"])
@pytest.mark.parametrize("is_reconciled", [False, True])
@pytest.mark.full(keep=2)
def test_an_id_that_another_client_writes_gives_no_right(start, service, state, is_reconciled):
    foreign = service.create("of another cluster")
    service.faults = [(TimeoutError(), False)] if state == "creating" else []
    op = start()
    app = create(op)
    if state == "marked":
        mark(op, app)
        op.drain()
    op.modify_status(app, {"id": foreign})
    if is_reconciled:
        op.trigger(app)
        op.drain()
    delete(op, app)
    assert list(service.tokens) == [foreign]


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("writer", ["handler", "restore"])
def test_only_the_operator_can_update_an_id_with_several_fields(event_injector, registry, writer):
    deleted = []
    opkit.finalizer(*APPS, name="example.com/x", registry=registry)(lambda status: deleted.append(status.get("id")))

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external, patch):
        await external.create_once("id", lambda token: {"name": "r1", "region": "east"})
        if writer == "handler":
            patch.status["id"] = {"name": "r2"}

    op = event_injector(registry)
    app = create(op)
    if writer == "restore":
        op.modify_status(app, {"id": {"name": "r2"}})
    delete(op, app)
    assert deleted == [{"name": "r2", "region": "east"} if writer == "handler" else None]


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("spec", [{}, {"bucket": "photos"}], ids=["created", "adopted"])
@pytest.mark.opkit_faults
@pytest.mark.full
def test_no_fault_costs_an_object_its_right(start, service, spec):
    if spec:
        service.create("photos")
    op = start()
    app = op.add("apps", "a", spec=spec)
    op.settle()
    assert op.get(app).status["id"] == "r1"
    op.delete(app)
    op.settle()
    assert service.tokens == {}


@pytest.mark.rule("24.2")
@pytest.mark.parametrize("handover", ["mark", "removed record"])
@pytest.mark.full(keep=2)
def test_clearing_an_imported_id_warns_of_the_second_resource(start, service, handover):
    op, app = restore_elsewhere(start)
    mark(op, app) if handover == "mark" else annotate(op, app, None)
    op.drain()
    op.modify_status(app, {"id": None})
    op.restart(kill=True)
    op.drain()
    assert service.created == 2
    assert "gets a new external resource" in warnings(op)["ExternalIDCleared"]


@pytest.mark.rule("24.10")
def test_a_lost_response_does_not_lose_the_warning(start):
    op, app = restore_elsewhere(start)
    op.fail("patch", "apps").reply_lost()
    annotate(op, app, None)
    op.advance(10)
    assert "ExternalResourceUnconfirmed" in warnings(op)


@pytest.mark.rule("24.11")
def test_the_finalizer_of_a_copy_cannot_adopt_the_originals_resource(start, event_injector, registry, service):
    opkit.reconcile(*APPS, registry=registry)(lambda: None)

    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(external):
        found = await external.create_once("id", service.create, find=lambda _: service.find("photos"), adopt=True)
        del service.tokens[found]

    first = start()
    op = event_injector(registry, seed=1)
    op.delete(op.add(export(first, create(first, bucket="photos"))))
    op.drain()
    assert list(service.tokens) == ["r1"]
    assert "use lookup() in a finalizer" in str(op.calls("cleanup")[-1].error)


@pytest.mark.rule("24.10")
def test_a_recorded_import_needs_no_mark(start, service):
    op = start()
    digest = hashlib.sha256(json.dumps(service.create("by an administrator")).encode()).hexdigest()[:16]
    app = op.add("apps", "a", spec={}, status={"id": "r1"})
    annotate(op, app, f"{app.uid} 2030-01-01T00:00:00Z 00000000 phase=imported object=default/a digest={digest}")
    op.drain()
    delete(op, app)
    assert service.tokens == {}
