"""Test that children stay with their owner, and that applied fields follow a renamed field manager."""

import pytest

import opkit
from opkit._apiserver.writes.options import Options

APPS = ("example.com", "v1", "apps")
WATCHED = pytest.mark.parametrize("owns", [[], ["configmaps"]], ids=["unwatched", "watched"])


def child(**data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": data}


def stored(op):
    found = op.get("configmaps", "c")
    return [owner["name"] for owner in found.meta["ownerReferences"]], found.get("data")


def declare(registry, owns, **options):
    @opkit.reconcile(*APPS, owns=owns, registry=registry)
    async def reconcile(body, spec, cluster):
        await cluster.apply(child(**spec), owner=body, **options)


def apply_as(op, manager, body, owner=None):
    """Apply a manifest as another process would."""
    if owner is not None:
        reference = {"apiVersion": "example.com/v1", "kind": "App", "name": owner.name, "uid": op.get(owner).uid}
        body["metadata"]["ownerReferences"] = [reference | {"controller": True, "blockOwnerDeletion": True}]
    op.store.apply(op.store.endpoint_of(body), "c", "default", body, Options(manager=manager, force=True))


@pytest.mark.rule("7.15")
@WATCHED
@pytest.mark.parametrize("between", ["nothing", "drain", "restart", "lag", "no get permission"])
@pytest.mark.full(keep=4)
def test_a_child_stays_with_its_first_owner(event_injector, registry, owns, between):
    declare(registry, owns, force=True)
    op = event_injector(registry)
    if between == "lag":
        op.watch("configmaps").hold()
    if between == "no get permission":
        op.fail("get", "configmaps").times(100, 403)
    first = op.add("apps", "first", spec={"by": "first"})
    if between != "nothing":
        op.drain()
    if between == "restart":
        op.restart()
    second = op.add("apps", "second", spec={"by": "second"})
    op.advance(5)
    assert stored(op) == (["first"], {"by": "first"})
    assert {call.error for call in op.calls(ref=first)} == {None}
    assert {type(call.error) for call in op.calls(ref=second)} == {opkit.AlreadyOwned}
    assert "ConfigMap default/c is controlled by App first" in op.list("events")[0]["message"]


@pytest.mark.rule("7.15")
def test_create_and_a_copied_body_report_the_other_owner(event_injector, registry):
    errors = []

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(body, cluster):
        try:
            await cluster.create(child(), owner=body)
        except opkit.AlreadyExists as error:
            errors.append(error)
            await cluster.apply(await cluster.get("configmaps", "c"), owner=body)

    op = event_injector(registry)
    for name in ("first", "second"):
        op.add("apps", name)
        op.drain()
    assert [isinstance(error, opkit.AlreadyOwned) for error in (*errors, op.calls()[-1].error)] == [True, True]


@WATCHED
def test_an_orphan_is_adopted_and_a_deleted_child_is_recreated(event_injector, registry, owns):
    declare(registry, owns, adopt=True)
    op = event_injector(registry)
    op.add("configmaps", "c")
    app = op.add("apps", "a", spec={"v": "1"})
    op.drain()
    assert stored(op) == (["a"], {"v": "1"})
    op.watch("configmaps").hold()
    op.delete(("configmaps", "c"))
    op.trigger(app)
    assert stored(op) == (["a"], {"v": "1"})
    assert {call.error for call in op.calls()} == {None}


@pytest.mark.rule("7.15")
def test_a_recreated_owner_keeps_the_child_from_a_late_run_of_its_predecessor(event_injector, registry):
    declare(registry, [])
    op = event_injector(registry)
    old = op.add("apps", "a", spec={"v": "old"})
    op.drain()
    with op.pause("reconcile"):
        op.trigger(old)
        op.delete(old)
        op.add("apps", "a", spec={"v": "new"})
        op.drain()
    op.drain()
    assert stored(op) == (["a"], {"v": "new"})


@pytest.mark.rule("7.16")
@WATCHED
@pytest.mark.parametrize("former", [["opkit"], ["opkit/old"], ["opkit", "opkit/old", "opkit/reconcile"]])
@pytest.mark.parametrize("data", [{"size": "2", "debug": "on"}, {"size": "1"}], ids=["changed", "dropped"])
@pytest.mark.full(keep=4)
def test_the_fields_of_former_managers_are_taken_over(event_injector, registry, owns, former, data):
    declare(registry, owns)
    op = event_injector(registry)
    app = op.add("apps", "a", spec=data)
    for manager in former:
        apply_as(op, manager, child(size="1", debug="on"), app)
    apply_as(op, "kubectl", child(note="kept"))
    op.drain()
    assert stored(op) == (["a"], data | {"note": "kept"})
    assert {call.error for call in op.calls()} == {None}


@pytest.mark.rule("7.16")
@WATCHED
@pytest.mark.parametrize("editor", [None, "kubectl"])
def test_a_forced_apply_takes_over_although_all_common_fields_change(event_injector, registry, owns, editor):
    declare(registry, owns, force=True)
    op = event_injector(registry)
    app = op.add("apps", "a", spec={"size": "2", "color": "red"})
    apply_as(op, "opkit/old", child(size="1", debug="on"), app)
    if editor:
        apply_as(op, editor, child(color="blue"))
    op.drain()
    assert stored(op) == (["a"], {"size": "2", "color": "red"})
    assert {call.error for call in op.calls()} == {None}


@pytest.mark.rule("7.16")
@pytest.mark.parametrize(
    "manager, is_owner, data",
    [
        ("opkit/sibling", True, {"size": "1", "theirs": "1"}),
        ("opkit-other/reconcile", True, {"size": "1", "theirs": "1"}),
        ("opkit/other", False, {"size": "1", "theirs": "1"}),
        ("opkit", False, {"size": "1", "theirs": "1"}),
        ("opkit/other", True, {"theirs": "1"}),
    ],
)
def test_current_controllers_and_other_operators_keep_their_fields(
    event_injector, registry, manager, is_owner, data, caplog
):
    declare(registry, [], adopt=True)
    opkit.reconcile("v1", "secrets", controller="sibling", registry=registry)(lambda: None)
    op = event_injector(registry)
    app = op.add("apps", "a", spec={"size": "1"})
    apply_as(op, manager, child(**data), app if is_owner else None)
    op.drain()
    assert stored(op) == (["a"], {"size": "1", "theirs": "1"})
    assert ("may belong to another operator" in caplog.text) == ("size" not in data)


@pytest.mark.parametrize("common", [{"type": "Opaque"}, {"immutable": False}])
def test_two_operators_with_the_default_name_share_a_secret(event_injector, registry, common):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(body, cluster):
        await cluster.apply(child(ours="eA==") | common | {"kind": "Secret"}, owner=body)

    op = event_injector(registry)
    apply_as(op, "opkit/other", child(theirs="eA==") | common | {"kind": "Secret"}, op.add("apps", "a"))
    op.drain()
    assert set(op.get("secrets", "c")["data"]) == {"ours", "theirs"}


@pytest.mark.rule("7.16")
def test_a_manager_that_returns_is_not_fought(event_injector, registry, caplog):
    declare(registry, ["configmaps"])
    op = event_injector(registry)
    app = op.add("apps", "a", spec={"size": "1"})
    for _ in range(2):
        apply_as(op, "opkit/other", child(size="1", theirs="1"), app)
        op.drain()
    assert "theirs" in stored(op)[1]
    assert "its own settings.name" in caplog.text


def test_a_takeover_works_if_old_and_new_values_are_invalid_together(event_injector, registry):
    def service(port):
        spec = {"selector": {"app": "a"}, "ports": [{"name": "web", "port": port}]}
        return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "c"}, "spec": spec}

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(body, cluster):
        await cluster.apply(service(8080), owner=body)

    op = event_injector(registry)
    apply_as(op, "opkit/old", service(80), op.add("apps", "a"))
    op.drain()
    assert [port["port"] for port in op.get("services", "c").spec["ports"]] == [8080]


@pytest.mark.rule("7.17")
def test_a_key_dropped_from_string_data_is_removed(event_injector, registry):
    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(spec, cluster):
        await cluster.apply(child(a="eA==", fixed="eA==") | {"kind": "Secret", "stringData": spec})

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"a": "ä", "b": "b"})
    op.drain()
    op.modify(app, {"spec": {"b": None}})
    op.drain()
    assert op.get("secrets", "c")["data"] == {"a": "w6Q=", "fixed": "eA=="}
