"""Test which applies are skipped because the cached child shows that they would change nothing."""

import asyncio
import contextlib
import copy
import json
from decimal import Decimal

import pytest

import opkit
from opkit._apiserver.writes.options import Options
from opkit._client.injected.writes import parse_write
from opkit._runtime.children.rules.ownership import Ownership
from tests.support.internals import ProcessConnection, SimulatedCluster

APPS = ("example.com", "v1", "apps")
APP = ("apps", "a")
CONFIG = ("configmaps", "c")


def config(**data):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": data or {"key": "1"}}


def deployment(spec=None, **container):
    pod = {"containers": [{"name": "web", "image": "web:1", **container}]}
    template = {"metadata": {"labels": {"app": "a"}}, "spec": pod}
    spec = {"selector": {"matchLabels": {"app": "a"}}, "template": template, **(spec or {})}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "c"}, "spec": spec}


def env(*names):
    return [{"name": name, "value": "1"} for name in names]


class Scene:
    """Run a controller whose handler applies `desired`, after calling `before`."""

    def __init__(self, registry, event_injector):
        self._registry, self._event_injector = registry, event_injector
        self.before = None
        self.options = {"force": True}

    def start(self, desired, settings=None, owns=("configmaps", "deployments"), **options):
        self.desired = desired

        @opkit.reconcile(*APPS, owns=owns, registry=self._registry, **options)
        async def reconcile(body, cluster):
            if (before := self.before) is not None:
                self.before = None
                await before(cluster)
            self.returned = await cluster.apply(self.desired, **{"owner": body, **self.options})

        self.op = self._event_injector(self._registry, settings)
        self.op.add(*APP)
        self.op.drain()
        return self.op

    def applies(self, action=None):
        """Return how many applies an action causes; by default, one manual reconcile."""
        before = len(self.op.writes())
        action() if action else self.op.trigger(APP)
        self.op.drain()
        return sum(one.verb == "apply" for one in self.op.writes()[before:])

    def apply_as(self, manager, manifest):
        store = self.op.store
        store.apply(store.endpoint_of(manifest), "c", "default", manifest, Options(manager=manager, force=True))


@pytest.fixture
def scene(registry, event_injector):
    return Scene(registry, event_injector)


@pytest.fixture
def lag(monkeypatch):
    """Make a held watch look like one that lags on a cluster, where opkit can't know about it."""
    monkeypatch.setattr(ProcessConnection, "has_injected_fault", lambda *_: False)


@pytest.fixture
def webhook(monkeypatch):
    """Make the server prefix each image with a registry, as a mutating webhook would."""
    send = SimulatedCluster.send

    async def rewriting(self, request):
        if request.verb == "apply":
            request = request._replace(body=json.loads(json.dumps(request.body).replace('"web:', '"mirror/web:')))
        return await send(self, request)

    monkeypatch.setattr(SimulatedCluster, "send", rewriting)


@pytest.mark.rule("7.25")
@pytest.mark.parametrize("kind", ["async", "thread"])
def test_a_converged_operator_applies_only_what_has_changed(registry, event_injector, kind):
    async def in_loop(spec, cluster):
        await cluster.sync([config(key=spec["key"]), deployment()])

    def in_thread(spec, cluster):
        cluster.sync([config(key=spec["key"]), deployment()])

    opkit.reconcile(*APPS, owns=["configmaps", "deployments"], registry=registry)(
        in_loop if kind == "async" else in_thread
    )
    op = event_injector(registry)
    op.add(*APP, spec={"key": "1"})
    for change in (
        op.restart,
        lambda: op.modify_status(("deployments", "c"), {"replicas": 1}),
        lambda: op.modify(("deployments", "c"), {"metadata": {"labels": {"x": "y"}}, "spec": {"replicas": 5}}),
        lambda: op.modify(APP, {"spec": {"key": "2"}}),
    ):
        op.drain()
        change()
    op.drain()
    assert len(op.calls()) == 5
    assert [one.resource.kind for one in op.writes()] == ["ConfigMap", "Deployment", "ConfigMap"]
    assert len(op.skipped_writes()) == 7
    assert op.metric("opkit_writes_total", resource="deployments.apps", verb="apply", result="skipped") == 4


