"""Test controllers that name their resource with `opkit.watch`."""

import asyncio

import pydantic
import pytest

import opkit

WEBAPPS = "webapps.v1.example.com"
DATA = {"key": "dg=="}


async def nothing(): ...


@pytest.mark.parametrize("metadata_only", [False, True])
@pytest.mark.full(keep=2)
def test_all_selectors_apply(registry, start, metadata_only):
    seen = set()
    watch = opkit.watch("secrets", label_selector="a", field_selector="type=ours", metadata_only=metadata_only)

    @opkit.reconcile(watch, label_selector="b", registry=registry)
    async def reconcile(body, patch):
        seen.add((body.name, "data" in body))
        patch.metadata.annotations["seen"] = "yes"

    @opkit.finalizer(watch, name="example.com/cleanup", registry=registry)
    async def cleanup(body):
        seen.add(("cleanup", "data" in body))

    op = start(registry)
    for labels, type_ in (("a", "ours"), ("b", "ours"), ("ba", "theirs"), ("ab", "ours")):
        secret = op.add("secrets", labels, labels=dict.fromkeys(labels, "x"), type=type_, data=DATA)
    op.advance(10)
    assert (op.get(secret)["data"], op.get(secret).annotations["seen"]) == (DATA, "yes")
    op.delete(secret)
    op.advance(10)
    assert seen == {("ab", not metadata_only), ("cleanup", True)}


@pytest.mark.parametrize("metadata_only", [False, True])
@pytest.mark.parametrize("policy", ["keep", "detach", "finalize"])
@pytest.mark.parametrize("change", [{"metadata": {"labels": None}}, {"spec": {"unschedulable": False}}])
@pytest.mark.full(keep=3)
def test_leaving_either_selector_follows_the_policy(registry, event_injector, metadata_only, policy, change):
    watch = opkit.watch(
        "nodes", label_selector="a", field_selector="spec.unschedulable=true", metadata_only=metadata_only
    )
    opkit.reconcile(watch, registry=registry)(lambda: None)
    opkit.finalizer(watch, name="example.com/cleanup", registry=registry)(nothing)
    settings = opkit.Settings()
    settings.finalizers.on_leave = policy
    op = event_injector(registry, settings)
    node = op.add("nodes", "a", labels={"a": "x"}, spec={"unschedulable": True})
    op.settle()
    op.modify(node, change)
    op.settle()
    assert bool(op.get(node).meta.get("finalizers")) == (policy == "keep")
    op.delete(node)
    op.settle()
    assert (op.exists(node), len(op.calls())) == (False, 1 if policy == "detach" else 2)


@pytest.mark.parametrize("strategy", list(opkit.WatchStrategy))
def test_metadata_only_beside_whole_objects(registry, event_injector, strategy):
    seen = []
    watch = opkit.watch(WEBAPPS, metadata_only=True, generic=lambda body: body.name == "a")

    @opkit.reconcile(watch, registry=registry)
    async def partial(body, patch):
        seen.append(("partial", body.spec))
        patch.status.update(hosts=["new"], obsolete=None)

    opkit.delete(watch, registry=registry)(lambda body: seen.append(("delete", body.spec)))
    opkit.reconcile(WEBAPPS, registry=registry)(lambda spec: seen.append(("whole", spec)))
    settings = opkit.Settings()
    settings.watch.strategy = strategy
    op = event_injector(registry, settings)
    webapp = op.add(WEBAPPS, "a", spec={"size": 1}, status={"hosts": ["old"], "obsolete": 1, "kept": 1})
    op.settle()
    assert op.get(webapp).status == {"hosts": ["new"], "kept": 1}
    assert dict(seen) == {"partial": {}, "whole": {"size": 1}}
    seen.clear()
    op.modify(webapp, {"metadata": {"labels": {"a": "b"}}})
    op.settle()
    op.delete(webapp)
    op.add(WEBAPPS, "b")
    op.settle()
    assert [role for role, _ in seen] == ["partial", "delete", "whole"]


