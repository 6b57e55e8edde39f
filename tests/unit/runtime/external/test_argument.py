"""Test the handler argument `external`."""

import asyncio
import dataclasses
import uuid

import pydantic
import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.runtime.external.support import (
    APPS,
)
from tests.unit.sharedqueue.group import Group


@pytest.fixture(params=["async", "plain"])
def declare(request, registry, service):
    """Return a function that declares the obvious handlers, and returns their registry."""

    def declare(has_find=True, **options):
        find = service.find if has_find else None

        async def reconcile(external):
            await external.create_once("id", service.create, find=find)

        async def cleanup(external):
            service.tokens.pop(await external.lookup("id", find=find), None)

        def reconcile_plain(external):
            external.create_once("id", service.create, find=find)

        def cleanup_plain(external):
            service.tokens.pop(external.lookup("id", find=find), None)

        is_async = request.param == "async"
        opkit.reconcile(*APPS, registry=registry, **options)(reconcile if is_async else reconcile_plain)
        opkit.finalizer(*APPS, name="example.com/x", registry=registry)(cleanup if is_async else cleanup_plain)
        return registry

    return declare


def crd(status, **version):
    schema = {"type": "object", "properties": {"status": {"type": "object", **status}}}
    version = {"name": "v1", "served": True, "storage": True, "subresources": {"status": {}}, **version}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "apps.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "apps", "kind": "App"},
            "versions": [{**version, "schema": {"openAPIV3Schema": schema}}],
        },
    }


@pytest.mark.rule("24.3")
@pytest.mark.opkit_faults
@pytest.mark.full(keep=1)
def test_one_resource_is_created_and_deleted(event_injector, declare, service):
    op = event_injector(declare())
    app = op.add("apps", "a")
    op.settle()
    assert list(service.tokens) == [op.get(app).status["id"]]
    op.delete(app)
    op.settle()
    assert (service.tokens, service.created, op.exists(app)) == ({}, 1, False)


def test_a_stored_value_needs_no_request(event_injector, declare, service):
    op = event_injector(declare())
    app = op.add("apps", "a")
    op.modify_status(app, {"id": "imported"})
    op.settle()
    op.fail("*", "apps").times(9)
    op.check_idempotent(app)
    assert (service.created, op.calls()[-1].outcome) == (0, "success")


@pytest.mark.rule("24.4")
@pytest.mark.parametrize("was_made", [True, False])
def test_an_unknown_outcome_waits_for_the_grace_period(event_injector, declare, service, was_made):
    op = event_injector(declare(retry=opkit.Retry(attempts=2)))
    service.faults, service.hidden = [(TimeoutError(), was_made)], True
    app = op.add("apps", "a")
    op.advance(50)
    op.restart(kill=True)  # the next process measures the period itself
    op.advance(55)
    assert service.created == was_made
    assert isinstance(op.calls()[-1].error, opkit.OutcomeUnknown)
    service.hidden = False
    op.advance(6)
    assert (op.get(app).status["id"], service.created) == ("r1", 1)


@pytest.mark.rule("24.4")
@pytest.mark.parametrize("was_made", [True, False])
def test_a_finalizer_resolves_an_unknown_outcome(event_injector, declare, service, was_made):
    op = event_injector(declare())
    service.faults, service.hidden = [(TimeoutError(), was_made)], True
    app = op.add("apps", "a")
    op.drain()
    op.delete(app)
    op.advance(45)
    assert op.exists(app)
    service.hidden = False
    op.advance(20)
    assert (op.exists(app), service.tokens, service.created) == (False, {}, was_made)


