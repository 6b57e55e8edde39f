"""Test classes with `crd=False` against the simulated cluster."""

import pydantic
import pytest

import opkit


class Rule(pydantic.BaseModel):
    name: str
    weight: int = 1


class Spec(pydantic.BaseModel):
    host: str
    mode: str = "ours"
    rules: list[Rule] = []


class Status(pydantic.BaseModel):
    phase: str = "Unknown"
    seen: int | None = None
    rules: list[Rule] = []


GROUP = "gateway.networking.k8s.io"


@pytest.fixture
def registry():
    return opkit.Registry()


def route_class(registry, version="v1", **options):
    @opkit.resource(f"httproutes.{version}.{GROUP}", registry=registry, **{"crd": False, **options})
    class HTTPRoute(opkit.Object):
        spec: Spec
        status: Status | None = None

    return HTTPRoute


@pytest.mark.parametrize("namespaced", [True, False])
def test_a_partial_class_gets_a_permissive_crd(event_injector, registry, namespaced):
    cls = route_class(registry, namespaced=namespaced)

    @opkit.reconcile(cls, registry=registry, health=True)
    def reconcile(patch, conditions):
        conditions.set("Ready", True, "Done")

    op = event_injector(registry)
    route = op.add(cls, "web", spec={"host": "a", "other": 1})
    op.drain()
    stored = op.get(route)
    assert (stored["kind"], stored.spec, bool(stored.namespace)) == ("HTTPRoute", {"host": "a", "other": 1}, namespaced)
    assert opkit.is_ready(stored)
    assert registry.compile().definitions == ()