def test_a_content_change_triggers_a_run_without_a_needless_patch(registry, event_injector):
    @opkit.reconcile(opkit.watch("secrets", metadata_only=True), registry=registry)
    async def reconcile(patch):
        patch.metadata.labels["seen"] = "yes"

    op = event_injector(registry)
    secret = op.add("secrets", "a")
    op.settle()
    before = len(op.calls())
    op.modify(secret, {"data": DATA})
    op.settle()
    assert (len(op.calls()), len(op.writes(secret))) == (before + 1, 1)


def test_own_writes_to_metadata_and_status_trigger_no_run(registry, event_injector):
    @opkit.reconcile(opkit.watch("nodes", metadata_only=True), registry=registry)
    async def reconcile(meta, patch):
        patch.metadata.annotations["seen"] = meta["resourceVersion"]
        patch.status["capacity"] = {"cpu": meta["resourceVersion"]}

    op = event_injector(registry)
    op.add("nodes", "a")
    op.settle()
    assert len(op.calls()) == 1


def test_an_own_write_hides_no_content_change_from_a_new_list(registry, event_injector):
    @opkit.reconcile(opkit.watch("configmaps", metadata_only=True), registry=registry)
    async def reconcile(name, namespace, cluster, patch):
        whole = await cluster.get("configmaps", name, namespace)
        await asyncio.sleep(5)
        patch.metadata.annotations["seen"] = whole["data"]["color"]

    op = event_injector(registry)
    config = op.add("configmaps", "a", data={"color": "red"})
    op.advance(1)
    op.watch("configmaps").silence()
    op.modify(config, {"data": {"color": "blue"}})
    op.advance(10)
    op.watch("configmaps").expire()
    op.advance(60)
    assert op.get(config).annotations["seen"] == "blue"


def test_a_partial_body_is_not_written_back(registry, event_injector):
    class Status(pydantic.BaseModel):
        phase: str = "New"

    @opkit.reconcile(opkit.watch(WEBAPPS, metadata_only=True), registry=registry)
    async def reconcile(body, patch, cluster, **others):
        assert "spec" not in others
        with pytest.raises(ValueError, match="would erase"):
            await cluster.replace(body)
        with pytest.raises(TypeError, match="would overwrite"):
            patch.edit_status(Status)

    op = event_injector(registry)
    op.add(WEBAPPS, "a", spec={"size": 1})
    op.settle()
    assert ([call.outcome for call in op.calls()], list(op.writes())) == (["success"], [])


def test_a_metadata_only_owner_prunes_its_children(registry, event_injector):
    @opkit.reconcile(opkit.watch(WEBAPPS, metadata_only=True), owns=["secrets"], registry=registry)
    async def reconcile(labels, cluster):
        await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": labels["child"]}}])

    op = event_injector(registry)
    webapp = op.add(WEBAPPS, "a", labels={"child": "first"}, spec={"size": 1})
    op.settle()
    op.modify(webapp, {"metadata": {"labels": {"child": "second"}}})
    op.settle()
    assert [secret.name for secret in op.list("secrets")] == ["second"]


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (lambda spec: None, {}),
        (lambda conditions: None, {}),
        (lambda external: external.forget("id"), {}),
        (nothing, {"health": True}),
        (nothing, {"error_condition": "Ready"}),
    ],
)
def test_what_needs_the_content_is_rejected(registry, event_injector, handler, options):
    opkit.reconcile(opkit.watch(WEBAPPS, metadata_only=True), registry=registry, **options)(handler)
    with pytest.raises(opkit.RegistrationError, match="caches no spec or status"):
        event_injector(registry)


def test_a_watch_does_not_limit_a_shared_finalizer(registry, event_injector):
    watch = opkit.watch(WEBAPPS, label_selector="a")
    opkit.reconcile(watch, registry=registry)(nothing)
    opkit.reconcile(WEBAPPS, registry=registry)(lambda: None)
    opkit.finalizer(watch, registry=registry)(nothing)
    with pytest.raises(opkit.RegistrationError, match="other controllers"):
        event_injector(registry)