@pytest.mark.parametrize("repair", ["store", "retry"])
@pytest.mark.full(keep=2)
def test_without_find_only_a_user_resolves_an_unknown_outcome(event_injector, declare, service, repair):
    op = event_injector(declare(has_find=False))
    service.faults = [(TimeoutError(), repair == "store")]
    app = op.add("apps", "a")
    op.advance(3600)
    assert service.created == (repair == "store")
    message = str(op.calls()[-1].error)
    assert "kubectl patch apps.example.com a -n default --subresource status" in message
    assert "kubectl annotate apps.example.com a -n default opkit/external-id-" in message
    if repair == "store":
        op.modify_status(app, {"id": "r1"})
    else:
        op.modify(app, {"metadata": {"annotations": {"opkit/external-id": None}}})
    op.advance(60)
    assert (op.get(app).status["id"], service.created, op.calls()[-1].outcome) == ("r1", 1, "success")


@pytest.mark.parametrize("error", [opkit.NotCreated("no"), opkit.Throttled(1)], ids=["NotCreated", "Throttled"])
def test_a_certain_failure_is_repeated_at_once_by_any_process(event_injector, declare, service, error):
    op = event_injector(declare(has_find=False))
    service.faults = [(error, False)]
    app = op.add("apps", "a")
    op.drain()
    op.restart(kill=True)
    op.drain()
    assert op.get(app).status["id"] == "r1"


@pytest.mark.rule("24.3")
@pytest.mark.parametrize("step", ["intent", "result"])
def test_a_live_process_needs_no_find_after_a_failed_write(event_injector, declare, service, step, mocker):
    op = event_injector(declare(has_find=False))
    app = op.add(
        {"apiVersion": "example.com/v1", "kind": "App", "metadata": {"name": "a", "finalizers": ["example.com/x"]}}
    )
    create = service.create
    if step == "intent":
        op.fail("patch", "apps", "").reply_lost()
    else:
        outage = op.fail("patch", "apps", "status")
        mocker.patch.object(service, "create", lambda token: (outage.times(3, status=503), create(token))[1])
    op.advance(30)
    assert (op.get(app).status["id"], service.created, op.calls()[0].outcome) == ("r1", 1, "failure")


@pytest.mark.rule("24.2")
def test_a_lost_status_is_found_again(event_injector, declare, service):
    op = event_injector(declare())
    app = op.add("apps", "a")
    op.settle()
    op.modify_status(app, {"id": None})
    op.restart()
    op.drain()
    assert (op.get(app).status["id"], service.created) == ("r1", 1)


@pytest.mark.rule("24.3")
@pytest.mark.parametrize(
    ("definition", "message"),
    [
        (crd({"properties": {"other": {"type": "string"}}}), "would drop status.id"),
        (crd({"properties": {"id": {"type": "string"}}}, subresources={}), "needs the status subresource"),
        (crd({"properties": {"id": {"type": "string"}, "x": {"type": "string"}}, "required": ["x"]}), "status.x"),
    ],
    ids=["no field", "no subresource", "required field"],
)
@pytest.mark.full(keep=2)
def test_nothing_is_created_if_it_could_not_be_stored(event_injector, declare, service, definition, message):
    op = event_injector(declare())
    op.apply(definition)
    app = op.add("apps", "a")
    op.advance(100)
    assert (service.created, op.get(app).annotations) == (0, {})
    assert message in str(op.calls()[-1].error)


@pytest.mark.parametrize(
    ("schema", "value", "stored"),
    [
        ({"type": "integer"}, 0, 0),
        ({"type": "string", "pattern": "^b-", "maxLength": 4}, "b-1", "b-1"),
        ({"type": "string"}, uuid.UUID(int=1), str(uuid.UUID(int=1))),
        (
            {"type": "object", "properties": {"arn": {"type": "string"}}, "required": ["arn"]},
            {"arn": "x"},
            {"arn": "x"},
        ),
    ],
)
def test_the_field_may_have_any_type(event_injector, registry, schema, value, stored):
    results = []

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        results.append(await external.create_once("id", lambda token: value))

    op = event_injector(registry)
    op.apply(crd({"properties": {"id": schema}}))
    app = op.add("apps", "a")
    op.drain()
    op.check_idempotent(app)
    assert results == [stored, stored]


