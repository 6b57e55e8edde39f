"""Test who owns an object that exists before its owner writes it."""

import copy

import pytest

import opkit

pytestmark = pytest.mark.rule("7.30")

APPS = "apps.v1.example.com"
CHILD = ("configmaps", "web")
WRAPPERS = {"sync": dict, "create_only": opkit.create_only, "retain": opkit.retain}
OWNING = ["sync", "create_only", "apply", "apply, unwatched", "apply, own manager"]
each_method = pytest.mark.parametrize("method", [*OWNING, "retain"])
each_owning_method = pytest.mark.parametrize("method", OWNING)


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts an operator, which writes one ConfigMap for each App, also in its finalizer."""

    def start(method, *, adopt=None):

        async def reconcile(body, spec, cluster):
            meta = {"name": "web", "namespace": spec.get("target", body.namespace)}
            data = {"color": spec.get("color", "blue")}
            child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}
            if method in WRAPPERS:
                await cluster.sync([WRAPPERS[method](child)], adopt=adopt)
            else:
                await cluster.apply(child, owner=body, manager="mine" if "manager" in method else None, adopt=adopt)

        owns = [] if "unwatched" in method else ["configmaps"]
        opkit.reconcile(APPS, owns=owns, cross_namespace=method in WRAPPERS, registry=registry)(reconcile)
        if method.startswith("apply"):
            opkit.finalizer(APPS, name="example.com/last-write", registry=registry)(reconcile)
        return event_injector(registry)

    return start


def add_app(op, name="a", namespace="default", **spec):
    app = op.add("apps", name, namespace, spec=spec)
    op.advance(2)
    return app


def rerun(op, app):
    op.trigger(app)
    op.settle()


def owner_of(body):
    references = body.metadata.get("ownerReferences")
    return references[0]["uid"] if references else body.labels.get("opkit/owner")


def restore(op, saved, *, has_managers=False, **changes):
    meta = {key: saved.metadata[key] for key in ("name", "namespace", "labels", "annotations") if key in saved.metadata}
    restored = op.add(copy.deepcopy({**saved, "metadata": meta | changes}))
    if has_managers:  # as Velero does
        op.modify(restored, {"metadata": {"managedFields": saved.metadata["managedFields"]}})
    return restored


@each_method
def test_someone_elses_object_is_left_alone(start, method):
    op = start(method)
    theirs = op.get(op.add(*CHILD, data={"team": "b"}))
    app = add_app(op)
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert "adopt=True" in str(op.calls()[-1].error)
    op.delete(app)
    op.advance(10)
    assert op.get(CHILD) == theirs


@each_method
@pytest.mark.parametrize("adopt", [False, True])
@pytest.mark.full(keep=6)
def test_an_explicit_argument_decides(start, method, adopt):
    op = start(method, adopt=adopt)
    op.add(*CHILD)
    app = add_app(op)
    assert owner_of(op.get(CHILD)) == (app.uid if adopt else None)


@each_owning_method
@pytest.mark.parametrize("name", ["a", "b"])
@pytest.mark.full(keep=2)
def test_an_orphan_goes_only_to_an_owner_with_the_same_name(start, method, name):
    op = start(method)
    first = add_app(op)
    op.modify(first, {"spec": {"color": "red"}})
    op.settle()
    op.delete(first, propagation="orphan")
    op.settle()
    second = add_app(op, name)
    assert owner_of(op.get(CHILD)) == (second.uid if name == "a" else None)
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned) == (name == "b")


@pytest.mark.parametrize("manager", [None, "mine"])
def test_an_apply_keeps_the_origin_of_a_synced_child(start, registry, manager):
    @opkit.finalizer(APPS, name="example.com/note", registry=registry)
    async def note(body, cluster):
        child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": {"note": "deleted"}}
        await cluster.apply(child, owner=body, manager=manager)

    op = start("sync")
    op.delete(add_app(op), propagation="orphan")
    op.settle()
    app = add_app(op)
    assert owner_of(op.get(CHILD)) == app.uid


@pytest.mark.parametrize("method", ["sync", "apply"])
def test_a_restart_sends_no_apply(start, method):
    op = start(method)
    add_app(op)
    count = len(op.writes())
    op.restart()
    op.settle()
    assert len(op.writes()) == count


@each_owning_method
@pytest.mark.parametrize("case", ["default", "recreated owner", "clone", "adopt=False", "adopt=True"])
@pytest.mark.full(keep=6)
def test_a_released_child_stays_released_when_its_annotations_are_rolled_back(start, method, case):
    op = start(method, adopt={"adopt=False": False, "adopt=True": True}.get(case))
    app = add_app(op)
    earlier = dict(op.get(CHILD).annotations)
    if case == "clone":
        earlier["opkit/origin"] = "opkit:original/web:App/a:original-uid"
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "true"}}})
    rerun(op, app)
    if case == "recreated owner":
        op.delete(app)
        op.settle()
        app = add_app(op)
    op.modify(CHILD, {"metadata": {"annotations": {**earlier, "opkit/keep": None}}})
    op.restart()
    op.settle()
    rerun(op, app)
    assert owner_of(op.get(CHILD)) is None
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": None}}})
    rerun(op, app)
    assert owner_of(op.get(CHILD)) == app.uid


@pytest.mark.parametrize(("method", "target"), [*((method, "default") for method in OWNING), ("sync", "other")])
def test_the_annotation_in_the_error_gives_an_object_to_the_owner(start, method, target):
    op = start(method)
    child = op.add(*CHILD, target)
    app = add_app(op, target=target)
    key, value = str(op.calls()[-1].error).split()[-1].split("=")
    op.modify(child, {"metadata": {"annotations": {key: value}}})
    op.settle()
    op.restart()
    op.settle()
    assert owner_of(op.get(child)) == app.uid


def test_an_interrupted_adoption_does_not_look_like_a_release(start):
    op = start("sync")
    app = add_app(op)
    saved = op.get(CHILD)
    op.delete(CHILD)
    restore(op, saved)
    op.fail("apply", "configmaps").once(status=403)
    op.restart(kill=True)
    op.settle()
    assert any(call.error for call in op.calls())
    assert owner_of(op.get(CHILD)) == app.uid


@each_method
@pytest.mark.parametrize("adopt", [None, False])
@pytest.mark.parametrize("has_managers", [False, True])
@pytest.mark.parametrize("is_owner_first", [False, True])
@pytest.mark.full(keep=3)
def test_a_clone_owns_the_children_that_were_restored_with_it(start, method, adopt, has_managers, is_owner_first):
    op = start(method, adopt=adopt)
    add_app(op)
    original = op.get(CHILD)
    op.lose_leadership()
    clone = add_app(op, "a", "copy") if is_owner_first else None
    child = restore(op, original, namespace="copy", has_managers=has_managers)
    op.advance(2)
    clone = clone or add_app(op, "a", "copy")
    op.restart()
    op.settle()
    assert owner_of(op.get(child)) == clone.uid
    op.delete(clone)
    op.settle()
    assert op.exists(child) == (method == "retain")
    assert op.get(CHILD) == original
    assert not any(call.error for call in op.calls())


@pytest.mark.parametrize("has_managers", [False, True])
@pytest.mark.parametrize(("name", "namespace"), [("b", "copy"), ("a", "third")])
def test_a_copy_is_not_given_to_another_owner(start, name, namespace, has_managers):
    op = start("sync")
    add_app(op)
    child = restore(op, op.get(CHILD), namespace="copy", has_managers=has_managers)
    before = op.get(child)
    op.advance(2)
    add_app(op, name, namespace, target="copy")
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    assert op.get(child) == before


@pytest.mark.parametrize("target", ["default", "shared", "copy"])
@pytest.mark.parametrize("adopt", [None, True])
def test_a_clone_never_gets_the_originals_child(start, target, adopt):
    op = start("sync", adopt=adopt)
    op.add("secrets", "unrelated", target)
    add_app(op, target=target)
    original = op.get(*CHILD, target)
    clone = add_app(op, "a", "copy", target=target)
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)
    op.delete(clone)
    op.settle()
    assert op.get(*CHILD, target) == original


@pytest.mark.parametrize(("adopt", "error"), [(True, "add owner="), ("no", "must be True, False or None")])
def test_a_mistaken_adopt_argument_is_reported(event_injector, registry, adopt, error):
    @opkit.reconcile(APPS, registry=registry)
    def reconcile(cluster):
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}}, adopt=adopt)

    op = event_injector(registry)
    add_app(op)
    assert error in str(op.calls()[0].error)
    assert not op.exists(CHILD)


def add_without_origin(op, method):
    """Add an App with a child that has only its owner reference, and that the operator has applied."""
    app = op.add("apps", "a", spec={})
    reference = {"apiVersion": "example.com/v1", "kind": "App", "name": "a", "uid": app.uid}
    owners = [{**reference, "controller": True, "blockOwnerDeletion": True}]
    op.add(*CHILD, metadata={"ownerReferences": owners}, data={"color": "blue"})
    fields = {"f:data": {"f:color": {}}, "f:metadata": {"f:ownerReferences": {f'k:{{"uid":"{app.uid}"}}': {}}}}
    entry = {"manager": "mine" if "manager" in method else "opkit/reconcile", "operation": "Apply", "apiVersion": "v1"}
    op.modify(CHILD, {"metadata": {"managedFields": [{**entry, "fieldsType": "FieldsV1", "fieldsV1": fields}]}})
    op.settle()
    return app


each_apply = pytest.mark.parametrize("method", [method for method in OWNING if method.startswith("apply")])


@each_apply
@pytest.mark.parametrize("loss", ["restore", "orphan"])
def test_an_applied_child_gets_the_origin_that_it_lacks(start, method, loss):
    op = start(method)
    app = add_without_origin(op, method)
    saved = op.get(CHILD)
    op.delete(app, propagation="orphan" if loss == "orphan" else "background")
    op.settle()
    if loss == "restore":
        restore(op, saved)
    app = add_app(op)
    assert owner_of(op.get(CHILD)) == app.uid
    assert not any(call.error for call in op.calls())


@each_apply
def test_the_origin_is_added_only_once(start, method):
    op = start(method)
    app = add_without_origin(op, method)
    before = op.get(CHILD)
    rerun(op, app)
    op.restart()
    op.settle()
    assert before.annotations["opkit/origin"] == f"opkit:default/web:App/a:{app.uid}"
    assert op.get(CHILD) == before


@each_apply
def test_a_client_that_removes_the_origin_causes_no_loop(start, method):
    op = start(method)
    app = add_app(op)
    has_origin = []
    for _ in range(3):
        op.modify(CHILD, {"metadata": {"annotations": None}})
        rerun(op, app)
        has_origin.append("opkit/origin" in op.get(CHILD).annotations)
    # A write to an unwatched kind triggers no run, so it can't cause a loop.
    assert has_origin == ([True] * 3 if "unwatched" in method else [True, False, False])
    assert owner_of(op.get(CHILD)) == app.uid


@each_apply
def test_another_operators_origin_stays(start, method):
    op = start(method)
    app = add_app(op)
    theirs = f"other:default/web:App/a:{app.uid}"
    op.modify(CHILD, {"metadata": {"annotations": {"opkit/origin": theirs}}})
    op.modify(app, {"spec": {"color": "red"}})
    op.settle()
    assert (op.get(CHILD).annotations["opkit/origin"], op.get(CHILD)["data"]) == (theirs, {"color": "red"})


def test_an_object_that_was_applied_without_an_owner_gets_no_origin(event_injector, registry):
    @opkit.reconcile(APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, spec, cluster):
        child = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": spec}
        await cluster.apply(child, owner=body if spec else None)

    op = event_injector(registry)
    op.add(*CHILD)
    app = add_app(op)
    op.modify(app, {"spec": {"color": "red"}})
    op.settle()
    child = op.get(CHILD)
    assert (child["data"], child.annotations, owner_of(child)) == ({"color": "red"}, {}, None)
