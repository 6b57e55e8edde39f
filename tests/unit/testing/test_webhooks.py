"""Check that the event injector and replica groups call an operator's webhooks."""

import asyncio
import contextlib
import functools
import types

import pytest

import opkit
from opkit.testing import WebhookFailed, disturb
from tests.support.sizes import cases

V1, ALPHA = ("example.com", "v1", "webapps"), ("example.com", "v1alpha1", "webapps")
DENIED = 'admission webhook "limit.example.com" denied the request: too many replicas'


@pytest.fixture
def on():
    """Return opkit's decorators, bound to a new registry."""
    registry = opkit.Registry()
    names = ("validate", "mutate", "convert", "reconcile", "startup")
    bound = {name: functools.partial(getattr(opkit, name), registry=registry) for name in names}
    return types.SimpleNamespace(registry=registry, **bound)


@pytest.fixture(params=["event_injector", "replicas"])
def start(request, on):
    """Return a function that runs the handlers of `on`, as one operator or as three replicas."""
    return functools.partial(request.getfixturevalue(request.param), on.registry)


def limit_replicas(on, *resource, **options):
    @on.validate(*(resource or V1), name="limit.example.com", **options)
    def limit(spec):
        if spec.get("replicas", 0) > 5:
            raise opkit.Denied("too many replicas")


def rename_size(on):
    @on.convert("example.com", "webapps", from_="v1alpha1", to="v1")
    def to_v1(body):
        body.spec["replicas"] = body.spec.pop("size", None)
        return body

    @on.convert("example.com", "webapps", from_="v1", to="v1alpha1")
    def to_v1alpha1(body):
        body.spec["size"] = body.spec.pop("replicas", None)
        return body


def protect_config_maps(on, users):
    @on.validate("v1", "configmaps", operations=["delete"])
    def protect(labels, user):
        users.add(user.username)
        if "keep" in labels:
            raise opkit.Denied("kept")


@pytest.mark.parametrize("resource", [V1, ("webapps",), ("WebApp",), ("example.com", "webapp")])
@pytest.mark.rule("23.17")
@pytest.mark.full(keep=3)
def test_denied_writes_store_nothing(on, start, resource):
    limit_replicas(on, *resource)
    op = start()
    with pytest.raises(opkit.ApiError) as raised:
        op.add("webapps", "big", spec={"replicas": 6})
    assert (raised.value.status, raised.value.message) == (403, DENIED)
    assert not op.exists("webapps", "big")
    shop = op.add("webapps", "shop", spec={"replicas": 5})
    with pytest.raises(opkit.ApiError, match=DENIED):
        op.modify(shop, {"spec": {"replicas": 6}})
    assert op.get(shop).spec == {"replicas": 5}


def test_add_with_a_denied_status_stores_nothing(on, start):
    @on.validate(*V1, subresource="status")
    def never():
        raise opkit.Denied("no status")

    op = start()
    with pytest.raises(opkit.ApiError, match="no status"):
        op.add("webapps", "shop", finalizers=["example.com/keep"], status={"ready": True})
    assert op.list("webapps") == []


def test_user_and_warnings(on, start):
    @on.validate(*V1, operations=["delete"])
    def only_owners(user, warn):
        warn(f"{user.username} deletes")
        if "owners" not in user.groups:
            raise opkit.Denied("not an owner")

    op = start()
    shop = op.add("webapps", "shop")
    with pytest.raises(opkit.ApiError, match="not an owner"):
        op.delete(shop)
    with op.webhooks.as_user("alice", groups=["owners"]):
        op.delete(shop)
    assert not op.exists(shop)
    assert op.webhooks.warnings == ["admin deletes", "alice deletes"]


def test_watch_events_still_wait_for_drain(on, event_injector):
    limit_replicas(on)
    seen = []

    @on.reconcile(*V1)
    def reconcile(spec):
        seen.append(spec["replicas"])

    op = event_injector(on.registry)
    shop = op.add("webapps", "shop", spec={"replicas": 1})
    op.modify(shop, {"spec": {"replicas": 2}})
    op.add("webapps", "blog", spec={"replicas": 3})
    assert seen == [] and op.now == 0
    op.drain()
    assert sorted(seen) == [2, 3]


def test_first_write_waits_for_startup(on, start):
    limit_replicas(on)

    @on.startup()
    async def connect():
        await asyncio.sleep(20)

    op = start()
    assert op.exists(op.add("webapps", "shop"))
    assert 20 <= op.now < 21


