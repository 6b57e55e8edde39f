"""Test that a list is stored only if the stored one is the one that the handler was given."""

import asyncio
import contextlib
import itertools

import kubernetes
import pytest

import opkit
from opkit._core.api.patches import patch_of, value_at
from tests.unit.runtime.patching.test_stale_patches import Status

pytestmark = pytest.mark.rule("7.34")

APPS = "apps.v1.example.com"
READY = {"type": "Ready", "status": "True", "reason": "Installed"}


async def nothing():
    pass


def agent(beat):
    return {"type": "Agent", "status": "True", "reason": "Alive", "message": str(beat)}


def others(status, type_):
    return [item for item in status.get("conditions", []) if item["type"] != type_]


def types(op, app):
    return [item["type"] for item in op.get(app).status.get("conditions", [])]


def beat_for(op, app, beats, every=10.01):
    """Change another client's condition more often than a call lasts, and check that no beat is undone."""
    for beat in range(beats):
        if not op.exists(app):
            return
        op.modify_status(app, {"conditions": [*others(op.get(app).status, "Agent"), agent(beat)]})
        op.advance(every)
        assert not op.exists(app) or agent(beat) in op.get(app).status["conditions"]


def named(name, **fields):
    return {"name": name, **fields}


# The list that the handler receives, the other client's, and the handler's.
EDITS = {
    "both add": (["a"], ["a", "theirs"], ["a", "theirs", "ours"]),
    "they add, we remove": (["a", "ours"], ["a", "ours", "theirs"], ["a", "theirs"]),
    "both remove": (["a", "b", "c"], ["b", "c"], ["c"]),
    "they remove, we remove the list": (["a", "b"], ["b"], None),
    "they reorder": (["a", "b"], ["b", "a"], ["b", "a", "ours"]),
    "we extend their edit": ([named("a", image=1)], [named("a", image=2)], [named("a", image=2, env=1)]),
    "their item is missing": (["a"], ["a", "theirs"], ["a", "ours"]),
    "their removal is undone": (["a", "b"], ["b"], ["a", "b", "ours"]),
    "their order is undone": (["a", "b"], ["b", "a"], ["a", "b", "ours"]),
    "their new value is missing": ([named("a", image=1)], [named("a", image=2)], [named("a", image=1, env=1)]),
}


@pytest.mark.parametrize("case", EDITS)
@pytest.mark.parametrize("is_kept", [False, True])
def test_a_list_never_replaces_a_changed_one(webapps, case, is_kept):
    received, theirs, ours = EDITS[case]
    answers = iter([ours])

    async def reconcile(patch):
        await asyncio.sleep(1)
        for answer in answers:
            patch.status["items"] = answer

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"items": received})
    op.advance(0.5)
    if is_kept:
        op.fail("patch_status", "webapps").once(status=503)
        op.advance(0.55)
    op.modify_status(shop, {"items": theirs})
    op.advance(30)
    assert op.get(shop).status.get("items") == theirs


def test_a_list_that_another_client_has_stored_too_is_no_conflict(webapps, outcomes):
    async def reconcile(status, patch):
        await asyncio.sleep(2)
        patch.status["items"] = [*status["items"], "b"]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"items": ["a"]})
    op.advance(1)
    op.modify_status(shop, {"items": ["a", "b"]})
    op.advance(30)
    assert (op.get(shop).status["items"], outcomes(op)) == (["a", "b"], ["success"])


def test_a_list_is_stored_after_the_handlers_own_write_to_it(webapps, outcomes):
    async def reconcile(name, status, cluster, patch):
        await cluster.patch_status("webapps", name, None, {"status": {"steps": ["started"]}})
        patch.status["steps"] = ["started", "done"]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop")
    op.advance(60)
    assert (op.get(shop).status["steps"], outcomes(op)) == (["started", "done"], ["success"])


