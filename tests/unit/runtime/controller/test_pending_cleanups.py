"""Test that a finalizer stays on its object until its cleanup has finished."""

import re

import pytest

import opkit
from tests.support import ROOT
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")


@pytest.mark.parametrize("cause", ["deleted", "unselected"])
@pytest.mark.parametrize("way", ["result", "argument"])
def test_a_finalizer_that_requeues_is_called_again(event_injector, registry, cause, way):
    opkit.reconcile(*APPS, label_selector="on", registry=registry)(lambda: None)

    @opkit.finalizer(*APPS, registry=registry)
    def backup(patch, requeue):
        patch.status["phase"] = "BackingUp"
        if op.now < 25 and way == "argument":
            requeue(10)
        return opkit.success(requeue_after=10 if op.now < 25 and way == "result" else None)

    @opkit.finalizer(*APPS, registry=registry)
    def wipe(): ...

    settings = opkit.Settings()
    settings.finalizers.on_leave = "finalize"
    op = event_injector(registry, settings)
    app = op.add("apps", "a", labels={"on": ""})
    op.drain()
    op.delete(app) if cause == "deleted" else op.modify(app, {"metadata": {"labels": None}})
    op.advance(25)
    assert (len(op.get(app).meta["finalizers"]), op.get(app).status) == (2, {"phase": "BackingUp"})
    op.settle()
    assert [(call.at, call.attempt) for call in op.calls("backup")] == [(0, 1), (10, 1), (20, 1), (30, 1)]
    assert [call.at for call in op.calls("wipe")] == [30]
    assert not op.list("events")
    assert not any(one.meta.get("finalizers") for one in op.list("apps"))


@pytest.mark.parametrize("watch", list(opkit.WatchStrategy))
@pytest.mark.parametrize("is_deleted_first", [True, False])
def test_leaving_the_selector_does_not_end_a_cleanup_that_has_begun(event_injector, registry, watch, is_deleted_first):
    for name in ("on", "other"):
        opkit.reconcile(*APPS, controller=name, label_selector=name, registry=registry)(lambda: None)

    @opkit.finalizer(*APPS, registry=registry)
    def backup():
        return opkit.success(requeue_after=10 if op.now < 25 else None)

    settings = opkit.Settings()
    settings.finalizers.on_leave = "detach"
    settings.watch.strategy = watch
    op = event_injector(registry, settings)
    app = op.add("apps", "a", labels={"on": ""})
    op.drain()
    if is_deleted_first:
        op.delete(app)
        op.drain()
    op.modify(app, {"metadata": {"labels": None}})
    if not is_deleted_first:
        op.delete(app)
    op.advance(25)
    assert op.exists(app) == bool(op.calls("backup")) == is_deleted_first
    op.advance(10)
    assert not op.exists(app)


def test_a_shared_queue_keeps_a_finalizer_that_it_cannot_finish(registry, caplog):
    opkit.reconcile(*APPS, label_selector="on", registry=registry)(lambda: None)
    opkit.finalizer(*APPS, name="a.io/b", registry=registry)(lambda: opkit.success(requeue_after=10))
    settings = opkit.Settings()
    settings.finalizers.on_leave = "detach"
    with Group(registry, settings) as group:
        group.start("worker")
        app = group.add("apps", "a", labels={"on": ""})
        group.advance(5)
        group.delete(app)
        group.advance(5)
        group.modify(app, {"metadata": {"labels": None}})
        group.advance(60)
        assert group.get(app).meta["finalizers"] == ["a.io/b"]
    assert caplog.text.count("Make it match the selector again") == 1


@pytest.mark.rule("8.12")
@pytest.mark.parametrize("policy", ["detach", "finalize", "keep"])
@pytest.mark.parametrize("watch", list(opkit.WatchStrategy))
@pytest.mark.full(keep=4)
def test_installations_leave_each_others_finalizers_alone(event_injector, policy, watch, caplog):
    def installation(tier):
        registry, settings = opkit.Registry(), opkit.Settings()
        settings.finalizers.on_leave, settings.watch.strategy = policy, watch
        for name in ("one", "two"):
            opkit.reconcile(*APPS, controller=name, label_selector=f"{name}={tier}", registry=registry)(lambda: None)
        opkit.finalizer(*APPS, name="example.com/backup", registry=registry)(lambda: None)
        return event_injector(registry, settings)

    first, second = installation("a"), installation("b")
    second.store = first.store
    apps = [first.add("apps", name, labels={"one": "a"}) for name in ("early", "late")]
    first.drain()
    first.delete(apps[0])
    second.advance(10)
    first.modify(apps[1], {"spec": {"size": 2}})
    first.delete(apps[1])
    second.advance(600)
    assert [first.get(app).meta["finalizers"] for app in apps] == [["example.com/backup"]] * 2
    assert not second.calls()
    assert caplog.text.count("kubectl edit apps.example.com early -n default") == 1
    first.drain()
    assert not first.list("apps")


@pytest.mark.rule("8.14")
def test_an_undeclared_finalizer_in_our_domain_is_logged_once(event_injector, registry, caplog):
    opkit.reconcile(*APPS, registry=registry)(lambda: None)
    opkit.finalizer(*APPS, name="example.com/new", registry=registry)(lambda: None)
    op = event_injector(registry)
    app = op.add("apps", "a")
    op.modify(app, {"metadata": {"finalizers": ["example.com/old", "other.io/theirs"]}})
    op.settle()
    assert "will wait for the finalizer example.com/old" in caplog.text
    op.add("apps", "b", finalizers=["example.com/old"])
    op.delete(app)
    op.settle()
    op.modify(app, {"spec": {"size": 2}})
    op.settle()
    (message,) = caplog.messages
    assert 'name="example.com/old"' in message
    assert op.get(app).meta["finalizers"] == ["example.com/old", "other.io/theirs"]


@pytest.mark.rule("8.15")
@pytest.mark.parametrize(("first", "last"), [("Delete", "Retain"), ("Retain", "Delete")])
def test_the_guides_retain_policy_follows_the_last_value(event_injector, registry, first, last):
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "docs/guides/handlers.md").read_text(), re.DOTALL)
    (recipe,) = (code for code in examples if '"Retain"' in code)
    with registry.as_default():
        opkit.reconcile("example.com", "v1", "webapps")(lambda: None)
        exec(recipe, {"opkit": opkit, "__name__": __name__})
    op = event_injector(registry)
    data = op.add("configmaps", "data-a")
    app = op.add("webapps", "a", spec={"deletionPolicy": first})
    op.settle()
    op.modify(app, {"spec": {"deletionPolicy": last}})
    op.delete(app)
    op.settle()
    assert (op.exists(app), op.exists(data)) == (False, last == "Retain")