@pytest.mark.rule("7.25")
def test_a_skipped_apply_returns_a_copy_of_the_cached_child(scene):
    op = scene.start(deployment())
    assert scene.applies(lambda: op.modify_status(("deployments", "c"), {"replicas": 1})) == 0
    assert scene.returned.status == {"replicas": 1} and "managedFields" not in scene.returned.meta
    scene.returned.spec["template"].clear()
    assert scene.applies() == 0 and scene.returned.spec["template"]


@pytest.mark.rule("7.25")
@pytest.mark.parametrize(
    "manifest",
    [
        deployment(resources={"limits": {"cpu": "0.5", "memory": "1024Mi"}, "requests": {"cpu": 0.1}}),
        deployment(ports=[{"containerPort": 53}, {"containerPort": 53, "protocol": "UDP"}]),
        deployment(env=[{"name": "A", "value": ""}], stdin=False, args=[], ports=[]),
        deployment(env=[{"name": "A", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]),
        {**deployment({"strategy": {}}, resources={}), "status": {}},
        {**config(), "metadata": {"name": "c", "creationTimestamp": None, "finalizers": ["a.io/b", "a.io/a"]}},
        {**config(), "metadata": {"name": "c", "annotations": {}, "labels": None, "finalizers": []}},
    ],
    ids=[
        "quantities",
        "list keys",
        "omitted values",
        "defaults in atomic field",
        "empty maps",
        "set",
        "empty metadata",
    ],
)
@pytest.mark.full(keep=2)
def test_the_servers_normal_forms_need_no_apply_after_a_restart(scene, manifest):
    assert scene.applies(scene.start(manifest).restart) == 0


@pytest.mark.rule("7.25")
@pytest.mark.parametrize(
    ("old", "new"),
    [
        (config(key="0.5"), config(key="500m")),
        (config(a="1", b="2"), config(a="1")),
        (deployment(env=env("A", "B")), deployment(env=env("B", "A"))),
        (deployment(env=env("A", "B")), deployment(env=env("A"))),
        (deployment(args=["a", "b"]), deployment(args=["a"])),
        (deployment({"replicas": 1}), deployment()),
        (deployment(), deployment({"replicas": 1})),
        (deployment(securityContext={"runAsUser": None}), deployment(securityContext={"runAsUser": 0})),
        (deployment(ports=[{"containerPort": 53, "protocol": "UDP"}]), deployment(ports=[{"containerPort": 53}])),
        (
            deployment({"strategy": {}}),
            deployment(
                {"strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"}}}
            ),
        ),
        (
            deployment(env=[{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k", "optional": True}}}]),
            deployment(env=[{"name": "A", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}]),
        ),
    ],
    ids=[
        "text like a quantity",
        "dropped key",
        "order",
        "dropped item",
        "shorter atomic list",
        "released default",
        "claimed default",
        "null to zero",
        "list key to default",
        "empty map to its defaults",
        "dropped part of an atomic field",
    ],
)
@pytest.mark.full(keep=2)
def test_new_handler_code_is_applied_once(scene, old, new):
    op = scene.start(old)
    scene.desired = new
    assert (scene.applies(op.restart), scene.applies()) == (1, 0)


@pytest.mark.rule("7.25")
@pytest.mark.parametrize("extra", [{"newField": 1}, {"user": 1}], ids=["unknown", "behind a feature gate"])
def test_a_field_that_only_the_server_may_know_is_sent(scene, extra):
    def with_token(**more):
        manifest = deployment()
        sources = [{"serviceAccountToken": {"path": "token", **more}}]
        manifest["spec"]["template"]["spec"]["volumes"] = [{"name": "v", "projected": {"sources": sources}}]
        return manifest

    scene.start(with_token())
    assert scene.applies() == 0
    scene.desired = with_token(**extra)
    assert scene.applies() == 1


@pytest.mark.rule("7.25")
@pytest.mark.parametrize("edit", [{"key": "edited"}, {"key": None}])
def test_drift_is_repaired(scene, edit):
    op = scene.start(config())
    assert scene.applies(lambda: op.modify(CONFIG, {"data": edit})) == 1
    assert op.get(*CONFIG)["data"] == {"key": "1"}


@pytest.mark.rule("7.25")
def test_ownership_is_regained_even_if_the_value_is_right(scene):
    op = scene.start(config())
    with op.burst():
        op.modify(CONFIG, {"data": {"key": "edited"}})
        op.modify(CONFIG, {"data": {"key": "1"}})
    op.drain()
    assert [one.verb for one in op.writes()] == ["apply", "apply"]


def part(**fields):
    metadata = {"name": "c", "labels": {"a": "1"}}
    return {"apiVersion": "example.com/v1", "kind": "Part", "metadata": metadata, **fields}


def skip_twice(scene, manifest):
    """Start with a child whose last comparison is remembered."""
    op = scene.start(manifest, owns=[("example.com", "v1", "parts")])
    assert (scene.applies(), scene.applies()) == (0, 0)
    return op


@pytest.mark.rule("7.25")
@pytest.mark.parametrize(
    ("old", "new"),
    [(1, 2), (1, True), (0, False), (1, "1"), (None, "1"), ([1, 2], [2, 1]), (2**70, 2.0**71), ("é", "e")],
)
@pytest.mark.full(keep=2)
def test_a_manifest_that_is_edited_in_place_after_a_skip_is_applied(scene, old, new):
    op = skip_twice(scene, part(spec={"values": [old]}))
    scene.desired["spec"]["values"][0] = new
    assert scene.applies() == 1
    assert json.dumps(op.get("parts", "c").spec) == json.dumps({"values": [new]})


@pytest.mark.rule("7.25")
def test_a_string_that_follows_an_equal_decimal_is_applied(scene):
    op = skip_twice(scene, part(spec={"n": 1}))
    scene.desired["spec"]["n"] = Decimal(1)
    assert scene.applies() == 0
    scene.desired["spec"]["n"] = "1"
    assert (scene.applies(), op.get("parts", "c").spec) == (1, {"n": "1"})


@pytest.mark.rule("7.25")
@pytest.mark.parametrize(
    "edit",
    [{"spec": {"n": 2}}, {"spec": {"n": True}}, {"metadata": {"labels": {"a": "2"}}}],
    ids=["value", "type", "label"],
)
@pytest.mark.parametrize("manager", ["other", "opkit/reconcile"])
@pytest.mark.full(keep=2)
def test_a_child_that_is_edited_after_a_skip_is_repaired(scene, edit, manager):
    """An apply under the operator's own name leaves `managedFields` as they are."""
    op = skip_twice(scene, part(spec={"n": 1}))
    stored = op.get("parts", "c")
    edited = part(spec=edit.get("spec", {"n": 1}))
    edited["metadata"] |= {"ownerReferences": stored.meta["ownerReferences"], **edit.get("metadata", {})}
    assert scene.applies(lambda: scene.apply_as(manager, edited)) == 1
    repaired = op.get("parts", "c")
    assert (json.dumps(repaired.spec), repaired.labels) == ('{"n": 1}', {"a": "1"})


@pytest.mark.rule("7.25")
def test_ownership_that_is_lost_after_a_skip_is_regained(scene):
    op = skip_twice(scene, part(spec={"n": 1}))

    def change_and_undo():
        with op.burst():
            op.modify(("parts", "c"), {"spec": {"n": 2}})
            op.modify(("parts", "c"), {"spec": {"n": 1}})

    assert scene.applies(change_and_undo) == 1


@pytest.mark.rule("7.25")
def test_a_skip_does_not_count_for_another_field_manager(scene):
    skip_twice(scene, part(spec={"n": 1}))
    scene.options["manager"] = "extra"
    assert scene.applies() == 1


@pytest.mark.rule("7.25")
def test_a_change_of_the_status_does_not_repeat_the_decision_on_the_ownership(scene, mocker):
    op = scene.start(deployment())
    decide = mocker.spy(Ownership, "is_settled")
    for replicas in range(1, 4):
        assert scene.applies(lambda n=replicas: op.modify_status(("deployments", "c"), {"replicas": n})) == 0
        assert scene.returned.status == {"replicas": replicas}
    assert decide.call_count == 1


@pytest.mark.rule("7.25")
def test_the_children_of_several_owners_are_each_compared_with_their_own_fields(registry, event_injector):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(name, uid, spec, cluster):
        data = dict.fromkeys([*spec["keys"], uid], "1")
        await cluster.sync([{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": data}])

    op = event_injector(registry)
    for number in range(40):
        op.add("apps", f"a{number}", spec={"keys": [f"k{number}"] if number % 8 else []})
    op.drain()
    op.restart()
    op.drain()
    assert (len(op.writes()), len(op.skipped_writes())) == (40, 40)
    op.modify(("apps", "a1"), {"spec": {"keys": []}})
    op.drain()
    assert list(op.get("configmaps", "a1")["data"]) == [op.get("apps", "a1").uid]


@pytest.mark.rule("7.25")
def test_a_shared_field_is_compared_as_written(scene):
    scene.start(deployment(resources={"limits": {"cpu": "500m"}}))
    assert scene.applies(lambda: scene.apply_as("other", copy.deepcopy(scene.desired))) == 0
    scene.desired = deployment(resources={"limits": {"cpu": "0.5"}})
    assert (scene.applies(), scene.applies()) == (1, 0)


@pytest.mark.rule("7.25")
def test_each_field_manager_is_compared_with_its_own_fields(scene):
    op = scene.start(config())
    scene.options["manager"] = "extra"
    assert (scene.applies(), scene.applies(), scene.applies(op.restart)) == (1, 0, 0)


def part_versions():
    port = {"type": "object", "properties": {"port": {"type": "integer"}, "via": {"type": "string", "default": "TCP"}}}
    strings = {"type": "object", "additionalProperties": {"type": "string"}}
    spec = {"selector": {**strings, "x-kubernetes-map-type": "atomic"}, "ports": {"type": "array", "items": port}}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": spec}}}
    return [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}]


@pytest.mark.rule("7.25", "7.27")
@pytest.mark.parametrize("has_schema", [True, False])
def test_a_custom_child_is_compared_by_its_schema_or_else_sent(scene, monkeypatch, has_schema):
    async def forbidden(self, resource):
        raise opkit.ApiError("forbidden", status=403)

    if not has_schema:
        monkeypatch.setattr(ProcessConnection, "schema", forbidden)
    op = scene.start(config(), owns=["configmaps", ("example.com", "v1", "parts")])
    op.modify(("customresourcedefinitions", "parts.example.com"), {"spec": {"versions": part_versions()}})
    spec = {"selector": {"a": "1"}, "ports": [{"port": 80}]}
    scene.desired = {"apiVersion": "example.com/v1", "kind": "Part", "metadata": {"name": "c"}, "spec": spec}
    scene.desired["metadata"]["annotations"] = {}
    op.drain()
    assert (scene.applies(), scene.applies(op.restart), scene.applies()) == ((1, 0, 0) if has_schema else (1, 1, 1))
    spec["selector"] = {}
    assert scene.applies() == 1 and op.get("parts", "c").spec["selector"] == {}


@pytest.mark.rule("7.25")
def test_a_changed_default_of_a_crd_is_noticed(scene):
    crd, port = ("customresourcedefinitions", "parts.example.com"), {"port": 80}
    op = scene.start(config(), owns=["configmaps", ("example.com", "v1", "parts")])
    op.modify(crd, {"spec": {"versions": part_versions()}})
    scene.desired = {
        "apiVersion": "example.com/v1",
        "kind": "Part",
        "metadata": {"name": "c"},
        "spec": {"ports": [port]},
    }
    op.drain()
    assert (scene.applies(), scene.applies(op.restart)) == (1, 0)
    op.modify(crd, {"spec": {"versions": json.loads(json.dumps(part_versions()).replace("TCP", "UDP"))}})
    op.advance(301)
    assert scene.applies() == 1 and op.get("parts", "c").spec["ports"] == [{"port": 80, "via": "UDP"}]


@pytest.mark.rule("7.25")
def test_the_setting_turns_skipping_off(scene):
    settings = opkit.Settings()
    settings.reconcile.skip_no_op_applies = False
    scene.start(config(), settings)
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
@pytest.mark.parametrize(
    "owns",
    [[], [opkit.watch("configmaps", metadata_only=True)], [opkit.watch("configmaps", label_selector="a=b")]],
    ids=["not watched", "metadata only", "outside the selector"],
)
def test_an_apply_is_sent_if_the_whole_child_is_not_cached(scene, owns):
    scene.start(config(), owns=owns)
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
def test_an_apply_is_sent_if_only_a_filtered_watch_has_the_child(scene, registry):
    opkit.secondary("configmaps", of=APPS, on_update=lambda new, old: False, registry=registry)(lambda: "a")
    scene.start(config(), owns=[])
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
def test_an_apply_is_sent_if_only_another_controller_watches_the_child(scene, registry):
    opkit.reconcile(*APPS, controller="other", owns=["configmaps"], registry=registry)(lambda cluster: None)
    scene.start(config(), owns=[])
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
@pytest.mark.parametrize("owner", [None, {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}}])
def test_an_apply_is_sent_if_the_childs_events_would_not_reconcile_this_object(scene, owner):
    async def find_owner(cluster):
        scene.options["owner"] = owner and await cluster.get("namespaces", "default")

    scene.before = find_owner
    scene.start(config())
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
def test_an_apply_is_sent_if_the_conflict_strategy_can_drop_events(scene):
    settings = opkit.Settings()
    settings.parallel.conflict = opkit.settings.ConflictStrategy.DISCARD
    scene.start(config(), settings)
    assert scene.applies() == 1


@pytest.mark.rule("7.26")
def test_an_apply_is_sent_on_a_resync(scene):
    op = scene.start(config(), resync=100)
    assert (scene.applies(lambda: op.advance(115)), scene.applies()) == (1, 0)


@pytest.mark.rule("7.26")
def test_an_apply_is_sent_in_a_finalizer(scene, registry):
    @opkit.finalizer(*APPS, registry=registry)
    async def cleanup(body, cluster):
        await cluster.apply(config(), owner=body)

    op = scene.start(config())
    assert scene.applies(lambda: op.delete(APP)) == 1


@pytest.mark.rule("7.26")
@pytest.mark.parametrize("failure", ["disconnect", "expire", "forbidden"])
def test_an_apply_is_sent_until_a_broken_watch_has_recovered(scene, failure):
    op = scene.start(config())
    op.fail("list" if failure == "expire" else "watch", "configmaps").times(3, 403 if failure == "forbidden" else 500)
    op.watch("configmaps").expire() if failure == "expire" else op.watch("configmaps").disconnect()
    op.drain()
    assert scene.applies() == 1
    op.advance(5)
    assert scene.applies() == 1
    op.advance(120)
    assert scene.applies() == 0


@pytest.mark.rule("7.26")
def test_an_event_that_the_cache_lacked_corrects_a_skip(scene, lag):
    op = scene.start(config())
    op.watch("configmaps").hold()
    op.modify(CONFIG, {"data": {"key": "edited"}})
    assert scene.applies() == 0
    assert scene.applies(op.watch("configmaps").release) == 1
    assert op.get(*CONFIG)["data"] == {"key": "1"}


@pytest.mark.rule("7.26")
@pytest.mark.parametrize("how", ["patch", "apply, then relist"])
def test_a_later_write_does_not_hide_the_event_that_corrects_a_skip(registry, event_injector, lag, how):
    child = ("deployments", "c")

    @opkit.reconcile(*APPS, owns=["deployments"], registry=registry)
    async def reconcile(body, spec, cluster):
        await cluster.apply(deployment(), owner=body, force=True)
        sidecar = {"spec": {"template": {"spec": {"containers": [{"name": "side", "image": spec["sidecar"]}]}}}}
        if how == "patch":
            await cluster.patch(*child, None, sidecar, type="strategic")
        else:
            await cluster.apply({**deployment(), **sidecar}, manager="sidecar", force=True)

    def images():
        return {one["name"]: one["image"] for one in op.get(child).spec["template"]["spec"]["containers"]}

    op = event_injector(registry)
    op.add(*APP, spec={"sidecar": "side:1"})
    op.drain()
    runs = len(op.calls())
    op.modify(APP, {"spec": {"sidecar": "side:2"}})
    op.drain()
    assert len(op.calls()) == runs + 1, "without drift, the write does not trigger its own run"
    op.watch("deployments").hold() if how == "patch" else op.watch("deployments").silence()
    containers = [{"name": name, "image": image.replace("web:1", "drift")} for name, image in images().items()]
    op.modify(child, {"spec": {"template": {"spec": {"containers": containers}}}})
    op.trigger(APP) if how == "patch" else op.modify(APP, {"spec": {"sidecar": "side:3"}})
    op.drain()
    op.watch("deployments").release() if how == "patch" else op.watch("deployments").expire()
    op.settle()
    assert images()["web"] == "web:1"


async def patch_it(scene, cluster):
    await cluster.patch("deployments", "c", None, {"spec": {"replicas": 0}})


async def scale_it(scene, cluster):
    await cluster.patch("deployments", "c", None, {"spec": {"replicas": 0}}, subresource="scale")


async def delete_it(scene, cluster):
    await cluster.delete("deployments", "c")


async def lose_a_response(scene, cluster):
    scene.op.fail("patch", "deployments").reply_lost()
    with contextlib.suppress(opkit.ApiError):
        await patch_it(scene, cluster)


async def start_a_patch(scene, cluster):
    scene.task = asyncio.ensure_future(patch_it(scene, cluster))
    await asyncio.sleep(0)


async def read_an_edit(scene, cluster):
    scene.op.modify(("deployments", "c"), {"spec": {"replicas": 0}})
    await cluster.get("deployments", "c")


async def find_it_missing(scene, cluster):
    scene.op.delete(("deployments", "c"))
    await cluster.get("deployments", "c", missing_ok=True)


def client_write(method, path):
    async def with_a_client(scene, cluster):
        scene.op.modify(("deployments", "c"), {"spec": {"replicas": 0}})
        write = parse_write("", method, f"/apis/apps/v1/namespaces/default/{path}", None)
        write.confirm("{}")
        scene.op._process.operator._manager.runtime.record(write)

    return with_a_client


@pytest.mark.rule("7.26")
@pytest.mark.parametrize(
    "change",
    [
        patch_it,
        scale_it,
        delete_it,
        lose_a_response,
        start_a_patch,
        read_an_edit,
        find_it_missing,
        client_write("PATCH", "deployments/c/scale"),
        client_write("DELETE", "deployments"),
    ],
)
@pytest.mark.full(keep=3)
def test_an_apply_is_sent_if_the_run_knows_that_the_cache_is_behind(scene, lag, change):
    op = scene.start(deployment({"replicas": 2}))
    op.watch("deployments").hold()
    scene.before = lambda cluster: change(scene, cluster)
    # A run follows the creation of a missing child, and must not get the deleted one from the cache.
    assert scene.applies() == (2 if change is find_it_missing else 1)
    assert scene.returned.uid == op.get("deployments", "c").uid
    assert op.get("deployments", "c").spec["replicas"] == 2
    op.watch("deployments").release()
    op.drain()
    assert scene.applies() == 0
    assert [call.error for call in op.calls() if call.error] == []


@pytest.mark.rule("7.26")
def test_a_change_that_is_undone_before_its_event_arrives_is_applied(scene, lag):
    op = scene.start(config(key="1"))
    op.watch("configmaps").hold()
    for value in "21":
        scene.desired = config(key=value)
        assert scene.applies() == 1


@pytest.mark.rule("7.26")
def test_an_apply_to_a_terminating_child_is_sent(scene):
    op = scene.start({**config(), "metadata": {"name": "c", "finalizers": ["a.io/a"]}})
    assert scene.applies(lambda: op.delete(CONFIG)) == 1


@pytest.mark.rule("11.3")
def test_a_former_leader_gets_an_error_instead_of_a_skip(scene):
    async def survive_the_cancellation(cluster):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(10)

    op = scene.start(config())
    scene.before, scene.returned = survive_the_cancellation, None
    op.trigger(APP)
    op.lose_leadership()
    op.drain()
    assert scene.returned is None and op.skipped_writes() == []


@pytest.mark.rule("7.26")
def test_a_precondition_is_checked_by_the_server(scene):
    op = scene.start(config())
    scene.desired["metadata"]["resourceVersion"] = op.get(*CONFIG).meta["resourceVersion"]
    assert (scene.applies(), scene.applies()) == (1, 1)
    scene.desired["metadata"] = {"name": "c", "uid": "another"}
    assert scene.applies() == 1 and isinstance(op.calls()[-1].error, opkit.ApiError)


@pytest.mark.rule("7.26")
def test_the_fields_of_a_former_manager_are_still_removed(scene):
    op = scene.start(config(key="1"))
    old = config(key="1", obsolete="1")
    old["metadata"]["ownerReferences"] = op.get(*CONFIG).meta["ownerReferences"]
    scene.applies(lambda: scene.apply_as("opkit/old-name", old))
    assert op.get(*CONFIG)["data"] == {"key": "1"}


@pytest.mark.rule("7.26")
def test_an_injected_fault_reaches_an_apply_that_would_be_skipped(scene):
    op = scene.start(config())
    op.fail("apply", "configmaps").once(status=503)
    op.trigger(APP)
    op.settle()
    assert [call.error and call.error.status for call in op.calls()] == [None, 503, None]
    assert scene.applies() == 0


@pytest.mark.rule("7.26")
def test_an_injected_fault_reaches_an_apply_of_a_replica(registry, replicas):
    @opkit.reconcile(*APPS, owns=["configmaps"], registry=registry)
    async def reconcile(body, cluster):
        await cluster.apply(config(), owner=body)

    group = replicas(registry, 1)
    group.add(*APP)
    group.advance(30)
    group.modify(APP, {"spec": {"n": 1}})
    group.advance(30)
    group.fail("apply", "configmaps").once(status=503)
    group.modify(APP, {"spec": {"n": 2}})
    group.advance(30)
    assert [call.error and call.error.status for call in group._recorder.calls] == [None, None, 503, None]
    assert len(group._recorder.skipped) == 1


@pytest.mark.rule("7.27")
def test_an_apply_that_a_webhook_rewrites_is_sent_until_it_no_longer_does(scene, webhook, monkeypatch):
    def image():
        return op.get("deployments", "c").spec["template"]["spec"]["containers"][0]["image"]

    op = scene.start(deployment(resources={}))
    assert (scene.applies(), scene.applies(), image(), len(op.calls())) == (1, 1, "mirror/web:1", 3)
    monkeypatch.undo()
    assert (scene.applies(), scene.applies(), image()) == (1, 0, "web:1")


@pytest.mark.rule("7.25")
def test_a_deleted_child_leaves_no_data_behind(scene):
    op = scene.start(deployment())
    store = op._process.operator._internals.resource("deployments").stores
    assert scene.applies() == 0
    assert [cache.statistics().applied_fields for cache in store.values()] == [2]  # its fields and its verdict
    op.delete(APP)
    op.drain()
    assert [one.statistics().applied_fields for one in store.values()] == [0]


@pytest.mark.rule("7.25")
def test_a_child_in_a_watch_with_a_selector_is_skipped_and_repaired_when_it_leaves(scene):
    labeled = {**config(), "metadata": {"name": "c", "labels": {"a": "b"}}}
    op = scene.start(labeled, owns=[opkit.watch("configmaps", label_selector="a=b")])
    assert scene.applies(op.restart) == 0
    op.modify(CONFIG, {"metadata": {"labels": None}})
    op.drain()
    assert op.get(*CONFIG).labels == {"a": "b"}


@pytest.mark.rule("7.25")
def test_a_cluster_scoped_child_is_skipped_and_repaired(registry, event_injector):
    rules = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]

    @opkit.reconcile("namespaces", label_selector="team", owns=["clusterroles"], registry=registry)
    async def reconcile(name, cluster):
        head = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole"}
        await cluster.sync([{**head, "metadata": {"name": name}, "rules": rules}])

    op = event_injector(registry)
    op.add("namespaces", "a", labels={"team": "a"})
    op.drain()
    op.restart()
    op.drain()
    assert (len(op.writes()), len(op.skipped_writes())) == (1, 1)
    op.modify(("clusterroles", "a"), {"rules": []})
    op.drain()
    assert op.get("clusterroles", "a")["rules"] == rules


@pytest.mark.rule("7.25")
def test_a_status_is_applied_once_its_crd_has_no_status_subresource(scene):
    crd = ("customresourcedefinitions", "parts.example.com")
    op = scene.start(config(), owns=["configmaps", ("example.com", "v1", "parts")])
    scene.desired = {"apiVersion": "example.com/v1", "kind": "Part", "metadata": {"name": "c"}, "status": {"a": "1"}}
    assert (scene.applies(), scene.applies()) == (1, 0)
    versions = [{**one, "subresources": {}} for one in op.get(*crd).spec["versions"]]
    op.modify(crd, {"spec": {"versions": versions}})
    op.drain()
    scene.applies()
    assert op.get("parts", "c").status == {"a": "1"}
