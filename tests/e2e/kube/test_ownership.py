"""Test on a real server the preconditions and managedFields entries that ownership depends on."""

import contextlib

import pytest

import opkit
from tests.support.client import eventually

from .conftest import GROUP

pytestmark = pytest.mark.smoke

THINGS = (GROUP, "v1", "things")
CHILDREN = [("v1", "ConfigMap", "data", "/api/v1"), (f"{GROUP}/v1", "Thing", "spec", f"/apis/{GROUP}/v1")]


@pytest.mark.rule("7.16")
@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("version, kind, field, root", CHILDREN)
def test_a_child_has_one_owner_and_follows_a_rename(api, things, running, version, kind, field, root, force):
    def run(controller, **data):
        registry, winners = opkit.Registry(), []

        @opkit.reconcile(*THINGS, controller=controller, label_selector="parent", registry=registry)
        async def reconcile(body, cluster):
            child = {"apiVersion": version, "kind": kind, "metadata": {"name": "child"}, field: data}
            with contextlib.suppress(opkit.AlreadyOwned):
                await cluster.apply(child, owner=body, force=force)
                winners.append(body.name)

        with running(registry) as operator:
            eventually(lambda: len(operator.watcher.ended("reconcile")) == 4)
        assert len(operator.watcher.calls) == 4
        child = api.get(f"{root}/namespaces/{things.namespace}/{kind.lower()}s/child").ok()
        assert [owner["name"] for owner in child["metadata"]["ownerReferences"]] == winners
        assert child[field] == data
        return winners

    for name in "abcd":
        things.create(name, labels={"parent": ""})
    assert run("old", size="1", debug="on") == run("new", size="2")


@pytest.mark.rule("7.15")
def test_a_new_service_gets_one_owner(api, things, running):
    registry, winners = opkit.Registry(), []

    @opkit.reconcile(*THINGS, registry=registry)
    async def reconcile(body, cluster):
        spec = {"ports": [{"port": 1, "protocol": "TCP"}]}
        child = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "child"}, "spec": spec}
        with contextlib.suppress(opkit.AlreadyOwned):
            await cluster.apply(child, owner=body)
            winners.append(body.name)

    for name in "abcd":
        things.create(name)
    with running(registry) as operator:
        eventually(lambda: len(operator.watcher.ended("reconcile")) == 4)
    child = api.get(f"/api/v1/namespaces/{things.namespace}/services/child").ok()
    assert [owner["name"] for owner in child["metadata"]["ownerReferences"]] == winners
    assert not any(call.error for call in operator.watcher.calls)


@pytest.mark.rule("8.12")
def test_only_the_installation_that_attached_a_finalizer_removes_it(things, running, caplog):
    def installation(tier):
        registry = opkit.Registry()
        opkit.reconcile(*THINGS, label_selector=f"tier={tier}", registry=registry)(lambda: None)
        opkit.finalizer(*THINGS, name="example.com/backup", registry=registry)(lambda: None)
        return running(registry)

    things.create("one", labels={"tier": "a"})
    with installation("a"):
        eventually(lambda: things.get("one")["metadata"].get("finalizers"))
    things.patch("one", {"metadata": {"labels": None}})
    things.delete("one")
    with installation("b"):
        eventually(lambda: "leaves alone" in caplog.text)
    assert things.exists("one")
    with installation("a"):
        eventually(lambda: not things.exists("one"))


@pytest.mark.rule("8.12")
def test_an_object_that_was_created_empty_is_cleaned_up_after_it_has_left(things, running):
    registry, reconciled, cleaned = opkit.Registry(), [], []
    opkit.reconcile("configmaps", label_selector="tier=a", registry=registry)(lambda: reconciled.append(None))
    opkit.finalizer("configmaps", name="example.com/backup", registry=registry)(lambda name: cleaned.append(name))
    api, path = things.api, f"/api/v1/namespaces/{things.namespace}/configmaps"
    api.post(path, {"metadata": {"name": "empty"}}).ok(201)
    assert "managedFields" not in api.patch(f"{path}/empty", {"metadata": {"labels": {"tier": "a"}}}).ok()["metadata"]
    with running(registry):
        eventually(lambda: reconciled)
    api.patch(f"{path}/empty", {"metadata": {"labels": None}}).ok()
    api.delete(f"{path}/empty").ok()
    with running(registry):
        eventually(lambda: cleaned == ["empty"])


def test_a_cleanup_continues_after_its_object_leaves_the_selector(things, running):
    registry, calls, is_done = opkit.Registry(), [], False
    opkit.reconcile(*THINGS, label_selector="tier=a", registry=registry)(lambda: None)

    @opkit.finalizer(*THINGS, name=f"{GROUP}/backup", registry=registry)
    def backup(labels):
        calls.append(labels.get("tier"))
        return opkit.success(requeue_after=None if is_done else 0.1)

    things.create("one", labels={"tier": "a"})
    with running(registry):
        eventually(lambda: things.get("one")["metadata"].get("finalizers"))
        things.delete("one")
        eventually(lambda: calls)
        things.patch("one", {"metadata": {"labels": {"tier": "b"}}})
        eventually(lambda: calls.count("b") > 1)
        is_done = True
        eventually(lambda: not things.exists("one"))
