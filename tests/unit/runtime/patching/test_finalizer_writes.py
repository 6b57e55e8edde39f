"""Test when a finalizer gives up a conflicting patch, and what happens if a handler's patch removes a finalizer."""

import asyncio
import itertools

import kubernetes
import pytest

import opkit

APPS = "apps.v1.example.com"
FINALIZER = "example.com/cleanup"


@pytest.fixture
def leave(event_injector, registry):
    """Return a function that starts an operator with a finalizer, and has an object leave its selector."""

    def leave(cleanup, *, strategy=opkit.WatchStrategy.PER_CONTROLLER, error_condition=None, **parts):
        settings = opkit.Settings()
        settings.finalizers.on_leave = "finalize"
        settings.watch.strategy = strategy
        settings.events.failures = False

        @opkit.reconcile(APPS, label_selector="managed", error_condition=error_condition, registry=registry)
        async def reconcile():
            pass

        opkit.finalizer(APPS, name=FINALIZER, registry=registry)(cleanup)
        op = event_injector(registry, settings)
        app = op.add(APPS, "shop", labels={"managed": "yes"}, **parts)
        op.settle()
        op.modify(app, {"metadata": {"labels": None}})
        return op, app

    return leave


def warning_events(op):
    return [(event["reason"], event["message"]) for event in op.list("events") if event["type"] == "Warning"]


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("has_version", [False, True])
def test_a_finalizer_of_an_object_that_stays_waits_for_another_client(leave, has_version):
    async def cleanup(spec, meta, patch):
        await asyncio.sleep(15)
        patch.spec["subjects"] = [subject for subject in spec["subjects"] if subject["name"] != "guest"]
        if has_version:
            patch.metadata["resourceVersion"] = meta["resourceVersion"]

    op, app = leave(cleanup, spec={"subjects": [{"name": "guest", "seen": 0}]})
    for seen in range(1, 150):
        op.modify(app, {"spec": {"subjects": [{"name": "guest", "seen": seen}]}})
        op.advance(10.01)
    assert len(op.calls("cleanup")) > 10 and op.get(app).metadata["finalizers"] == [FINALIZER]
    op.advance(3600)
    assert (op.get(app).spec["subjects"], op.get(app).metadata.get("finalizers")) == ([], None)
    assert warning_events(op) == []


@pytest.fixture
def archive(monkeypatch, tmp_path, registry):
    """Return a finalizer that conflicts with its own client in every call."""
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "no-kubeconfig"))
    numbers = itertools.count()

    def archive(name, spec, meta, patch):
        kubernetes.config.load_kube_config()  # the injector redirects this to the simulated cluster
        condition = {"type": "Archived", "status": "False", "message": str(next(numbers))}
        arguments = ("example.com", "v1", "default", "apps", name, {"status": {"conditions": [condition]}})
        kubernetes.client.CustomObjectsApi().patch_namespaced_custom_object_status(*arguments)
        patch.status["conditions"] = [{"type": "Archived", "status": "True"}]
        if spec["hasVersion"]:
            patch.metadata["resourceVersion"] = meta["resourceVersion"]

    return archive


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("has_version", [False, True])
@pytest.mark.parametrize("error_condition", [None, "Synced"])
@pytest.mark.parametrize("strategy", opkit.WatchStrategy)
def test_a_finalizer_that_always_conflicts_gives_up_only_in_a_deletion(
    leave, archive, has_version, error_condition, strategy
):
    op, app = leave(archive, strategy=strategy, error_condition=error_condition, spec={"hasVersion": has_version})
    op.advance(1800)
    calls = len(op.calls("archive"))
    assert calls > 10 and op.get(app).metadata["finalizers"] == [FINALIZER]
    op.delete(app)
    op.advance(7200)
    assert not op.exists(app) and len(op.calls("archive")) >= calls + 10
    ((reason, message),) = warning_events(op)
    assert reason == "PatchDropped" and "archive" in message


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("writes_itself", [False, True])
def test_giving_up_in_a_deletion_posts_a_warning(webapps, writes_itself):
    async def cleanup(name, meta, cluster, patch):
        if writes_itself:
            await cluster.patch_status("webapps", name, None, {"phase": "Going"})
        await asyncio.sleep(15)
        patch.metadata["resourceVersion"] = meta["resourceVersion"]
        patch.status["phase"] = "Gone"

    op = webapps(finalizers=[cleanup])
    shop = op.add("webapps", "shop", finalizers=["example.org/theirs"])
    op.settle()
    op.delete(shop)
    for beat in range(60):
        op.advance(10.01)
        op.modify_status(shop, {"beat": beat})
    assert op.get(shop).metadata["finalizers"] == ["example.org/theirs"]
    assert [reason for reason, _ in warning_events(op)].count("PatchDropped") == 1


def removals(caplog):
    return [message for message in caplog.messages if "removes the finalizer" in message]


async def assign_nothing(patch):
    patch.metadata["finalizers"] = []


async def remove_the_list(patch):
    patch["metadata"] = {"finalizers": None}


async def patch_at_once(name, cluster):
    await cluster.patch("webapps", name, None, {"metadata": {"finalizers": ["example.org/theirs"]}})


async def patch_as_json(name, cluster):
    await cluster.patch("webapps", name, None, [{"op": "remove", "path": "/metadata/finalizers"}], "json")


@pytest.mark.parametrize("reconcile", [assign_nothing, remove_the_list, patch_at_once, patch_as_json])
def test_a_patch_that_removes_our_finalizer_gets_one_warning(webapps, caplog, reconcile):
    async def cleanup():
        pass

    op = webapps(reconcile, finalizers=[cleanup])
    op.add("webapps", "shop")
    op.add("webapps", "blog")
    op.settle()
    (warning,) = removals(caplog)
    assert reconcile.__name__ in warning and FINALIZER in warning and "when=" in warning


async def retire_another(meta, patch):
    patch.metadata["finalizers"] = [name for name in meta["finalizers"] if name != "example.org/retired"]


async def detach(cluster):
    await cluster.detach_finalizer(FINALIZER)


@pytest.mark.parametrize("reconcile", [retire_another, detach])
def test_other_changes_of_the_finalizers_get_no_warning(webapps, caplog, reconcile):
    async def cleanup(patch):
        patch.metadata["finalizers"] = []

    op = webapps(reconcile, finalizers=[cleanup])
    shop = op.add("webapps", "shop", finalizers=["example.org/retired"])
    op.settle()
    op.delete(shop)
    op.settle()
    assert removals(caplog) == []


def test_a_finalizer_that_a_handler_removes_on_purpose_deletes_nothing(webapps):
    buckets = {"kept", "dropped"}

    def reconcile(name, meta, patch):
        if name == "kept":
            patch.metadata["finalizers"] = [one for one in meta["finalizers"] if one != FINALIZER]

    def cleanup(name):
        buckets.discard(name)

    op = webapps(reconcile, finalizers=[cleanup])
    apps = [op.add("webapps", name) for name in sorted(buckets)]
    op.advance(60)
    op.restart()
    op.advance(60)
    for app in apps:
        op.delete(app)
    op.advance(60)
    assert (buckets, op.list("webapps")) == ({"kept"}, [])