@pytest.mark.parametrize("error_condition", [None, "Synced"])
def test_a_list_from_a_fresh_read_is_stored_at_once(event_injector, registry, error_condition):
    @opkit.reconcile(APPS, registry=registry, error_condition=error_condition)
    async def reconcile(name, cluster, patch):
        await asyncio.sleep(15)
        fresh = await cluster.get(APPS, name)
        patch.status["conditions"] = [*others(fresh.status, "Old"), READY]

    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [{"type": "Old", "status": "True"}]})
    beat_for(op, app, 3)
    assert sorted(types(op, app)) == ["Agent", "Ready"]
    assert [call.outcome for call in op.calls()] == ["success"]


def test_a_grant_that_is_renewed_during_a_run_stays(webapps):
    async def reconcile(name, spec, cluster, patch):
        await asyncio.sleep(2)
        if not (await cluster.get("webapps", name)).spec.get("suspended"):
            patch.spec["grants"] = [grant for grant in spec["grants"] if grant["state"] != "expired"]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", spec={"grants": [named("a", state="active"), named("b", state="expired")]})
    op.advance(1)
    renewed = [named("a", state="active"), named("b", state="active")]
    op.modify(shop, {"spec": {"grants": renewed}})
    op.advance(600)
    assert op.get(shop).spec["grants"] == renewed


def test_a_handler_without_the_status_may_drop_a_new_item_that_it_has_read(webapps):
    handled = []

    async def reconcile(name, cluster, patch):
        await asyncio.sleep(2)
        handled.extend((await cluster.get("webapps", name)).status["requests"])
        patch.status["requests"] = []

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"requests": ["a"]})
    op.advance(1)
    op.modify_status(shop, {"requests": ["a", "b"]})
    op.advance(30)
    assert (handled, op.get(shop).status["requests"]) == (["a", "b"], [])


async def from_the_argument(name, status, cluster, patch):
    await asyncio.sleep(2)
    await cluster.get("webapps", name)
    patch.status["parents"] = [*status["parents"], "ours"]


async def from_an_earlier_read(name, cluster, patch):
    earlier = await cluster.get("webapps", name)
    await asyncio.sleep(2)
    await cluster.get("webapps", name)
    patch.status["parents"] = [*earlier.status["parents"], "ours"]


async def from_a_model(name, cluster, patch):
    await asyncio.sleep(2)
    await cluster.get("webapps", name)
    patch.edit_status(Status).parents.append("ours")


@pytest.mark.parametrize("reconcile", [from_the_argument, from_an_earlier_read, from_a_model])
@pytest.mark.parametrize("theirs", [["a", "theirs"], ["a", "ours", "theirs"]])
def test_a_fresh_read_does_not_excuse_a_list_from_an_older_state(webapps, reconcile, theirs):
    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"parents": ["a"]})
    op.advance(1)
    op.modify_status(shop, {"parents": theirs})
    op.advance(30)
    assert op.get(shop).status["parents"] == [*theirs, "ours"]


def test_an_unrelated_list_request_excuses_nothing(webapps):
    async def reconcile(cluster, patch):
        await asyncio.sleep(2)
        patch.status.update(peers=len(await cluster.list("webapps")), parents=["ours"])

    op = webapps(reconcile)
    shop = op.add("webapps", "shop")
    op.advance(1)
    op.modify_status(shop, {"parents": ["theirs"]})
    op.advance(1.05)
    assert op.get(shop).status == {"peers": 1, "parents": ["theirs"]}


async def read_midway(body, cluster, patch):
    await asyncio.sleep(7)
    fresh = await cluster.get(APPS, body.name)
    await asyncio.sleep(8)
    patch.status["conditions"] = [*others(fresh.status, "Ready"), READY]


