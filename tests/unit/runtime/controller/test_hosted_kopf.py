"""Test opkit's finalizers and default filters on objects that hosted kopf handlers serve too."""

import collections
import json
import sys
import textwrap
import types

import pytest

from opkit.errors import StartupError

KOPF = "kopf.zalando.org/KopfFinalizerMarker"
OURS = "example.com/cleanup"

PRELUDE = """
import kopf, opkit
from shared import calls, broken

WEBAPPS = ("example.com", "v1", "webapps")
"""

MOVED = """
@opkit.reconcile(*WEBAPPS, generic=opkit.filter.generic(lambda body: "paused" not in body.labels))
async def reconcile():
    pass

@opkit.finalizer(*WEBAPPS, when=opkit.filter.generic(lambda body: "no-cleanup" not in body.labels))
async def cleanup():
    calls["cleanup"] += 1
    return opkit.failure("not yet") if broken else None
"""

REMAINING = {
    "event": "kopf.on.event(*WEBAPPS)",
    "index": "kopf.index(*WEBAPPS)",
    "create": "kopf.on.create(*WEBAPPS)",
    "delete": "kopf.on.delete(*WEBAPPS)",
    "timer": "kopf.timer(*WEBAPPS, interval=60)",
    "daemon": "kopf.daemon(*WEBAPPS)",
}


def remaining(decorator):
    return f"""
@{decorator}
async def remaining(stopped=None, **_):
    calls["kopf"] += 1
    if stopped is not None:
        await stopped.wait()
"""


@pytest.fixture
def shared(monkeypatch):
    """Return the module through which the handlers count their calls, and learn whether to fail."""
    module = types.SimpleNamespace(calls=collections.Counter(), broken=[])
    monkeypatch.setitem(sys.modules, "shared", module)
    return module


@pytest.fixture
def start(event_injector, tmp_path, shared):
    def start(*parts):
        (tmp_path / "handlers.py").write_text(PRELUDE + "".join(map(textwrap.dedent, parts)))
        return event_injector(tmp_path / "handlers.py")

    return start


def deleted_while_down(op, finalizer=KOPF, **options):
    with op.burst():
        web = op.add("webapps", "shop", finalizers=[finalizer], **options)
        op.delete(web)
        op.restart(kill=True)
    return web


def kopf_complaints(caplog):
    """Return the warnings and errors by or about kopf, apart from its remark on being killed."""
    loud = [one for one in caplog.records if one.levelno >= 30 and "Cleanup activity" not in one.message]
    return [one.message for one in loud if one.name.startswith("kopf") or "kopf" in one.message]


@pytest.mark.parametrize("kind", REMAINING)
@pytest.mark.rule("22.10")
@pytest.mark.full(keep=2)
def test_terminating_object_stays_until_the_moved_cleanup_has_succeeded(start, shared, caplog, kind):
    op = start(MOVED, remaining(REMAINING[kind]))
    shared.broken.append(True)
    web = deleted_while_down(op)
    op.advance(300)
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.advance(300)
    assert op.get(web).metadata["finalizers"] == [KOPF] and shared.calls["cleanup"] > 2
    shared.broken.clear()
    failures = shared.calls["cleanup"]
    op.settle()
    assert not op.exists(web) and shared.calls["cleanup"] == failures + 1
    assert kind != "delete" or shared.calls["kopf"] == 1
    assert not kopf_complaints(caplog)


def test_rolled_back_finalizer_still_runs_for_the_objects_that_have_it(start, shared):
    op = start(MOVED, remaining(REMAINING["delete"]))
    web = op.add("webapps", "shop", finalizers=[OURS], labels={"no-cleanup": ""})
    op.settle()
    op.delete(web)
    op.settle()
    assert not op.exists(web) and shared.calls == {"cleanup": 1, "kopf": 1}


@pytest.mark.parametrize("kind", REMAINING)
@pytest.mark.rule("22.10")
@pytest.mark.full(keep=2)
def test_live_object_is_never_without_a_finalizer(start, shared, caplog, kind):
    """Not even if a filter rejects it, so that no reconcile attaches opkit's."""
    op = start(MOVED, remaining(REMAINING[kind]))
    web = op.add("webapps", "shop", finalizers=[KOPF], labels={"paused": ""})
    op.advance(30)
    expected = {"delete": [KOPF], "timer": [KOPF, OURS], "daemon": [KOPF, OURS]}.get(kind, [OURS])
    assert op.get(web).metadata["finalizers"] == expected
    op.delete(web)
    op.advance(60)
    assert not op.exists(web) and shared.calls["cleanup"] == 1
    assert kind not in ("create", "delete") or shared.calls["kopf"] == 1
    assert not kopf_complaints(caplog)


def test_kopfs_finalizer_stays_while_opkits_can_not_be_attached(start, shared):
    op = start(MOVED, remaining(REMAINING["event"]))
    op.fail("patch", "webapps").times(3, status=500)
    web = op.add("webapps", "shop", finalizers=[KOPF], labels={"paused": ""})
    for _ in range(200):
        op.advance(0.5)
        assert op.get(web).metadata["finalizers"]
    assert op.get(web).metadata["finalizers"] == [OURS]


