"""Test that a list which undoes nothing is stored, and that a conflict in every call ends without a loss."""

import asyncio
import contextlib
import itertools

import kubernetes
import pytest

import opkit
from tests.unit.runtime.patching.test_stale_patches import Status

pytestmark = pytest.mark.rule("7.34", "7.40")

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


def warnings(caplog):
    return [record.getMessage() for record in caplog.records if "during every call" in record.getMessage()]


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


def grant(user, role, state):
    return {"user": user, "role": role, "state": state}


# The list that the handler receives, the other client's, and the handler's.
HARMLESS = {
    "both add": (["a"], ["a", "theirs"], ["a", "theirs", "ours"]),
    "they add, we remove": (["a", "ours"], ["a", "ours", "theirs"], ["a", "theirs"]),
    "both remove": (["a", "b", "c"], ["b", "c"], ["c"]),
    "they remove, we remove the list": (["a", "b"], ["b"], None),
    "they reorder": (["a", "b"], ["b", "a"], ["b", "a", "ours"]),
    "we extend their edit": ([named("a", image=1)], [named("a", image=2)], [named("a", image=2, env=1)]),
}
HARMFUL = {
    "their item is missing": (["a"], ["a", "theirs"], ["a", "ours"]),
    "their second copy is missing": (["a"], ["a", "a"], ["a", "ours"]),
    "their removal is undone": (["a", "b"], ["b"], ["a", "b", "ours"]),
    "their new item resembles ours": ([], [{"port": 1}], [{"port": 1, "owner": "us"}]),
    "their order is undone": (["a", "b"], ["b", "a"], ["a", "b", "ours"]),
    "their position is overwritten": ([0, 0], [1, 0], [0, 1]),
    "a removed item is edited": ([named("a", size=1)], [], [named("a", size=2)]),
    "a revoked grant is activated": (
        [grant("a", "admin", "active"), grant("b", "view", "active"), grant("b", "admin", "pending")],
        [grant("a", "admin", "active"), grant("b", "view", "active")],
        [grant("a", "admin", "active"), grant("b", "view", "active"), grant("b", "admin", "active")],
    ),
    "their new item resembles the old version of another": (
        [grant("a", "admin", "pending")],
        [grant("a", "admin", "active"), grant("b", "admin", "pending")],
        [grant("a", "admin", "active"), grant("b", "view", "pending")],
    ),
    "a removed string is edited": (["a", "b:1"], ["a"], ["a", "b:2"]),
    "a removed inner item is edited": ([named("a", args=[1, 2])], [named("a", args=[1])], [named("a", args=[1, 3])]),
    "both change an item, and they remove another": (["a:1", "b:1"], ["a:2"], ["a:2", "b:2"]),
    "a moved item is edited": (["a", "b", named("c")], [named("c"), "a", "b"], ["a", "b", named("c", id=3)]),
    "swapped items are renumbered": (
        [named("a", rank=1), named("b", rank=0)],
        [named("b", rank=0), named("a", rank=1)],
        [named("a", rank=0), named("b", rank=1)],
    ),
    "their new value is missing": ([named("a", image=1)], [named("a", image=2)], [named("a", image=1, env=1)]),
    "their new field is missing": ([named("a")], [named("a", image=2)], [named("a", env=1), named("b", image=2)]),
    "their removed field returns": (
        [named("a", debug=1), named("b", debug=1)],
        [named("a"), named("b", debug=1)],
        [named("a", debug=1, env=1), named("b", debug=1)],
    ),
}


@pytest.mark.parametrize("case", [*HARMLESS, *HARMFUL])
@pytest.mark.parametrize("is_kept", [False, True])
@pytest.mark.full(keep=16)
def test_a_list_is_stored_only_if_it_undoes_nothing(webapps, case, is_kept):
    received, theirs, ours = (HARMLESS | HARMFUL)[case]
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
    assert op.get(shop).status.get("items") == (ours if case in HARMLESS else theirs)


