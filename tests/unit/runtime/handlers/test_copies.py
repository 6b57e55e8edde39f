"""Test that a handler can copy whatever it receives."""

import copy
import pickle

import pytest
from kubernetes.client import V1ConfigMap
from pydantic import BaseModel

import opkit

APPS = "apps.v1.example.com"


class Port(BaseModel):
    number: int


class Spec(BaseModel):
    ports: list[Port] = []


class Status(BaseModel):
    ports: list[Port] = []


@opkit.resource(APPS, crd=False, registry=opkit.Registry())
class App(opkit.Object):
    spec: Spec
    status: Status


def pickled(value):
    return pickle.loads(pickle.dumps(value))


def add_app(event_injector, registry, **ports):
    op = event_injector(registry)
    app = op.add(APPS, "shop", labels={"tier": "web"}, spec={"ports": [{"number": 80, **ports}]})
    op.settle()
    assert [call.error for call in op.calls() if call.error] == []
    return op, app


@pytest.mark.parametrize("duplicate", [copy.deepcopy, pickled, lambda app: copy.deepcopy(copy.copy(app))])
@pytest.mark.parametrize("role", ["reconcile", "finalizer", "when", "validate", "mutate", "get"])
def test_a_copy_of_a_typed_object_is_independent(event_injector, registry, role, duplicate):
    seen = []

    def edit_copy(app: App | None):
        other = duplicate(app)
        other.spec.ports[0].number = 81
        other.metadata["labels"]["tier"] = "canary"
        seen.append([(type(one), one.name, one.spec.ports[0].number, one.labels["tier"]) for one in (app, other)])
        assert other.body.metadata["labels"] == {"tier": "canary"}

    def when(app: App):
        edit_copy(app)
        return True

    def get(name, cluster):
        edit_copy(cluster.get(App, name))

    if role == "finalizer":
        opkit.finalizer(App, name="example.com/copy", registry=registry)(edit_copy)
    elif role in ("validate", "mutate"):
        getattr(opkit, role)(App, registry=registry)(edit_copy)
    handler = {"reconcile": edit_copy, "get": get}.get(role, lambda: None)
    opkit.reconcile(App, when=when if role == "when" else None, registry=registry)(handler)
    op, app = add_app(event_injector, registry)
    op.delete(app)
    op.settle()
    assert seen
    assert all(pair == [(App, "shop", 80, "web"), (App, "shop", 81, "canary")] for pair in seen)


def test_an_edited_copy_is_written_back_with_its_undeclared_fields(event_injector, registry):
    @opkit.reconcile(App, registry=registry)
    def reconcile(app: App, patch):
        other = copy.deepcopy(app)
        other.spec.ports[0].number = 81
        patch.spec = other.spec

    op, app = add_app(event_injector, registry, protocol="UDP")
    assert op.get(app).spec == {"ports": [{"number": 81, "protocol": "UDP"}]}


def test_a_model_of_the_kubernetes_client_can_be_copied(event_injector, registry):
    pytest.importorskip("kubernetes", minversion="37")

    @opkit.reconcile(V1ConfigMap, registry=registry)
    def reconcile(config: V1ConfigMap, patch):
        other = copy.deepcopy(config)
        other.data["size"] = "2"
        patch["data"] = {"original": config.data["size"], "copy": other.data["size"]}

    op = event_injector(registry)
    config = op.add("configmaps", "shop", data={"size": "1"})
    op.settle()
    assert op.get(config)["data"] == {"size": "1", "original": "1", "copy": "2"}


@pytest.mark.parametrize("is_async", [False, True])
def test_all_arguments_can_be_copied_and_the_tools_keep_working(event_injector, registry, is_async):
    def plain(**arguments):
        copied = copy.deepcopy(arguments)
        assert all(copied[name] is arguments[name] for name in ("cluster", "external"))
        copied["conditions"].set("Copied", True, "Copied")
        copied["patch"].status["copied"] = True
        copied["logger"].debug("copied")
        arguments["patch"].status["name"] = copied["body"].name

    async def awaited(**arguments):
        plain(**arguments)

    @opkit.validate(App, registry=registry)
    def validate(**arguments):
        copy.deepcopy(arguments)["warn"]("copied")

    opkit.reconcile(App, registry=registry)(awaited if is_async else plain)
    op, app = add_app(event_injector, registry)
    assert op.get(app).status == {"name": "shop"}
    assert "copied" in op.webhooks.warnings
