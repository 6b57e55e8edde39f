"""Test which object gets and deletes an external resource after a restore, a copy or an adoption."""

import json

import pytest

import opkit
from tests.unit.runtime.external.support import (
    APPS,
    KEY,
    Service,
    annotate,
    create,
    delete,
    export,
    in_old_format,
    lose,
    mark,
    warnings,
)

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


@pytest.mark.rule("24.9")
@pytest.mark.parametrize("origin", ["created", "imported", "unknown outcome", "0.2.0"])
@pytest.mark.parametrize("repair", ["status", "annotation"])
@pytest.mark.full(keep=4)
def test_an_object_without_its_status_waits_for_an_administrator(start, service, origin, repair):
    op = start(is_plain=repair == "status")
    service.faults = [(TimeoutError(), True)] if origin == "unknown outcome" else []
    app = op.add("apps", "a", status={"id": service.create("manual")} if origin == "imported" else None)
    op.drain()
    backup = export(op, app)
    lose(op, app)
    app = op.add(in_old_format(backup) if origin == "0.2.0" else backup)
    op.advance(300)
    op.restart(kill=True)
    op.advance(300)
    assert service.created == 1
    assert any(f"kubectl annotate apps.example.com a -n default {KEY}-" in e["message"] for e in op.list("events"))
    if repair == "status":
        op.modify_status(app, {"id": "r1"})
    else:
        annotate(op, app, None)
    op.advance(61)
    assert op.calls()[-1].outcome == "success"
    assert op.get(app).status["id"] == ("r1" if repair == "status" else "r2")


@pytest.mark.rule("24.9")
def test_deleting_an_object_that_waits_keeps_the_resource_with_a_warning(start, service):
    op = start()
    backup = export(op, app := create(op))
    lose(op, app)
    delete(op, op.add(backup))
    assert service.tokens["r1"] in warnings(op)["ExternalResourceKept"]


@pytest.mark.rule("24.9")
def test_the_next_kubectl_apply_does_not_own_a_restored_annotation(start):
    op = start()
    backup = export(op, app := create(op))
    lose(op, app)
    backup["metadata"]["annotations"] |= {"team": "red"}
    backup["metadata"]["annotations"][LAST_APPLIED] = json.dumps(backup)
    app = op.add(backup)
    op.drain()
    assert json.loads(op.get(app).annotations[LAST_APPLIED])["metadata"]["annotations"] == {"team": "red"}


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("delay", [None, 0, 2])
@pytest.mark.parametrize("reads_status", [False, True])
def test_an_object_that_is_restored_in_its_cluster_owns_its_resource(start, service, delay, reads_status):
    op = start()
    app = create(op, readsStatus=reads_status)
    for _ in range(2):
        backup = export(op, app)
        lose(op, app)
        app = op.add(backup)
        if delay:
            op.advance(delay)
        op.modify_status(app, {"id": "r1"})
        if delay is not None:
            op.advance(5)
            assert op.calls()[-1].outcome == "success"
    delete(op, app)
    assert (service.created, service.tokens) == (1, {})


@pytest.mark.rule("24.2", "24.9")
@pytest.mark.parametrize("place", [{"name": "b"}, {"namespace": "trial"}])
@pytest.mark.parametrize("convert", [dict, in_old_format])
def test_a_copy_without_status_gets_its_own_resource(start, service, place, convert):
    op = start()
    duplicate = op.add(convert(export(op, create(op), **place)))
    op.drain()
    assert op.get(duplicate).status["id"] == "r2"
    assert list(warnings(op)) == ["ExternalResourceNotCopied"]
    delete(op, duplicate)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.10", "24.11")
@pytest.mark.parametrize("annotation", ["copied", "0.2.0", "removed"])
@pytest.mark.parametrize("is_reconciled", [False, True])
@pytest.mark.parametrize("finalizer", ["lookup", "lookup without find", "status"])
@pytest.mark.full(keep=5)
def test_deleting_a_copy_keeps_the_originals_resource(start, service, annotation, is_reconciled, finalizer):
    op = start(has_find=finalizer == "lookup")
    app = create(op, readsStatus=finalizer == "status")
    backup = export(op, app, namespace="trial", **({"annotations": {}} if annotation == "removed" else {}))
    duplicate = op.add(in_old_format(backup) if annotation == "0.2.0" else backup)
    op.modify_status(duplicate, {"id": "r1"})
    if is_reconciled:
        op.drain()
    delete(op, duplicate)
    assert list(service.tokens) == ["r1"]
    assert "'r1' is not deleted" in warnings(op)["ExternalResourceKept"]
    delete(op, app)
    assert service.tokens == {}


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("is_reconciled", [False, True])
def test_a_copy_whose_status_arrives_late_deletes_only_what_it_created(start, service, is_reconciled):
    op = start()
    other = start(seed=1)
    duplicate = other.add(export(op, create(op), namespace="trial"))
    other.drain()
    other.modify_status(duplicate, {"id": "r1"})
    if is_reconciled:
        other.trigger(duplicate)
        other.drain()
    delete(other, duplicate)
    assert (service.created, list(service.tokens)) == (2, ["r1"])


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("is_handed_over", [False, True])
@pytest.mark.parametrize("spec", [{}, {"bucket": "photos"}], ids=["with status", "adopted"])
def test_another_cluster_deletes_a_resource_only_after_a_handover(start, service, is_handed_over, spec):
    op = start()
    other = start(seed=1)
    app = other.add(export(op, create(op, **spec)))
    if not spec:
        other.modify_status(app, {"id": "r1"})
    other.drain()
    assert f"opkit/owns-id={other.get(app).uid}" in warnings(other)["ExternalResourceShared"]
    backup = export(other, app)  # restoring the copy in its own cluster does not make it the owner
    lose(other, app)
    other.modify_status(app := other.add(backup), {"id": "r1"})
    if is_handed_over:
        mark(other, app)
    delete(other, app)
    assert list(service.tokens) == ([] if is_handed_over else ["r1"])