@pytest.mark.rule("24.3")
@pytest.mark.parametrize("change", ["spec", "deletion", "label"])
def test_an_outdated_run_creates_nothing(event_injector, registry, change):
    created = []
    opkit.finalizer(*APPS, name="example.com/x", registry=registry)(lambda: None)

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, external):
        await asyncio.sleep(1)
        await external.create_once("id", lambda token: created.append(spec["size"]) or "r")

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"size": 1})
    op.drain()
    patches = {"spec": {"spec": {"size": 2}}, "label": {"metadata": {"labels": {"a": "b"}}}}
    op.delete(app) if change == "deletion" else op.modify(app, patches[change])
    op.advance(5)
    assert created == {"spec": [2], "deletion": [], "label": [1]}[change]


@pytest.mark.rule("24.12")
@pytest.mark.parametrize("change", ["spec", "deletion"])
def test_an_outdated_run_adopts_nothing(event_injector, registry, change):
    deleted = []
    opkit.finalizer(*APPS, name="example.com/x", registry=registry)(lambda status: deleted.append(status.get("id")))

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, external):
        await external.create_once("id", str, find=lambda token: asyncio.sleep(1, spec["bucket"]), adopt=True)

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"bucket": "wrong"})
    op.drain()
    if change == "spec":
        op.modify(app, {"spec": {"bucket": "right"}})
        op.advance(10)
    op.delete(app)
    op.advance(10)
    assert deleted == ["right" if change == "spec" else None]


@pytest.mark.rule("24.3")
def test_a_value_that_appears_during_the_creation_is_kept(event_injector, registry, caplog):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.create_once("id", lambda token: asyncio.sleep(1, "new"))

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    op.modify_status(app, {"id": "imported"})
    op.settle()
    assert op.get(app).status["id"] == "imported"
    assert "The external resource 'new' is not stored in status.id" in caplog.text


def test_concurrent_calls_create_each_field_once(event_injector, registry, service):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        calls = [external.create_once(field, service.create, find=service.find) for field in ("a", "b", "a")]
        await asyncio.gather(*calls, return_exceptions=True)

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.settle()
    assert sorted(op.get(app).status.values()) == list(service.tokens) == ["r1", "r2"]
    assert len(set(service.tokens.values())) == 2


class Status(pydantic.BaseModel):
    id: str | None = None
    runs: int = 0


@dataclasses.dataclass
class PlainStatus:
    id: str = ""
    runs: int = 0


@pytest.mark.rule("24.7")
@pytest.mark.parametrize("model", [Status, PlainStatus])
@pytest.mark.parametrize("order", ["before", "after"])
def test_a_new_status_model_does_not_erase_the_value(event_injector, registry, service, model, order):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, external, patch):
        if order == "before":
            patch.status = model(runs=spec["n"])
        if spec["n"] != 3:
            await external.create_once("id", service.create)
        if order == "after":
            patch.status = model(runs=spec["n"])

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"n": 1})
    for n in (1, 2, 3, 4):
        op.modify(app, {"spec": {"n": n}})
        op.drain()
        assert op.get(app).status == {"id": "r1", "runs": n}


class NumberedStatus(pydantic.BaseModel):
    id: int = 0
    runs: int = 0


@pytest.mark.rule("24.7")
@pytest.mark.parametrize("imported", [None, 7])
def test_a_run_that_returns_early_neither_sets_nor_erases_the_field(event_injector, registry, imported):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, external, patch):
        patch.status = NumberedStatus(runs=1)
        if not spec["waits"]:
            await external.create_once("id", lambda token: 1)

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"waits": True}, status={"id": imported})
    op.drain()
    op.modify(app, {"spec": {"waits": False}})
    op.drain()
    assert op.get(app).status == {"id": imported or 1, "runs": 1}