@pytest.mark.parametrize("kill", [False, True])
def test_webhooks_respond_after_a_restart(on, event_injector, kill):
    limit_replicas(on)
    op = event_injector(on.registry)
    op.add("webapps", "shop")
    op.restart(kill=kill)
    with pytest.raises(opkit.ApiError, match=DENIED):
        op.add("webapps", "big", spec={"replicas": 6})


def test_operators_own_writes_are_admitted(on, start):
    users = []

    @on.mutate("v1", "configmaps")
    async def stamp(user, patch):
        users.append(user.username)
        patch.metadata.labels["stamped"] = "yes"

    @on.reconcile(*V1)
    def reconcile(name, cluster):
        cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})

    op = start()
    op.add("webapps", "shop")
    op.settle()
    assert op.get("configmaps", "shop").metadata["labels"]["stamped"] == "yes"
    assert users and all(name.startswith("system:serviceaccount:default:") for name in users)


def test_client_library_gets_the_denial(on, start):
    client = pytest.importorskip("kubernetes.client")
    statuses = []
    protect_config_maps(on, set())

    @on.reconcile(*V1)
    def reconcile(name, namespace):
        api = client.CoreV1Api(client.ApiClient(client.Configuration(host="http://simulated-cluster.invalid")))
        api.delete_namespaced_config_map("free", namespace)
        try:
            api.delete_namespaced_config_map("kept", namespace)
        except client.ApiException as error:
            statuses.append(error.status)

    op = start()
    op.add("configmaps", "free")
    op.add("configmaps", "kept", labels={"keep": ""})
    op.add("webapps", "shop")
    op.settle()
    assert statuses == [403]
    assert [one.metadata["name"] for one in op.list("configmaps")] == ["kept"]


def test_client_that_blocks_the_loop_gets_an_explanation(on, event_injector):
    client = pytest.importorskip("kubernetes.client")
    protect_config_maps(on, set())

    @on.reconcile(*V1)
    async def reconcile(namespace):
        api = client.CoreV1Api(client.ApiClient(client.Configuration(host="http://simulated-cluster.invalid")))
        api.delete_namespaced_config_map("free", namespace)

    op = event_injector(on.registry)
    op.add("configmaps", "free")
    op.add("webapps", "shop")
    op.drain()
    assert "needs a webhook that can't run" in str(op.calls()[0].error)


def test_write_from_inside_a_handler(on, start):
    limit_replicas(on)

    @on.reconcile(*V1)
    def reconcile(name):
        op.modify(("webapps", name), {"spec": {"replicas": 4}})

    op = start()
    shop = op.add("webapps", "shop")
    op.settle()
    assert op.get(shop).spec == {"replicas": 4}


@pytest.mark.parametrize(
    ("fault", "cause", "seconds"),
    [
        (lambda webhooks: webhooks.down(), "connection refused", 0),
        (lambda webhooks: webhooks.slow(9), "context deadline exceeded", 5),
        (lambda webhooks: webhooks.lose_response(), "context deadline exceeded", 5),
    ],
    ids=["down", "slow", "lost"],
)
@pytest.mark.parametrize("policy", ["fail", "ignore"])
@pytest.mark.rule("23.17")
@pytest.mark.full(keep=3)
def test_failure_policy(on, start, fault, cause, seconds, policy):
    limit_replicas(on, on_failure=policy)
    op = start()
    fault(op.webhooks)
    if policy == "fail":
        with pytest.raises(opkit.ApiError, match=f'failed calling webhook "limit.example.com": .*{cause}') as raised:
            op.add("webapps", "big", spec={"replicas": 6})
        assert (raised.value.status, raised.value.reason) == (500, "InternalError")
    else:
        op.add("webapps", "big", spec={"replicas": 6})
    assert op.exists("webapps", "big") == (policy == "ignore")
    assert op.now == pytest.approx(seconds, abs=0.1)
    op.webhooks.up()
    with pytest.raises(opkit.ApiError, match=DENIED):
        op.add("webapps", "bigger", spec={"replicas": 7})