def test_create_handler_runs_once_when_its_filter_matches_later(start, shared):
    op = start(MOVED, remaining('kopf.on.create(*WEBAPPS, labels={"tier": "gold"})'))
    web = op.add("webapps", "shop", finalizers=[KOPF])
    op.settle()
    assert not op.get(web).annotations
    op.modify(web, {"metadata": {"labels": {"tier": "gold"}}})
    op.settle()
    op.restart()
    op.settle()
    assert shared.calls["kopf"] == 1


def test_cleanup_is_not_repeated_while_a_kopf_delete_handler_retries(start, shared):
    slow = """
        @kopf.on.delete(*WEBAPPS)
        async def slow(retry, **_):
            if retry < 3:
                raise kopf.TemporaryError("not yet", delay=100)
    """
    op = start(MOVED, slow)
    web = op.add("webapps", "shop")
    op.settle()
    op.delete(web)
    op.advance(50)
    assert op.get(web).metadata["finalizers"] == [KOPF]
    op.restart(kill=True)
    op.advance(600)
    assert not op.exists(web) and shared.calls["cleanup"] == 1


def test_object_that_needs_no_cleanup_is_released(start, shared):
    op = start(MOVED, remaining(REMAINING["event"]))
    web = deleted_while_down(op, labels={"no-cleanup": ""})
    op.advance(10)
    assert not op.exists(web) and not shared.calls["cleanup"]


def test_renamed_finalizer_is_kept_for_the_cleanup(start, shared, caplog):
    renaming = """
        @kopf.on.startup()
        async def configure(settings, **_):
            settings.persistence.finalizer = "example.com/old"
    """
    op = start(MOVED, renaming, remaining(REMAINING["event"]))
    shared.broken.append(True)
    web = deleted_while_down(op, "example.com/old")
    op.advance(60)
    assert op.exists(web) and shared.calls["cleanup"]
    shared.broken.clear()
    op.settle()
    assert not op.exists(web) and "example.com/old" not in "".join(caplog.messages)


def test_finalizer_is_reported_if_kopf_serves_only_other_kinds(start, shared, caplog):
    op = start(MOVED, remaining('kopf.on.event("v1", "secrets")'))
    web = deleted_while_down(op)
    op.advance(60)
    assert op.get(web).metadata["finalizers"] == [KOPF] and shared.calls["cleanup"] == 1
    (warning,) = kopf_complaints(caplog)
    assert "opkit adopt-from-kopf webapps.example.com" in warning


@pytest.mark.rule("22.10")
def test_finalizer_with_the_name_of_kopfs_is_rejected(start):
    with pytest.raises(StartupError, match="remove name="):
        start(
            MOVED.replace("@opkit.finalizer(*WEBAPPS,", f"@opkit.finalizer(*WEBAPPS, name={KOPF!r},"),
            remaining(REMAINING["event"]),
        ).advance(10)


# Each run writes a new value, which kopf handles as an update.
STAMPING = """
@opkit.reconcile(*{resource}, strategy={strategy})
async def stamp(patch):
    calls["reconcile"] += 1
    patch["metadata"] = {{"annotations": {{"example.com/run": str(calls["reconcile"])}}}}

@kopf.on.startup()
async def configure(settings, **_):
    {storage}

@kopf.on.delete(*{resource})
@kopf.on.create(*{resource})
@kopf.on.update(*{resource})
async def changed(retry, labels, patch, **_):
    calls["kopf"] += 1
    if not retry:
        raise kopf.TemporaryError("again", delay=5)
    if "note" in labels:
        patch.metadata.annotations["example.com/note"] = labels["note"]
"""

BY_VERSION = "opkit.settings.ReconcileStrategy.BY_RESOURCE_VERSION"
POD = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
KINDS = {
    "configmaps": (("v1", "configmaps"), None, {}),
    "webapps": (("example.com", "v1", "webapps"), BY_VERSION, {}),
    "deployments": (
        ("apps", "v1", "deployments"),
        None,
        {"spec": {"selector": {"matchLabels": {"app": "a"}}, "template": POD}},
    ),
}
STORAGES = {
    "default": "pass",
    "prefix": "settings.persistence.finalizer = 'example.com/old'; "
    "settings.persistence.progress_storage = kopf.AnnotationsProgressStorage(prefix='kopf.example.com'); "
    "settings.persistence.diffbase_storage = kopf.AnnotationsDiffBaseStorage(prefix='kopf.example.com', key='last')",
    "status": "settings.persistence.progress_storage = kopf.StatusProgressStorage(field='status.old.progress'); "
    "settings.persistence.diffbase_storage = kopf.StatusDiffBaseStorage(field='status.last')",
}


@pytest.mark.parametrize(
    ("kind", "storage"), [*((kind, "default") for kind in KINDS), ("configmaps", "prefix"), ("webapps", "status")]
)
@pytest.mark.full(keep=2)
def test_kopfs_state_triggers_no_reconcile(start, shared, kind, storage):
    resource, strategy, fields = KINDS[kind]
    op = start(
        "import opkit.settings", STAMPING.format(resource=resource, strategy=strategy, storage=STORAGES[storage])
    )
    op.add(kind, "shop", **fields)
    op.advance(300)
    assert shared.calls["reconcile"] == 1 and shared.calls["kopf"] >= 2