@pytest.mark.rule("24.11")
def test_no_finalizer_is_called_while_the_other_objects_cannot_be_listed(start, service):
    op = start()
    app = create(op, readsStatus=True)
    op.fail("list", "apps").times(2, status=500)
    op.delete(app)
    op.drain()
    assert list(service.tokens) == ["r1"]
    op.advance(100)
    assert service.tokens == {}


@pytest.mark.rule("24.10")
def test_a_restored_resource_is_shared_if_the_crd_cannot_be_read(start, service):
    op = start()
    op.fail("get", "customresourcedefinitions").times(100, status=403)
    backup = export(op, app := create(op))
    lose(op, app)
    op.modify_status(app := op.add(backup), {"id": "r1"})
    op.drain()
    delete(op, app)
    assert list(service.tokens) == ["r1"]
    assert "ExternalResourceShared" in warnings(op)


@pytest.mark.rule("24.2", "24.11")
@pytest.mark.parametrize("has_status", [False, True])
@pytest.mark.parametrize("forged", ["name", "uid", "name and uid", "nonsense"])
@pytest.mark.parametrize("reads_status", [False, True])
@pytest.mark.full(keep=4)
def test_an_edited_annotation_gives_no_access(start, service, forged, has_status, reads_status):
    op = start()
    original = op.get(create(op))
    other = op.add("apps", "b", spec={"readsStatus": reads_status}, status={"id": "r1"} if has_status else None)
    text = original.annotations[KEY]
    if "name" in forged:
        text = text.replace("default/a", "default/b")
    if "uid" in forged:
        text = text.replace(original.uid, op.get(other).uid)
    annotate(op, other, f"{op.get(other).uid} x  serial=-1 grace=nan phase=\n=" if forged == "nonsense" else text)
    op.advance(200)
    assert has_status or op.get(other).status.get("id") != "r1"
    delete(op, other)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.11", "24.12")
@pytest.mark.parametrize("loses_response", [False, True])
def test_equal_ids_in_different_accounts_are_different_resources(event_injector, registry, loses_response):
    accounts = {"a": Service(), "b": Service()}
    accounts["b"].faults = [(TimeoutError(), True)] if loses_response else []

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(name, external):
        await external.create_once("id", accounts[name].create, find=accounts[name].find)

    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(name, external):
        accounts[name].tokens.pop(await external.lookup("id", find=accounts[name].find), None)

    op = event_injector(registry)
    apps = [create(op, name) for name in accounts]
    op.advance(10)
    assert [op.get(app).status["id"] for app in apps] == ["r1", "r1"]
    for app in apps:
        delete(op, app)
    assert [account.tokens for account in accounts.values()] == [{}, {}]


@pytest.mark.rule("24.12")
@pytest.mark.parametrize("is_plain", [False, True])
def test_a_rebuilt_cluster_adopts_its_resource(start, service, is_plain):
    create(start(is_plain), bucket="photos")
    op = start(is_plain, seed=1)
    app = create(op, bucket="photos")
    assert (op.get(app).status["id"], service.created) == ("r1", 1)
    assert [event["reason"] for event in op.list("events")] == ["ExternalResourceImported"]
    delete(op, app)
    assert service.tokens == {}


@pytest.mark.rule("24.12")
@pytest.mark.parametrize("is_forged", [False, True])
def test_only_one_object_adopts_a_resource(start, service, is_forged):
    op = start()
    service.create("photos")
    apps = [op.add("apps", name, spec={"bucket": "photos"}) for name in "ab"]
    op.drain()
    (second,) = [app for app in apps if "id" not in op.get(app).status]
    if is_forged:
        annotate(op, second, f"{op.get(second).uid} 2030-01-01T00:00:00Z 0badf00d")
    op.advance(200)
    assert "so it is not adopted" in str(op.calls("reconcile_async", second)[-1].error)
    delete(op, second)
    assert (service.created, list(service.tokens)) == (1, ["r1"])


def declare_replacing(registry, service, create_grace=60, **forget_options):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(status, external):
        if "id" in status and (service.hidden or status["id"] not in service.tokens):
            await external.forget("id", **forget_options)
        await external.create_once("id", service.create, find=service.find, grace=create_grace)

    return registry