def test_change_during_a_call_is_reviewed_again(on, start):
    olds = []

    @on.validate(*V1, operations=["update"])
    async def slowly(old, body):
        if body.metadata.get("labels"):
            olds.append(old.spec["replicas"])
            await asyncio.sleep(2)

    @on.reconcile(*V1)
    async def reconcile(body, cluster):
        if body.spec["replicas"] == 1:
            await asyncio.sleep(1)
            await cluster.patch("webapps", "shop", "default", {"spec": {"replicas": 2}})

    op = start()
    shop = op.add("webapps", "shop", spec={"replicas": 1})
    while not op.calls():
        op.advance(0.1)
    op.modify(shop, {"metadata": {"labels": {"a": "b"}}})
    assert olds == [1, 2]
    assert (op.get(shop).spec["replicas"], op.get(shop).metadata["labels"]) == (2, {"a": "b"})


@pytest.mark.parametrize("policy", ["fail", "ignore"])
def test_unexpected_exception_fails_the_test(on, start, policy):
    @on.validate(*V1, on_failure=policy)
    def broken(spec):
        spec["missing"]

    with pytest.raises(WebhookFailed, match="KeyError: 'missing'") as raised:
        start().add("webapps", "shop")
    assert isinstance(raised.value.__cause__, KeyError)


def test_change_that_is_not_stored_fails_the_test(on, start):
    @on.mutate(*V1)
    def set_status(patch):
        patch.status["phase"] = "New"

    with pytest.raises(WebhookFailed, match=r"set_status\(\) patched the status"):
        start().add("webapps", "shop")


def test_mutation_that_is_not_idempotent_fails_the_test(on, start):
    @on.mutate(*V1)
    def add_sidecar(spec, patch):
        patch.spec["sidecars"] = [*spec.get("sidecars", ()), "proxy"]

    with pytest.raises(WebhookFailed, match="not idempotent: /spec/sidecars/1 of default/shop"):
        start().add("webapps", "shop", spec={})


def test_conversion_that_loses_data_fails_the_test(on, start):
    @on.convert("example.com", "webapps", from_="v1alpha1", to="v1")
    def to_v1(body):
        return {"spec": {"replicas": body.spec["size"]}}

    @on.convert("example.com", "webapps", from_="v1", to="v1alpha1")
    def to_v1alpha1(body):
        return {"spec": {"size": body.spec["replicas"]}}

    op = start()
    op.add(ALPHA, "plain", spec={"size": 1})
    with pytest.raises(WebhookFailed, match=r"spec\.color of default/shop changed .* from v1alpha1 to v1 and back"):
        op.add(ALPHA, "shop", spec={"size": 1, "color": "red"})


def test_old_object_is_reconciled_in_the_new_version(on, start):
    rename_size(on)
    limit_replicas(on)
    seen = []

    @on.reconcile(*V1)
    def reconcile(name, spec):
        seen.append((name, dict(spec)))

    op = start()
    with op.webhooks.bypassed():
        op.add(ALPHA, "old", spec={"size": 9})
    op.settle()
    with op.webhooks.bypassed():
        op.add(ALPHA, "watched", spec={"size": 8})
    op.settle()
    assert seen == [("old", {"replicas": 9}), ("watched", {"replicas": 8})]
    op.webhooks.down()
    assert op.get(ALPHA, "old").spec == {"size": 9}
    with pytest.raises(opkit.ApiError, match=r"conversion webhook for example\.com/v1alpha1, Kind=Webapp failed"):
        op.get(V1, "old")


def test_replay_keeps_users_and_bypassed_writes(on, event_injector):
    rename_size(on)
    limit_replicas(on)

    @on.mutate(*V1, operations=["create"])
    def record_creator(user, patch):
        patch.metadata.annotations["creator"] = user.username

    op = event_injector(on.registry)
    with op.webhooks.bypassed():
        op.add(ALPHA, "old", spec={"size": 9})
    with op.webhooks.as_user("alice"):
        shop = op.add(V1, "shop", spec={"replicas": 1})
    assert op.get(shop).metadata["annotations"] == {"creator": "alice"}
    op.check_converges()