@pytest.mark.parametrize("storage", ["default", "prefix"])
@pytest.mark.full(keep=1)
def test_real_change_by_a_kopf_handler_triggers_a_reconcile(start, shared, storage):
    """Also if kopf's state changes in the same write, and if the annotation has kopf's custom prefix."""
    source = STAMPING.format(resource=("v1", "configmaps"), strategy=None, storage=STORAGES[storage])
    op = start(source.replace("kopf.example.com", "example.com"))
    web = op.add("configmaps", "shop", labels={"note": "hello"})
    op.advance(300)
    assert op.get(web).annotations["example.com/note"] == "hello"
    assert shared.calls["reconcile"] == 2


@pytest.mark.rule("22.10")
@pytest.mark.parametrize("kind", ["create", "timer", "daemon"])
@pytest.mark.full(keep=1)
def test_opkits_finalizer_is_attached_before_a_kopf_handler_is_called(start, shared, kind):
    """Even if a filter rejects the object, and the first attempts fail."""
    op = start(MOVED, remaining(REMAINING[kind][:-1] + ", retries=1)"))
    op.fail("patch", "webapps").times(4, status=500)
    web = op.add("webapps", "shop", labels={"paused": ""})
    for _ in range(100):
        op.advance(0.5)
        assert not shared.calls["kopf"] or OURS in op.get(web).metadata["finalizers"]
    assert shared.calls["kopf"] == 1


@pytest.mark.rule("22.10")
@pytest.mark.parametrize("finalizers", [[], ["example.org/other"]], ids=["gone", "terminating"])
def test_create_handler_is_not_called_if_the_deletion_precedes_the_finalizer(start, shared, caplog, finalizers):
    op = start(MOVED, remaining(REMAINING["create"]))
    op.fail("patch", "webapps").delay(5)
    web = op.add("webapps", "shop", labels={"paused": ""}, finalizers=finalizers)
    op.advance(1)
    op.delete(web)
    op.settle()
    assert not shared.calls and not kopf_complaints(caplog)


def test_kopfs_state_on_a_child_does_not_trigger_its_owner(start, shared):
    source = """
        @opkit.reconcile(*WEBAPPS, owns=["configmaps"])
        async def reconcile(name, cluster):
            calls["reconcile"] += 1
            data = {"run": str(calls["reconcile"])}
            await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}])
    """
    op = start(source, remaining("kopf.on.create('configmaps')"), remaining("kopf.on.update('configmaps')"))
    op.add("webapps", "shop")
    op.settle()
    assert shared.calls == {"reconcile": 1, "kopf": 1}
    op.modify(("configmaps", "shop"), {"data": {"run": "edited"}})
    op.settle()
    assert shared.calls["reconcile"] == 2


@pytest.fixture
def with_beta_handler(start, tmp_path):
    """Return an operator whose kopf create handler watches another API version than opkit's handlers."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": name, "served": True, "storage": name == "v1", "schema": schema} for name in ("v1", "v1beta1")]
    names = {"plural": "webapps", "kind": "WebApp"}
    crd = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "webapps.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": versions},
    }
    (tmp_path / "crd.json").write_text(json.dumps(crd))
    only_for_v1 = MOVED.replace('"no-cleanup" not in body.labels', 'body["apiVersion"] == "example.com/v1"')
    return start(only_for_v1, remaining('kopf.on.create("example.com", "v1beta1", "webapps")'))


@pytest.mark.rule("22.10")
def test_finalizers_filter_gets_its_own_version_if_kopf_watches_another(with_beta_handler, shared):
    op = with_beta_handler
    web = op.add("webapps", "shop", labels={"paused": ""})
    op.settle()
    assert shared.calls == {"kopf": 1}
    assert op.get(web).metadata["finalizers"] == [OURS]


@pytest.mark.rule("22.10")
def test_create_handler_is_not_called_if_the_object_is_gone_in_opkits_version(with_beta_handler, shared, caplog):
    op = with_beta_handler
    op.fail("get", "webapps").delay(5)
    web = op.add("webapps", "shop", labels={"paused": ""})
    op.advance(1)
    op.delete(web)
    op.advance(60)
    assert not shared.calls
    assert not kopf_complaints(caplog)


@pytest.mark.rule("22.10")
def test_kopf_handler_waits_for_opkits_api_discovery(replicas, tmp_path, shared):
    (tmp_path / "handlers.py").write_text(PRELUDE + MOVED + remaining(REMAINING["create"]))
    group = replicas(tmp_path / "handlers.py", n=0)
    web = group.add("webapps", "shop", labels={"paused": ""})
    group.fail("discover").once(status=429, retry_after=50)
    group.join()
    group.advance(45)
    assert not shared.calls
    group.advance(30)
    assert shared.calls == {"kopf": 1}
    assert group.get(web).metadata["finalizers"] == [OURS]