@pytest.mark.parametrize("error_condition", [None, "Synced"])
@pytest.mark.parametrize("read", ["get", "list"])
def test_a_list_from_a_fresh_read_is_stored_at_once(event_injector, registry, error_condition, read):
    @opkit.reconcile(APPS, registry=registry, error_condition=error_condition)
    async def reconcile(body, cluster, patch):
        await asyncio.sleep(15)
        fresh = await cluster.get(APPS, body.name) if read == "get" else (await cluster.list(APPS, body.namespace))[0]
        patch.status["conditions"] = [*others(fresh.status, "Old"), READY]

    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [{"type": "Old", "status": "True"}]})
    beat_for(op, app, 3)
    assert sorted(types(op, app)) == ["Agent", "Ready"]
    assert [call.outcome for call in op.calls()] == ["success"]


def test_a_fresh_read_may_drop_the_item_that_another_client_keeps_changing(event_injector, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(body, cluster, patch):
        await asyncio.sleep(2)
        patch.status["conditions"] = others((await cluster.get(APPS, body.name)).status, "Agent")

    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [READY, agent(0)]})
    op.advance(1)
    op.modify_status(app, {"conditions": [READY, agent(1)]})
    op.advance(30)
    assert (types(op, app), len(op.calls())) == (["Ready"], 1)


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


def test_a_list_from_a_read_that_is_outdated_too_joins_a_heartbeat(event_injector, registry):
    opkit.reconcile(APPS, registry=registry)(read_midway)
    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [agent(-1)]})
    beat_for(op, app, 30, every=3.01)
    assert (sorted(types(op, app)), len(op.calls())) == (["Agent", "Ready"], 5)


def test_an_edit_of_an_item_joins_a_list_that_others_extend(webapps):
    async def reconcile(status, patch):
        await asyncio.sleep(15)
        patch.status["jobs"] = [{**job, "done": True} if job["name"] == "ours" else job for job in status["jobs"]]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"jobs": [named("ours", done=False)]})
    theirs = [named(f"theirs-{number}") for number in range(10)]
    for job in theirs:
        op.modify_status(shop, {"jobs": [*op.get(shop).status["jobs"], job]})
        op.advance(10.01)
    assert op.get(shop).status["jobs"] == [named("ours", done=True), *theirs]


@pytest.mark.parametrize("error_condition", [None, "Synced"])
@pytest.mark.parametrize("lags", [False, True])
def test_an_edit_joins_a_list_with_a_heartbeat(event_injector, registry, caplog, error_condition, lags):
    @opkit.reconcile(APPS, registry=registry, error_condition=error_condition)
    async def reconcile(status, patch):
        await asyncio.sleep(15)
        patch.status["conditions"] = [*others(status, "Ready"), READY]

    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"conditions": [agent(-1)]})
    op.advance(1)
    if lags:
        op.watch("apps").hold()
    beat_for(op, app, 12)
    assert READY in op.get(app).status["conditions"]
    assert [call.outcome for call in op.calls()[:5]] == ["failure"] * 4 + ["success"]
    assert len(warnings(caplog)) == 1


def beating(items, beat):
    return [{**item, "beat": beat} if "beat" in item else item for item in items]


PROXY, CACHE, AUTH, LOG = named("proxy", beat=0), named("cache", beat=0), named("auth"), named("log")

# The stored list, and the names in the handler's order.
ORDERS = {
    "inserted before": ([PROXY], ["auth", "proxy"]),
    "inserted between two": ([PROXY, CACHE], ["proxy", "auth", "cache"]),
    "moved before": ([PROXY, AUTH], ["auth", "proxy"]),
    "moved to the end": ([AUTH, PROXY, CACHE], ["proxy", "cache", "auth"]),
    "two with heartbeats swapped": ([PROXY, CACHE], ["cache", "proxy"]),
    "two others swapped": ([PROXY, AUTH, LOG], ["proxy", "log", "auth"]),
}


@pytest.mark.parametrize("case", ORDERS)
def test_a_combined_list_has_the_handlers_order(webapps, case):
    stored, order = ORDERS[case]

    async def reconcile(status, patch, conditions):
        await asyncio.sleep(10)
        items = {item["name"]: item for item in status["chain"]}
        patch.status["chain"] = [items.get(name, named(name)) for name in order]
        conditions.set("Ready", True, "Ordered")

    op = webapps(reconcile, health=True)
    shop = op.add("webapps", "shop", status={"chain": stored})
    for beat in range(1, 15):
        op.advance(7.01)
        op.modify_status(shop, {"chain": beating(op.get(shop).status["chain"], beat)})
    chain = op.get(shop).status["chain"]
    assert [item["name"] for item in chain] == order
    assert [call.outcome for call in op.calls()] == ["failure"] * 4 + ["success"]