@pytest.mark.parametrize("between", [[], [agent(0), {"type": "Lock", "status": "True"}], [agent(1)]])
@pytest.mark.parametrize("is_kept", [False, True])
def test_a_change_back_after_a_fresh_read_is_not_undone(event_injector, registry, between, is_kept):
    opkit.reconcile(APPS, registry=registry)(read_midway)
    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [agent(0)]})
    op.advance(1)
    op.modify_status(app, {"conditions": between})
    op.advance(10)
    if is_kept:
        op.fail("patch_status", "apps").once(status=503)
        op.advance(4.05)
    op.modify_status(app, {"conditions": [agent(0)]})
    op.advance(60)
    assert op.get(app).status["conditions"] == [agent(0), READY]


@pytest.mark.parametrize("last_beat", [1, 5, 12])
def test_no_port_is_stored_twice(webapps, last_beat):
    async def reconcile(status, patch):
        await asyncio.sleep(10)
        free = min({80, 81, 82} - {port["number"] for port in status["ports"]})
        patch.status["ports"] = [*status["ports"], named("web", number=free)]

    op = webapps(reconcile, retry=opkit.Retry(maximum=1))
    shop = op.add("webapps", "shop", status={"ports": [named("agent", number=80, beat=0)]})
    for beat in range(1, last_beat + 1):
        while len(op.calls()) < beat:
            op.advance(1)
        op.modify_status(shop, {"ports": [named("agent", number=81 if beat == last_beat else 80, beat=beat)]})
    op.advance(60)
    assert op.get(shop).status["ports"] == [named("agent", number=81, beat=last_beat), named("web", number=80)]


@pytest.mark.parametrize("options", [{}, {"error_condition": "Synced"}, {"health": True}], ids=str)
def test_conditions_need_one_call_beside_a_heartbeat(event_injector, registry, outcomes, options):
    @opkit.reconcile(APPS, registry=registry, **options)
    async def reconcile(conditions):
        await asyncio.sleep(15)
        conditions.set("Ready", True, "Installed")

    op = event_injector(registry)
    app = op.add(APPS, "shop")
    beat_for(op, app, 20, every=1.3)
    assert (sorted(types(op, app)), outcomes(op)) == (["Agent", "Ready"], ["success"])


@pytest.mark.parametrize(
    "path", [("status", "ports"), ("spec", "network", "ports"), ("metadata", "finalizers")], ids=str
)
def test_a_slow_handler_fails_visibly_and_the_loop_in_its_error_needs_one_call(event_injector, registry, path):
    ours, shown = "example.com/ours", {}

    def new_list(body):
        return sorted({*value_at(body, path), ours})

    @opkit.reconcile(APPS, registry=registry, error_condition="Ready", on_update=lambda new, old: False)
    async def reconcile(name, namespace, body, cluster, patch):
        await asyncio.sleep(15)
        if not shown:
            patch.update(patch_of({path: new_list(body)}))
        while shown:
            with contextlib.suppress(opkit.Conflict):
                return await shown["attempt"](cluster, name, namespace, overtaken_twice)

    def beat():
        kept = [item for item in value_at(op.get(app), path) or () if item == ours]
        change = patch_of({path: [f"example.com/beat-{next(beats)}", *kept]})
        op.modify_status(app, change["status"]) if path[0] == "status" else op.modify(app, change)

    def overtaken_twice(fresh):
        if next(attempts) < 2:
            beat()
        return new_list(fresh)

    def beat_until(is_over):
        for _ in range(100):
            if is_over():
                return
            beat()
            op.advance(7.01)

    beats, attempts = itertools.count(), itertools.count()
    op = event_injector(registry)
    app = op.add(APPS, "shop", spec={})
    beat_until(lambda: len(op.calls()) > 6 and op.calls()[-1].outcome == "failure")
    assert ours not in value_at(op.get(app), path)
    (ready,) = op.get(app).status["conditions"]
    assert ready["status"] == "False" and "docs/guides/handlers.md#sharing-an-object" in ready["message"]

    failures = len(op.calls())
    exec(f"async def attempt(cluster, name, namespace, new_list): {ready['message'].split('`')[1]}", {}, shown)
    beat_until(lambda: any(call.outcome for call in op.calls()[failures:]))
    assert op.calls()[failures].outcome == "success" and ours in value_at(op.get(app), path)


