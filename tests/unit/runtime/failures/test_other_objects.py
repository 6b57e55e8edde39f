"""Test that an error about another object than the handled one names that object."""

import datetime

import pydantic
import pytest
from kubernetes.client import V1ConfigMap

import opkit

pytestmark = pytest.mark.rule("13.5")


class Spec(pydantic.BaseModel):
    start: datetime.time


@pytest.fixture
def window(registry):
    @opkit.resource("windows.v1.example.com", registry=registry)
    class Window(opkit.Object):
        spec: Spec

    return Window


def test_an_invalid_match_is_named_and_its_repair_ends_the_failure(webapps, registry, window):
    opkit.references(window, of="webapps", registry=registry)(lambda: opkit.select({}, all_namespaces=True))

    def reconcile(secondary, conditions):
        conditions.set("Ready", all(found.spec for found in secondary(window)), "Planned")

    op = webapps(reconcile, health=True)
    op.add("windows", "morning", "team-a", spec={"start": "06:00"})
    nightly = op.add("windows", "nightly", "team-b", spec={"start": "10pm"})
    shop = op.add("webapps", "shop")
    op.advance(60)
    assert "Window team-b/nightly is invalid: spec.start: " in op.get(shop).status["conditions"][0]["message"]
    assert [path for path, _ in op.calls()[-1].error.errors] == ["spec.start"]
    assert op.calls()[-1].attempt > 2
    op.modify(nightly, {"spec": {"start": "22:00"}})
    op.advance(120)
    assert op.get(shop).status["conditions"][0]["status"] == "True"


def test_an_object_that_fails_a_kubernetes_model_is_named(webapps, registry):
    pytest.importorskip("kubernetes", minversion="37")

    class Strict(V1ConfigMap):
        def __init__(self, *args, **fields):
            raise ValueError("no ConfigMap is valid")

    opkit.references("configmaps", of="webapps", registry=registry)(lambda: "web")
    op = webapps(lambda secondary: secondary(Strict, "web"))
    op.add("configmaps", "web")
    op.add("webapps", "shop")
    op.drain()
    assert str(op.calls()[-1].error).startswith("ConfigMap default/web is invalid: ")


@pytest.mark.parametrize("method", ["get", "list"])
def test_an_invalid_result_of_cluster_is_named(webapps, window, method):
    async def reconcile(cluster):
        if method == "get":
            return (await cluster.get(window, "nightly", "team-b")).spec
        return [found.spec for found in await cluster.list(window, all_namespaces=True)]

    op = webapps(reconcile)
    op.add("windows", "nightly", "team-b", spec={"start": "10pm"})
    op.add("webapps", "shop")
    op.drain()
    assert str(op.calls()[-1].error).startswith("Window team-b/nightly is invalid: spec.start: ")


def test_a_fresh_copy_of_the_handled_object_is_not_named(event_injector, registry, window):
    @opkit.reconcile(window, registry=registry)
    async def reconcile(name, cluster):
        return (await cluster.get(window, name)).spec

    op = event_injector(registry)
    op.add("windows", "nightly", spec={"start": "10pm"})
    op.drain()
    assert str(op.calls()[-1].error).startswith("spec.start: ")


def test_the_handled_object_is_not_named(event_injector, registry, window, caplog):
    @opkit.reconcile(window, registry=registry)
    def reconcile(spec: Spec):
        pass

    op = event_injector(registry)
    op.add("windows", "nightly", spec={"start": "10pm"})
    op.drain()
    assert "reconcile failed (attempt 1): spec.start: " in caplog.text


def test_the_object_in_the_middle_of_a_chain_is_named(webapps, registry):
    opkit.references("configmaps", of="webapps", registry=registry)(lambda: ("platform", "provider"))

    @opkit.references("secrets", of="configmaps", registry=registry)
    def login(body):
        return body["data"]["secret"]

    op = webapps(lambda secondary: secondary("secrets"))
    op.add("configmaps", "provider", "platform", data={"other": "x"})
    op.add("webapps", "shop")
    op.drain()
    assert "login failed on ConfigMap platform/provider: KeyError" in str(op.calls()[-1].error)


def secret(namespace, **fields):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db", "namespace": namespace}, **fields}


REQUESTS = {
    "get": lambda cluster, namespace: cluster.get("secrets", "db", namespace),
    "patch": lambda cluster, namespace: cluster.patch("secrets", "db", namespace, {"data": {}}),
    "create": lambda cluster, namespace: cluster.create(secret(namespace, type="kubernetes.io/tls")),
    "apply": lambda cluster, namespace: cluster.apply(secret(namespace, data={"key": "!"})),
}


@pytest.mark.parametrize("verb", REQUESTS)
@pytest.mark.parametrize("namespace", ["default", "kube-public"])
def test_a_failed_request_names_an_object_in_another_namespace(webapps, verb, namespace):
    async def reconcile(cluster):
        await REQUESTS[verb](cluster, namespace)

    op = webapps(reconcile, error_condition="Ready")
    shop = op.add("webapps", "shop")
    op.drain()
    message = op.get(shop).status["conditions"][0]["message"]
    assert message.endswith(f"(Secret {namespace}/db)") == (namespace != "default")