def append_again(items, beat):
    return [*items[1:], {**items[0], "beat": beat}]


def rotate(items, beat):
    return [*items[1:], items[0]]


def add_event(items, beat):
    return [{**items[0], "events": [*items[0].get("events", []), {"id": beat}]}, *items[1:]]


def drop_odd(items):
    return [item for item in items if int(item["name"][1:]) % 2 == 0]


def approve_all(items):
    return [{**item, "approved": True} for item in items]


def replace_ours(items):
    return [*(item for item in items if item["name"] != "n5"), named("ours")]


def acknowledge(items):
    return [{**items[0], "events": approve_all(items[0].get("events", []))}, *items[1:]]


@pytest.mark.parametrize(
    ("theirs", "ours", "client"),
    [
        (append_again, drop_odd, "cluster"),
        (rotate, approve_all, "cluster"),
        (add_event, acknowledge, "cluster"),
        (add_event, acknowledge, "own"),
        (append_again, replace_ours, "own"),
        (rotate, approve_all, "own"),
    ],
)
def test_a_list_from_a_last_read_is_stored_beside_an_endless_writer(event_injector, registry, theirs, ours, client):
    stored = [named(f"n{number}", beat=0) for number in range(6)]

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(body, cluster, patch):
        await asyncio.sleep(5)
        patch.status["items"] = ours(
            (await cluster.get(APPS, body.name)).status["items"] if client == "cluster" else stored
        )

    op = event_injector(registry)
    app = op.add(APPS, "shop", status={"items": stored})
    for beat in range(1, 9):
        op.advance(2.3)
        if any(call.outcome == "success" for call in op.calls()):
            break
        stored = theirs(stored, beat)
        op.modify_status(app, {"items": stored})
    assert op.get(app).status["items"] == ours(stored)


def test_a_move_is_kept_although_both_make_the_same_change_in_two_calls(webapps):
    async def reconcile(name, status, cluster, patch):
        await asyncio.sleep(2)
        await cluster.get("webapps", name)
        pending = next((job for job in status["jobs"] if job.get("done") is False), None)
        patch.status["jobs"] = [{**job, "done": True} if job is pending else job for job in status["jobs"]]

    a, b, x, y = named("a", done=True), named("b", done=True), named("x"), named("y")
    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"jobs": [x, y, named("a", done=False), named("b", done=False)]})
    op.advance(1)
    op.modify_status(shop, {"jobs": [y, x, a, named("b", done=False)]})
    op.advance(2.9)
    op.modify_status(shop, {"jobs": [x, y, a, b]})
    op.advance(60)
    assert op.get(shop).status["jobs"] == [x, y, a, b]


def test_an_unrelated_read_does_not_prevent_combining(webapps):
    async def reconcile(name, status, cluster, patch):
        await asyncio.sleep(15)
        await cluster.get("webapps", name)
        patch.status["jobs"] = [named("v2", state="ok"), *status["jobs"][1:]]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"jobs": [named("v1", state="ok")]})
    theirs = [named(f"theirs-{number}", state="ok") for number in range(10)]
    for job in theirs:
        op.modify_status(shop, {"jobs": [*op.get(shop).status["jobs"], job]})
        op.advance(10.01)
    assert op.get(shop).status["jobs"] == [named("v2", state="ok"), *theirs]


def test_a_loop_with_the_resource_version_needs_one_call(event_injector, registry):
    async def set_ready(name, cluster):
        while True:
            app = await cluster.get(APPS, name)
            await asyncio.sleep(1)  # so that some patches meet a beat
            status = {"conditions": [READY, *others(app.status, "Ready")]}
            change = {"metadata": {"resourceVersion": app.metadata["resourceVersion"]}, "status": status}
            with contextlib.suppress(opkit.Conflict):
                return await cluster.patch_status(APPS, name, None, change)

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(name, cluster):
        await asyncio.sleep(15)
        await set_ready(name, cluster)

    op = event_injector(registry)
    app = op.add(APPS, "shop")
    beat_for(op, app, 20, every=1.3)
    assert (types(op, app), len(op.calls())) == (["Ready", "Agent"], 1)