@pytest.mark.parametrize("grace", [60, 300])
def test_a_new_resource_is_forgotten_only_after_its_grace_period(event_injector, registry, service, grace):
    op = event_injector(declare_replacing(registry, service, grace))
    create(op)
    service.hidden = True
    op.restart(kill=True)
    op.advance(grace - 2)
    assert service.created == 1
    op.advance(4)
    assert service.created == 2


@pytest.mark.rule("24.2")
@pytest.mark.parametrize("fault", [(None, True), (opkit.NotCreated("no"), False), (TimeoutError(), True)])
@pytest.mark.full(keep=2)
def test_each_replacement_gets_a_new_token(event_injector, registry, service, fault):
    op = event_injector(declare_replacing(registry, service, grace=0))
    app = create(op)
    tokens = set()
    for _ in range(3):
        tokens.add(service.tokens.pop(op.get(app).status["id"]))
        service.faults = [fault]
        op.trigger(app)
        op.drain()
        op.restart(kill=True)
        op.drain()
    assert (len(tokens), list(service.tokens)) == (3, ["r4"])


@pytest.mark.rule("24.10")
def test_create_once_in_the_finalizer_of_a_copy_does_not_return_the_originals_id(event_injector, registry, service):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(external):
        await external.create_once("id", service.create, find=service.find)

    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(external):
        service.tokens.pop(await external.create_once("id", service.create, find=service.find))

    op = event_injector(registry)
    op.add("namespaces", "trial")
    duplicate = op.add(export(op, create(op), namespace="trial"))
    op.modify_status(duplicate, {"id": "r1"})
    op.delete(duplicate)
    op.advance(100)
    assert list(service.tokens) == ["r1"]
    assert "names another object's resource; use lookup() in a finalizer" in str(op.calls("cleanup")[-1].error)


@pytest.mark.rule("24.10")
@pytest.mark.parametrize("is_own_gone", [False, True])
def test_an_object_whose_id_was_overwritten_deletes_only_its_own_resource(start, service, is_own_gone):
    op = start()
    create(op, "original")
    app = create(op)
    op.modify_status(app, {"id": "r1"})
    if is_own_gone:
        del service.tokens["r2"]
    delete(op, app)
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.11")
def test_a_delete_handler_gets_no_id_that_only_an_edited_annotation_claims(event_injector, registry, service):
    """The object is gone, so its `managedFields` can't show who stored the ID."""

    @opkit.reconcile(*APPS, external_fields="id", registry=registry)
    async def reconcile(external):
        await external.create_once("id", service.create, find=service.find)

    @opkit.delete(*APPS, registry=registry)
    async def cleanup(status):
        service.tokens.pop(status.get("id"), None)

    op = event_injector(registry)
    original = op.get(create(op))
    duplicate = op.add("apps", "b", status={"id": "r1"})
    op.drain()
    claim = original.annotations[KEY].replace("default/a", "default/b").replace(original.uid, duplicate.uid)
    annotate(op, duplicate, claim)
    delete(op, duplicate)
    assert [call.outcome for call in op.calls("cleanup")] == ["success"]
    assert list(service.tokens) == ["r1"]


@pytest.mark.rule("24.10")
def test_an_object_whose_imported_id_is_removed_gets_a_new_resource(start, service):
    op = start()
    app = op.add("apps", "a", status={"id": service.create("manual")})
    op.drain()
    op.modify_status(app, {"id": None})
    op.trigger(app)
    op.drain()
    assert op.get(app).status["id"] == "r2"


@pytest.mark.rule("24.9")
def test_a_restored_object_that_loses_its_id_creates_nothing(start, service):
    op = start()
    original = create(op)
    backup = export(op, original)
    lose(op, original)
    restored = op.add(backup)
    op.modify_status(restored, {"id": "r1"})
    op.advance(5)
    op.modify_status(restored, {"id": None})
    op.trigger(restored)
    op.advance(300)
    assert service.created == 1
    assert isinstance(op.calls()[-1].error, opkit.OutcomeUnknown)


@pytest.mark.rule("24.10")
def test_a_copy_imports_an_id_that_is_set_after_a_rejected_creation(start, service):
    op = start()
    backup = export(op, create(op), name="b")
    service.faults = [(opkit.NotCreated("over quota"), False)]
    duplicate = op.add(backup)
    op.drain()
    mark(op, duplicate)
    op.modify_status(duplicate, {"id": service.create("by an administrator")})
    op.advance(60)
    assert "ExternalResourceImported" in [event["reason"] for event in op.list("events")]
    delete(op, duplicate)
    assert (service.created, list(service.tokens)) == (2, ["r1"])


@pytest.mark.rule("24.11")
def test_a_shared_copy_does_not_keep_the_original_from_deleting_its_resource(start, service):
    op = start()
    original = create(op)
    duplicate = op.add(export(op, original, name="b"))
    op.modify_status(duplicate, {"id": "r1"})
    op.drain()
    assert "ExternalResourceShared" in warnings(op)
    delete(op, original)
    assert service.tokens == {}