FIELD = "id"


class StatusWithMessage(pydantic.BaseModel):
    id: str | None = None
    message: str | None = None


async def by_constant(spec, external, patch):
    patch.status = StatusWithMessage(**spec["status"])
    if not spec["waits"]:
        await external.create_once(FIELD, lambda token: "duplicate")


async def by_helper(spec, external, patch):
    await by_constant(spec, external, patch)


@pytest.mark.rule("24.7")
@pytest.mark.parametrize("handler", [by_constant, by_helper])
@pytest.mark.parametrize("declared", [None, ["id"]])
def test_an_imported_id_survives_however_the_call_is_spelled(event_injector, registry, caplog, handler, declared):
    opkit.reconcile(*APPS, external_fields=declared, registry=registry)(handler)
    op = event_injector(registry)
    app = op.add("apps", "a", spec={"waits": True, "status": {"message": "waiting"}}, status={"id": "imported"})
    op.drain()
    for change in ({"status": {"message": None}}, {"waits": False}):
        op.modify(app, {"spec": change})
        op.drain()
        assert op.get(app).status == {"id": "imported"}
    assert ("declare the fields" in caplog.text) == (declared is None)


@pytest.mark.rule("24.7")
@pytest.mark.parametrize("way", ["forget", "patch", "model"])
def test_a_resource_that_was_deleted_outside_is_replaced(event_injector, registry, service, way):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(status: Status, external, patch):
        if await external.create_once("id", service.create, find=service.find) in service.tokens:
            return None
        if way == "forget":
            await external.forget("id")
        else:
            status.id = None
            patch.status = status if way == "model" else {"id": None}
        return opkit.success(requeue_after=0)

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.advance(61)
    service.tokens.clear()
    op.trigger(app)
    op.advance(0 if way == "forget" else 61)
    assert op.get(app).status["id"] == "r2"


@pytest.mark.parametrize("mode", ["shards", "workers"])
def test_another_process_finds_what_a_killed_one_created(replicas, registry, service, mode):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.create_once("id", lambda token: asyncio.sleep(2, service.create(token)), find=service.find)

    with replicas(registry, n=2, settings=sharded()) if mode == "shards" else Group(registry) as group:
        first, _ = (group[0], group[1]) if mode == "shards" else map(group.start, "ab")
        group.advance(30)
        for number in range(8):
            group.add("apps", f"a{number}")
        group.advance(1)
        first.kill()
        group.advance(200)
        assert sorted(one.status["id"] for one in group.list("apps")) == sorted(service.tokens)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda external: external.create_once("id", "value"), "create must be a function that takes the token"),
        (lambda external: external.create_once("id", lambda: 1), "not one with other parameters"),
        (lambda external: external.create_once("id", str, adopt=True), "adopt=True needs a find="),
        (lambda external: external.lookup(None), "takes the name of a status field"),
        (lambda external: external.lookup("id", grace=-1), "grace must be finite and not negative"),
        (lambda external: external.create_once("id", lambda token: None), "must return the value for status.id"),
    ],
)
def test_mistakes_fail_the_run_with_the_fix(webapps, call, message):
    async def reconcile(external: opkit.External):
        await call(external)

    op = webapps(reconcile)
    op.add("webapps", "a")
    op.drain()
    assert message in str(op.calls()[0].error)


def test_a_forgotten_await_is_reported(webapps):
    async def reconcile(external):
        external.lookup("id")

    op = webapps(reconcile)
    op.add("webapps", "a")
    with pytest.raises(opkit.errors.ForgottenAwait, match=r"external\.lookup"):
        op.drain()


def test_replays_agree(event_injector, registry):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(name, external):
        await external.create_once("id", lambda token: name)

    op = event_injector(registry)
    for name in "ab":
        op.add("apps", name)
        op.drain()
    op.check_converges()
    assert op.get("apps", "b").status == {"id": "b"}