@pytest.mark.parametrize("propagation", ["background", "foreground"])
def test_garbage_collector_retries_a_denied_deletion(on, start, propagation):
    users = set()
    protect_config_maps(on, users)
    op = start()
    owner = op.add("secrets", "owner")
    reference = {"apiVersion": "v1", "kind": "Secret", "name": "owner", "uid": owner.uid}
    kept = op.add("configmaps", "a", labels={"keep": ""}, metadata={"ownerReferences": [reference]})
    free = op.add("configmaps", "b", metadata={"ownerReferences": [reference]})
    op.delete(owner, propagation)
    op.settle()
    assert op.exists(kept) and not op.exists(free) and not op.exists(owner)
    op.modify(kept, {"metadata": {"labels": None}})
    op.settle()
    assert not op.exists(kept)
    assert users == {"system:serviceaccount:kube-system:generic-garbage-collector"}


def test_namespace_deletion_waits_for_the_webhook(on, start):
    protect_config_maps(on, set())
    op = start()
    config, secret = op.add("configmaps", "a", "team"), op.add("secrets", "a", "team")
    op.webhooks.down()
    op.delete(("namespaces", "team"))
    op.advance(60)
    assert op.exists(config) and op.exists("namespaces", "team") and not op.exists(secret)
    op.webhooks.up()
    op.advance(20)
    assert not op.exists("namespaces", "team")


@pytest.mark.parametrize(
    ("watched", "checked"),
    [((), ["default", "team-a"]), (("team-*",), ["default", "team-a"]), (("default",), ["default"])],
)
def test_default_namespaces(on, event_injector, watched, checked):
    seen = []

    @on.validate(*V1)
    def note(namespace):
        seen.append(namespace)

    op = event_injector(on.registry, namespaces=watched)
    for namespace in ("default", "kube-system", "team-a"):
        op.add("webapps", "shop", namespace)
    assert seen == checked


@pytest.mark.parametrize(
    ("watched", "all_namespaces", "checked"),
    [
        ((), False, ["default", "team-a"]),
        (("team-*",), False, ["default", "team-a"]),
        (("default", "team-b"), False, ["default"]),
        (("default",), True, ["default", "kube-system", "team-a"]),
    ],
)
def test_namespace_selector_only_narrows(on, event_injector, watched, all_namespaces, checked):
    seen = []

    @on.validate(*V1, namespace_selector="kubernetes.io/metadata.name!=team-b", all_namespaces=all_namespaces)
    async def note(namespace, cluster):
        await cluster.list("configmaps")
        seen.append(namespace)

    op = event_injector(on.registry, namespaces=watched)
    for namespace in ("default", "kube-system", "team-a", "team-b"):
        op.add("webapps", "shop", namespace)
    assert seen == checked


def test_selector_outside_the_watched_namespaces_is_logged(on, event_injector, caplog):
    limit_replicas(on, namespace_selector="kubernetes.io/metadata.name=kube-system")
    event_injector(on.registry)
    assert "is never called" in caplog.text and "pass all_namespaces=True" in caplog.text


def test_match_condition_that_cannot_be_simulated_is_an_error(on, event_injector):
    limit_replicas(on, on_failure="ignore", match=["authorizer.group('').resource('pods').check('get').allowed()"])
    with pytest.raises(opkit.ApiError, match="simulated API server cannot evaluate the match condition"):
        event_injector(on.registry).add("webapps", "shop")


def test_any_replica_responds(on, replicas):
    limit_replicas(on)
    group = replicas(on.registry, n=2)
    group.settle()
    group.leader.kill()
    with pytest.raises(opkit.ApiError, match=DENIED):
        group.add("webapps", "big", spec={"replicas": 6})
    for replica in group:
        replica.kill()
    with pytest.raises(opkit.ApiError, match="connection refused"):
        group.add("webapps", "shop")


@pytest.mark.opkit_interleavings(cases(3))
@pytest.mark.full(keep=1)
def test_replicas_converge_through_random_faults(on, replicas):
    rename_size(on)
    limit_replicas(on)

    @on.reconcile(*ALPHA)
    async def reconcile(spec, patch):
        patch.status["size"] = spec["size"]

    def change():
        with contextlib.suppress(opkit.ApiError):  # no replica may be reachable
            group.modify(shop, {"spec": {"replicas": int(group.now) % 8}})

    group = replicas(on.registry)
    shop = group.add(V1, "shop", spec={"replicas": 1})
    disturb(group, 120, change=change)
    group.check_reconciled()
    assert group.get(shop).status["size"] == group.get(shop).spec["replicas"] <= 5


def test_controls_need_webhooks(event_injector):
    with pytest.raises(ValueError, match=r"no handlers of @opkit\.validate"):
        event_injector("samples/webapp/handlers.py").webhooks.down()