def test_a_handler_that_sets_the_whole_list_never_overwrites_a_heartbeat(event_injector, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(patch):
        await asyncio.sleep(15)
        patch.status["conditions"] = [READY]

    op = event_injector(registry)
    app = op.add(APPS, "shop")
    beat_for(op, app, 200)
    assert types(op, app) == ["Agent"]


@pytest.mark.rule("8.9")
@pytest.mark.parametrize("replaces_list", [False, True])
def test_a_heartbeat_does_not_block_a_deletion(event_injector, registry, replaces_list):
    @opkit.finalizer(APPS, name="example.com/cleanup", registry=registry)
    async def cleanup(status, patch):
        await asyncio.sleep(15)
        patch.status["conditions"] = [] if replaces_list else others(status, "Ready")

    opkit.reconcile(APPS, registry=registry)(nothing)
    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [READY, agent(-1)]})
    op.modify(app, {"metadata": {"finalizers": ["example.com/cleanup", "example.org/theirs"]}})
    op.delete(app)
    beat_for(op, app, 40)
    assert op.get(app).metadata["finalizers"] == ["example.org/theirs"]
    assert (types(op, app), len(op.calls("cleanup"))) == (["Ready", "Agent"], 10)


@pytest.mark.rule("8.9")
def test_a_heartbeat_does_not_block_a_finalizer_with_a_resource_version(event_injector, registry):
    @opkit.finalizer(APPS, registry=registry)
    async def cleanup(meta, patch):
        await asyncio.sleep(15)
        patch.metadata["resourceVersion"] = meta["resourceVersion"]
        patch.status["phase"] = "Gone"

    opkit.reconcile(APPS, registry=registry)(nothing)
    op = event_injector(registry)
    app = op.add(APPS, "shop")
    op.settle()
    op.delete(app)
    beat_for(op, app, 40)
    assert (op.exists(app), len(op.calls("cleanup"))) == (False, 10)


@pytest.fixture
def write_status(monkeypatch, tmp_path):
    """Return a function with which a handler writes a status through a client that opkit does not see."""
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "no-kubeconfig"))

    def write_status(name, status):
        kubernetes.config.load_kube_config()  # the injector redirects this to the simulated cluster
        api = kubernetes.client.CustomObjectsApi()
        arguments = ("example.com", "v1", "default", "apps", name, {"status": status})
        api.patch_namespaced_custom_object_status(*arguments)

    return write_status


@pytest.fixture
def install(write_status):
    def install(name, now, patch):
        started = {"type": "Ready", "status": "False", "reason": "Installing", "lastTransitionTime": now.isoformat()}
        write_status(name, {"conditions": [{**started, "message": str(now.timestamp())}]})
        patch.status["conditions"] = [{**started, **READY}]

    return install


def test_an_edit_of_the_same_item_during_each_call_is_not_overwritten(event_injector, registry, write_status):
    images = iter(range(1, 20))

    @opkit.reconcile(APPS, registry=registry)
    def reconcile(name, status, patch):
        (container,) = status["containers"]
        for image in itertools.islice(images, 1):
            write_status(name, {"containers": [{**container, "image": image}]})
        patch.status["containers"] = [{**container, "env": "new"}]

    op = event_injector(registry)
    shop = op.add(APPS, "shop", status={"containers": [named("a", image=0, env="old")]})
    op.advance(3600)
    assert op.get(shop).status["containers"] == [named("a", image=19, env="new")]


@pytest.mark.rule("8.9")
def test_a_finalizers_own_client_does_not_block_a_deletion(event_injector, registry, install):
    opkit.reconcile(APPS, registry=registry)(nothing)
    opkit.finalizer(APPS, registry=registry)(install)
    op = event_injector(registry)
    shop = op.add(APPS, "shop")
    op.settle()
    op.delete(shop)
    op.advance(600)
    assert not op.exists(shop)
