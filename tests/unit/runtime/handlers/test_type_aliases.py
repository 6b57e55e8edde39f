"""Test that the alias of a `type` statement stands for its value."""

from typing import TYPE_CHECKING, Annotated

import kubernetes.client
import pydantic
import pytest

import opkit

if TYPE_CHECKING:
    from opkit import Body

SHOPS = "shops.v1.example.com"


class ShopSpec(pydantic.BaseModel):
    port: int = 80


class ShopStatus(pydantic.BaseModel):
    port: int = 0


type Spec = ShopSpec
type SpecAgain = Spec
type Maybe[T = ShopSpec] = T | None
type Status = ShopStatus | None
type Unresolved = Body
type Quoted = "Body" | None
type Tree = dict[str, Tree] | Maybe[Tree]
type Api = kubernetes.client.ApiClient


def shop_class(registry, spec_type, status_type):
    @opkit.resource(SHOPS, registry=registry)
    class Shop(opkit.Object):
        spec: spec_type
        status: status_type = None

    return Shop


@pytest.mark.parametrize(
    "annotation", [Spec, SpecAgain, Spec | None, Maybe[ShopSpec], Maybe[Spec], Maybe, "Spec"], ids=str
)
@pytest.mark.parametrize("declared", [None, ShopSpec, Spec], ids=["no class", "class", "class with the alias"])
def test_a_parameter_gets_the_model(registry, event_injector, annotation, declared):
    seen = []

    @opkit.reconcile(shop_class(registry, declared, Status) if declared else SHOPS, registry=registry)
    def reconcile(spec: annotation):
        seen.append(spec)

    op = event_injector(registry)
    op.add("shops", "books", spec={})
    op.settle()
    assert seen == [ShopSpec(port=80)]


def test_the_whole_object_and_its_status(registry, event_injector):
    Shop = shop_class(registry, Spec, Status)
    type Store = Shop

    def is_open(shop: Store):
        return shop.spec.port > 0

    @opkit.reconcile(Shop, when=is_open, registry=registry)
    def reconcile(shop: Store, patch):
        patch.status = ShopStatus(port=shop.spec.port)

    op = event_injector(registry)
    shops = [op.add("shops", "books", spec={}), op.add("shops", "closed", spec={"port": 0})]
    op.settle()
    assert [op.get(shop).status for shop in shops] == [{"port": 80}, {}]


def test_the_crd_is_that_of_the_value():
    def crds(spec_type, status_type, port_type):
        class Settings(pydantic.BaseModel):
            main: spec_type
            others: list[spec_type] = []
            port: port_type = 1

        registry = opkit.Registry()
        opkit.reconcile(shop_class(registry, Settings, status_type), registry=registry)(lambda: None)
        return registry.compile().definitions

    type Port = Annotated[int, pydantic.Field(ge=1)]
    assert crds(Spec, Status, Port) == crds(ShopSpec, ShopStatus | None, Port.__value__)


def test_a_finalizer_must_still_allow_none(registry):
    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(): ...

    @opkit.finalizer(SHOPS, name="example.com/close", registry=registry)
    def close(spec: Spec): ...

    with pytest.raises(opkit.RegistrationError, match=r"make it `ShopSpec \| None`"):
        registry.compile()


def test_a_client(registry, event_injector):
    seen = []

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(api: Api):
        seen.append(api)

    op = event_injector(registry)
    op.add("shops", "books")
    op.settle()
    assert isinstance(seen[0], kubernetes.client.ApiClient)


@pytest.mark.parametrize("annotation", [Unresolved, Quoted, Tree], ids=str)
def test_an_unresolved_or_recursive_alias_is_ignored(registry, event_injector, annotation):
    seen = []

    @opkit.reconcile(SHOPS, registry=registry)
    def reconcile(spec: annotation):
        seen.append(spec)

    op = event_injector(registry)
    op.add("shops", "books", spec={"port": 1})
    op.settle()
    assert seen == [{"port": 1}]
