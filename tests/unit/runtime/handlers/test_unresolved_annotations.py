"""Test that annotations which only a type checker can resolve are ignored."""

import functools
from typing import TYPE_CHECKING, ClassVar

import pytest

import opkit
from opkit.shared_queue import MemoryBackend

if TYPE_CHECKING:
    from collections.abc import Sequence

    from opkit import Body, Patch

SHOPS = "shops.v1.example.com"


def generic(body: Body) -> bool:
    return True


def update(new: Body, old: Body | None) -> bool:
    return True


def delete(body: Body, final_state_unknown: bool, *rest: Sequence[str]) -> bool:
    return True


def with_value(value: Sequence[str], body: Body) -> bool:
    return True


@pytest.mark.parametrize(
    "make_filter",
    [
        pytest.param(lambda: generic, id="function"),
        pytest.param(lambda: functools.partial(with_value, []), id="partial"),
        pytest.param(lambda: opkit.filter.generic(generic), id="generic"),
    ],
)
def test_a_condition(registry, event_injector, make_filter):
    @opkit.reconcile(SHOPS, when=make_filter(), registry=registry)
    def reconcile(body: Body, patch: Patch):
        patch.status["open"] = True

    op = event_injector(registry)
    shop = op.add("shops", "books")
    op.settle()
    assert op.get(shop).status == {"open": True}


def test_event_filters(registry, event_injector):
    seen = []
    for declare, function in [("add", generic), ("update", update), ("delete", delete), ("generic", generic)]:
        getattr(opkit.filter, declare)(SHOPS, registry=registry)(function)

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(spec):
        seen.append(spec["size"])

    @opkit.delete(SHOPS, registry=registry)
    def deleted(body: Body):
        seen.append("deleted")

    op = event_injector(registry)
    shop = op.add("shops", "books", spec={"size": 1})
    op.settle()
    op.modify(shop, {"spec": {"size": 2}})
    op.settle()
    op.delete(shop)
    op.settle()
    assert seen == [1, 2, "deleted"]


def test_a_queue_backend(registry, event_injector):
    class Custom(MemoryBackend):
        async def take(self, *args: Sequence[str], **options) -> Sequence[object]:
            return await super().take(*args, **options)

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(patch):
        patch.status["open"] = True

    settings = opkit.Settings()
    settings.queue.strategy = Custom()
    op = event_injector(registry, settings)
    shop = op.add("shops", "books")
    op.advance(5)
    assert op.get(shop).status == {"open": True}


def test_a_subclass_of_a_kubernetes_model(registry):
    client = pytest.importorskip("kubernetes", minversion="37").client

    class Container(client.V1Container):
        known: ClassVar[Sequence[str]] = ()

    @opkit.resource(SHOPS, registry=registry)
    class Shop(opkit.Object):
        spec: Container

    opkit.reconcile(Shop, registry=registry)(lambda: None)
    (crd,) = registry.compile().definitions
    assert "image" in crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
