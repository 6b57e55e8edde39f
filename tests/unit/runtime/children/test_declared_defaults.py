"""Test who owns an existing object with the "0.4" defaults, and the warnings without them."""

import copy

import pytest

import opkit
from tests.support.defaults import old_defaults

pytestmark = pytest.mark.rule("25.3")

APPS = "apps.v1.example.com"
CHILD = ("configmaps", "web")
WRAPPERS = {"sync": dict, "create_only": opkit.create_only, "retain": opkit.retain}
OWNING = ["sync", "create_only", "apply", "apply, unwatched", "apply, own manager"]
each_method = pytest.mark.parametrize("method", [*OWNING, "retain"])
each_owning_method = pytest.mark.parametrize("method", OWNING)


@pytest.fixture
def start(event_injector, registry):
    """Return a function that starts an operator, which writes one ConfigMap for each App, also in its finalizer."""

    def start(method, *, adopt=None, is_declared=True):
        if is_declared:
            opkit.use_defaults("0.4", registry)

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


def advice_in(caplog):
    return [message for message in caplog.messages if "use_defaults" in message]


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
@pytest.mark.parametrize("is_declared", [old_defaults(False), True])
@pytest.mark.parametrize("adopt", [False, True])
@pytest.mark.full(keep=6)
def test_an_explicit_argument_wins_without_a_warning(start, method, is_declared, adopt, caplog):
    op = start(method, adopt=adopt, is_declared=is_declared)
    op.add(*CHILD)
    app = add_app(op)
    assert owner_of(op.get(CHILD)) == (app.uid if adopt else None)
    assert not advice_in(caplog)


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


@each_method
@pytest.mark.parametrize("state", ["created", "adopted", "released"])
@pytest.mark.full(keep=4)
@pytest.mark.old_defaults
def test_adding_the_declaration_rewrites_no_child(start, registry, method, state):
    op = start(method, is_declared=False)
    if state == "adopted" and method != "create_only":
        op.add(*CHILD)
    app = add_app(op)
    if state == "released":
        op.modify(CHILD, {"metadata": {"annotations": {"opkit/keep": "true"}}})
    rerun(op, app)
    before = op.get(CHILD)
    opkit.use_defaults("0.4", registry)
    op.restart()
    op.advance(40_000)  # a resync skips no apply
    assert op.get(CHILD) == before
    op.delete(app, propagation="orphan")
    op.settle()
    assert op.exists(CHILD)
    assert not any(call.error for call in op.calls())
    op.add(*CHILD, "other")
    add_app(op, "a", "other")
    assert isinstance(op.calls()[-1].error, opkit.AlreadyOwned)


@pytest.mark.parametrize("method", ["sync", "apply"])
def test_a_restart_sends_no_apply(start, method):
    op = start(method)
    add_app(op)
    count = len(op.writes())
    op.restart()
    op.settle()
    assert len(op.writes()) == count


@each_owning_method
@pytest.mark.parametrize("case", ["declared", "recreated owner", "clone", old_defaults("adopt=False"), "adopt=True"])
@pytest.mark.full(keep=6)
def test_a_released_child_stays_released_when_its_annotations_are_rolled_back(start, method, case):
    op = start(method, adopt={"adopt=False": False, "adopt=True": True}.get(case), is_declared=case != "adopt=False")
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


@pytest.mark.rule("25.4")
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


@pytest.mark.rule("25.4")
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


@pytest.mark.rule("25.4")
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


@pytest.mark.rule("25.1")
@pytest.mark.parametrize("method", ["sync", "create_only", "apply"])
@pytest.mark.old_defaults
def test_an_existing_object_names_the_declaration_once(start, method, caplog):
    op = start(method, is_declared=False)
    add_app(op, "a", "empty")
    for namespace in ("first", "second"):
        op.add(*CHILD, namespace)
        add_app(op, "a", namespace)
    (message,) = advice_in(caplog)
    assert all(text in message for text in ("ConfigMap first/web", "App first/a", "adopt=False"))


@pytest.mark.rule("25.1")
@pytest.mark.parametrize(
    ("method", "adopt", "count"), [("sync", False, 1), ("create_only", None, 1), ("sync", None, 0)]
)
@pytest.mark.old_defaults
def test_a_clone_names_the_declaration_if_it_does_not_get_its_child(start, method, adopt, count, caplog):
    op = start(method, adopt=adopt, is_declared=False)
    add_app(op)
    restore(op, op.get(CHILD), namespace="copy")
    add_app(op, "a", "copy")
    op.advance(60)
    assert ["copy/web" in text and "another namespace" in text for text in advice_in(caplog)] == [True] * count


@pytest.mark.parametrize(("adopt", "error"), [(True, "add owner="), ("no", "must be True, False or None")])
def test_a_mistaken_adopt_argument_is_reported(event_injector, registry, adopt, error):
    @opkit.reconcile(APPS, registry=registry)
    def reconcile(cluster):
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}}, adopt=adopt)

    op = event_injector(registry)
    add_app(op)
    assert error in str(op.calls()[0].error)
    assert not op.exists(CHILD)
