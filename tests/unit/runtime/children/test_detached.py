"""Test that `secondary()` finds the children that `sync` would treat as the owner's, so that passwords survive."""

import contextlib
import itertools

import pytest

import opkit
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.runtime.children.conftest import APPS
from tests.unit.sharedqueue.group import Group, settings

pytestmark = pytest.mark.rule("13.14")

LOGIN = ("configmaps", "login", "default")
RELEASE = {"metadata": {"annotations": {"opkit/keep": "true"}, "ownerReferences": None}}
STORIES = ["retained", "released", "orphaned", "restored"]


def manifest(name, namespace=None, **data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "namespace": namespace}, "data": data}


def by_name(secondary):
    return secondary("configmaps", "login")


def by_list(secondary):
    return next((one for one in secondary("configmaps") if one.name == "login"), None)


def declare(registry, story="", read=by_name, verb="sync", **options):
    """Declare a handler that reads its password, or generates one. Return the passwords that it has read."""
    numbers, found = itertools.count(), []

    @opkit.reconcile(*APPS, registry=registry, **{"owns": ["configmaps"], **options})
    async def reconcile(body, spec, secondary, cluster):
        stored = read(secondary)
        found.append(stored and stored["data"]["password"])
        login = manifest("login", spec.get("place"), password=found[-1] or f"secret-{next(numbers)}")
        if verb == "apply":
            await cluster.apply(login, owner=body, force=True)
        else:
            await cluster.sync([opkit.retain(login) if story == "retained" else login])

    return found


def backup_of(body, **changes):
    meta = {"name": body.name, "namespace": body.namespace, "labels": body.labels, "annotations": body.annotations}
    return {**manifest(body.name, **body.get("data", {})), "metadata": {**meta, **changes}}


def detach(op, story, ref=LOGIN, **spec):
    """Create an App, and take its child through a story. The operator has yet to react to the end."""
    app = op.add("apps", "a", spec=spec)
    op.advance(30)
    stored = op.get(ref)
    if story == "released":
        op.modify(ref, RELEASE)
        op.advance(30)
        op.modify(app, {"spec": {"size": 2}})
        return
    op.delete(app, "orphan" if story == "orphaned" else "background")
    op.advance(30)
    if story == "restored":
        op.add(backup_of(stored))
        op.advance(30)
    op.add("apps", "a", spec=spec)


def password(op, ref=LOGIN):
    op.advance(30)
    assert op.calls("reconcile")[-1].error is None
    return op.get(ref)["data"]["password"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("story", "read", "verb"),
    [
        *((story, by_name, "sync") for story in STORIES),
        *((story, by_list, "sync") for story in ("retained", "orphaned", "restored")),
        *((story, by_name, "apply") for story in ("released", "orphaned", "restored")),
    ],
)
def test_the_first_read_finds_the_child(event_injector, registry, story, read, verb, restarts):
    found = declare(registry, story, read, verb)
    op = event_injector(registry)
    detach(op, story)
    if restarts:
        op.restart()
    assert password(op) == "secret-0"
    assert found.count(None) == 1


@pytest.mark.parametrize("story", STORIES)
def test_a_child_in_another_namespace_is_found(event_injector, registry, story):
    found = declare(registry, story, cross_namespace=True)
    op = event_injector(registry)
    ref = ("configmaps", "login", "kube-public")
    detach(op, story, ref, place="kube-public")
    assert password(op, ref) == "secret-0"
    assert found.count(None) == 1


@pytest.mark.parametrize("story", STORIES)
@pytest.mark.parametrize("place", ["default", "kube-public"])
@pytest.mark.parametrize("mode", ["dynamic kinds", "shards", "shared queue", "worker"])
def test_the_password_survives_in_each_mode(event_injector, replicas, registry, story, place, mode):
    owns = "*" if mode == "dynamic kinds" else ["configmaps"]
    declare(registry, story, owns=owns, cross_namespace=place != "default")
    ref = ("configmaps", "login", place)
    with contextlib.ExitStack() as stack:
        if mode == "dynamic kinds":
            op = event_injector(registry)
        elif mode == "shards":
            op = replicas(registry, n=3, settings=sharded(cache_all_shards=False))
        else:
            op = stack.enter_context(
                Group(registry, settings(name="shop"), role="watch" if mode == "worker" else "all")
            )
            op.start("worker", settings=settings(name="shop"))
        detach(op, story, ref, place=place)
        op.advance(60)
        assert op.get(ref)["data"]["password"] == "secret-0"
        assert (op.get("apps", "a").uid in str(op.get(ref))) or story == "released"


@pytest.mark.parametrize("read", [by_name, by_list])
@pytest.mark.parametrize("with_owner", [False, True])
def test_a_restored_child_is_not_overwritten_while_its_watch_lags(event_injector, registry, read, with_owner):
    declare(registry, read=read)
    op = event_injector(registry)
    app = op.add("apps", "a", spec={})
    op.settle()
    backup = backup_of(op.get(LOGIN))
    op.delete(app if with_owner else LOGIN)
    op.fail("get", "apps").delay(1)
    op.drain()
    op.watch("configmaps").hold()
    op.add(backup)
    if with_owner:
        op.add("apps", "a", spec={})
    assert password(op) == "secret-0"