def test_a_rejected_field_does_not_bring_back_the_handlers_own_list(webapps):
    async def reconcile(status, patch):
        await asyncio.sleep(15)
        patch.status.update(parents=sorted({*status["parents"], "ours"}), size=object())

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"parents": ["theirs"]})
    for beat in range(30):
        ours = [parent for parent in op.get(shop).status["parents"] if parent == "ours"]
        op.modify_status(shop, {"parents": [*ours, f"theirs-{beat}"]})
        op.advance(10.01)
        assert f"theirs-{beat}" in op.get(shop).status["parents"]
    assert op.get(shop).status["parents"] == ["ours", "theirs-29"]


def test_a_new_item_never_joins_a_list_that_others_extend(webapps):
    async def reconcile(status, patch):
        await asyncio.sleep(15)
        patch.status["ports"] = [*status["ports"], {"port": len(status["ports"]), "owner": "us"}]

    op = webapps(reconcile)
    shop = op.add("webapps", "shop", status={"ports": []})
    for _ in range(60):
        ports = op.get(shop).status["ports"]
        op.modify_status(shop, {"ports": [*ports, {"port": len(ports)}]})
        op.advance(10.01)
    assert "cluster.get" in str(op.calls()[5].error)
    assert "docs/guides/handlers.md#sharing-an-object" in str(op.calls()[5].error)
    op.advance(600)
    assert [item["port"] for item in op.get(shop).status["ports"]] == list(range(61))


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
    assert (types(op, app), len(op.calls("cleanup"))) == ((["Ready", "Agent"], 10) if replaces_list else (["Agent"], 5))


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

    def write_status(name, status, manager="installer"):
        kubernetes.config.load_kube_config()  # the injector redirects this to the simulated cluster
        api = kubernetes.client.CustomObjectsApi()
        arguments = ("example.com", "v1", "default", "apps", name, {"status": status})
        api.patch_namespaced_custom_object_status(*arguments, field_manager=manager)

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


def test_the_error_names_the_own_client_and_the_remedy(event_injector, registry, install):
    opkit.reconcile(APPS, registry=registry)(install)
    op = event_injector(registry)
    shop = op.add(APPS, "shop")
    op.advance(600)
    assert op.get(shop).status["conditions"][0]["reason"] == "Installing"
    assert "field manager 'installer'" in str(op.calls()[-1].error) and "injected client" in str(op.calls()[-1].error)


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


@pytest.mark.parametrize("kind", ["adds", "replaces"])
def test_a_client_that_writes_only_during_calls_loses_nothing(event_injector, registry, write_status, kind):
    numbers = itertools.count()
    theirs = []

    @opkit.reconcile(APPS, registry=registry)
    def reconcile(name, status, patch):
        theirs[:] = [*(theirs if kind == "adds" else ()), f"theirs-{next(numbers)}"]
        write_status(name, {"parents": theirs})
        patch.status["parents"] = [*status.get("parents", []), "ours"]

    op = event_injector(registry)
    shop = op.add(APPS, "shop")
    op.advance(600)
    assert sorted(op.get(shop).status["parents"]) == ["ours", *theirs]


def test_a_combined_list_is_not_sent_again_with_the_rest_of_its_patch(event_injector, registry):
    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(spec, patch):
        await asyncio.sleep(2)
        if "ours" not in spec["items"]:
            patch.spec["items"] = [*spec["items"], "ours"]
            patch.status["calls"] = len(op.calls())

    op = event_injector(registry)
    app = op.add(APPS, "shop", spec={"items": [0]})
    for beat in range(1, 5):
        op.advance(1)
        op.modify(app, {"spec": {"items": [beat]}})
        op.advance(1.1)
    op.advance(1)
    op.modify(app, {"spec": {"items": ["last"]}})
    op.fail("patch_status", APPS).times(3, status=503)
    op.settle()
    assert op.get(app).spec["items"] == ["last", "ours"]
    assert op.get(app).status["calls"] == 5