@pytest.mark.parametrize("read", [by_name, by_list])
@pytest.mark.parametrize("places", [("default", "copy"), ("kube-public", "copy-data")])
def test_a_clone_keeps_its_password(event_injector, registry, read, places):
    found = declare(registry, read=read, cross_namespace=True)
    op = event_injector(registry)
    op.add("apps", "a", spec={"place": places[0]})
    op.settle()
    for namespace in ("copy", "copy-data"):
        op.add("namespaces", namespace)
    op.add(backup_of(op.get("configmaps", "login", places[0]), namespace=places[1]))
    op.add("apps", "a", "copy", spec={"place": places[1]})
    assert password(op, ("configmaps", "login", places[1])) == "secret-0"
    assert found.count(None) == (1 if places[1] == "copy" else 2), "nothing shows whose clone another namespace has"


def test_the_children_of_others_stay_hidden(event_injector, registry):
    seen = []

    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(spec, secondary, cluster):
        for namespace in (None, "default"):
            seen.extend(secondary("configmaps", name, namespace) for name in spec.get("reads", ()))
        seen.extend(secondary("configmaps") if "reads" in spec else ())
        await cluster.sync([manifest(name) for name in spec.get("children", ())])

    op = event_injector(registry)
    op.add("apps", "b", spec={"children": ["attached"]})
    orphaning = op.add("apps", "c", spec={"children": ["orphan"]})
    op.settle()
    op.delete(orphaning, "orphan")
    op.add("configmaps", "plain")
    op.add(backup_of(op.get("configmaps", "attached"), name="copy"))
    op.settle()
    reads = {"reads": ["attached", "orphan", "plain", "copy"]}
    op.add("apps", "a", spec=reads)
    for name in ("b", "c"):
        op.add("apps", name, "kube-public", spec=reads)
    op.settle()
    assert seen and not any(seen)


@pytest.mark.parametrize("release", [RELEASE, {"metadata": {"ownerReferences": None}}])
def test_a_list_omits_a_released_child(event_injector, registry, release):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, spec, secondary, cluster):
        await cluster.apply(manifest(spec["child"]), owner=body)
        for old in secondary("configmaps"):
            if old.name != spec["child"]:
                await cluster.delete("configmaps", old.name)

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"child": "first"})
    op.settle()
    op.modify(("configmaps", "first"), release)
    op.modify(app, {"spec": {"child": "second"}})
    op.settle()
    assert [one.name for one in op.list("configmaps", "default")] == ["first", "second"]


def test_a_released_child_that_a_list_omits_is_still_updated(event_injector, registry):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(spec, secondary, cluster):
        await cluster.sync([manifest("login", size=spec["size"], listed=str(len(secondary("configmaps"))))])

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"size": "1"})
    op.settle()
    op.modify(LOGIN, RELEASE)
    op.modify(app, {"spec": {"size": "2"}})
    op.settle()
    assert op.get(LOGIN)["data"] == {"size": "2", "listed": "0"}
    assert not any(call.error for call in op.calls())


@pytest.mark.parametrize("read", [by_name, by_list])
@pytest.mark.parametrize("kept_by", ["release", "orphan deletion"])
def test_a_cleanup_does_not_see_a_child_that_the_user_keeps(event_injector, registry, read, kept_by):
    declare(registry)
    seen = []

    @opkit.finalizer(*APPS, name="example.com/clean", registry=registry)
    def clean(body, secondary):
        if "orphan" in body.metadata["finalizers"]:
            return opkit.success(requeue_after=1)
        seen.append(read(secondary))

    @opkit.delete(*APPS, registry=registry)
    def deleted(secondary):
        seen.append(read(secondary))

    op = event_injector(registry)
    app = op.add("apps", "a", spec={})
    op.settle()
    if kept_by == "release":
        op.modify(LOGIN, RELEASE)
        op.settle()
    op.delete(app, "background" if kept_by == "release" else "orphan")
    op.advance(60)
    assert seen == [None, None]
    assert op.exists(LOGIN)


@pytest.mark.parametrize("verb", ["create", "apply"])
def test_a_recreated_owner_replaces_the_child_that_goes_with_the_former_one(event_injector, registry, verb):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, secondary, cluster):
        if not by_name(secondary):
            await getattr(cluster, verb)(manifest("login", owner=body.uid), owner=body)

    op = event_injector(registry, collect_garbage=False)
    former = op.add("apps", "a", spec={})
    op.settle()
    op.delete(former)
    app = op.add("apps", "a", spec={})
    op.advance(1)
    op.delete(LOGIN)
    op.advance(60)
    assert op.get(LOGIN)["data"] == {"owner": op.get(app).uid}


def test_the_deletion_of_a_released_child_triggers_a_run(event_injector, registry):
    declare(registry)
    op = event_injector(registry)
    detach(op, "released")
    op.settle()
    op.delete(LOGIN)
    assert password(op) == "secret-1"
