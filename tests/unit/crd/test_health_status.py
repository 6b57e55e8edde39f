"""Read and write a typed status next to the fields that `health=True` adds."""

import dataclasses
import itertools

import pydantic
import pytest

import opkit


class Plain(pydantic.BaseModel):
    url: str = ""


class Closed(Plain, extra="forbid"):
    pass


class Open(Plain, extra="allow"):
    pass


class Declared(Plain):
    observedGeneration: int | None = None


@dataclasses.dataclass
class Record:
    url: str = ""


class Required(pydantic.BaseModel, extra="forbid"):
    url: str


class RequiredGeneration(Required):
    observedGeneration: int = 0


WITH_DEFAULTS = [Plain, Closed, Open, Declared, Record]


@pytest.fixture
def registry():
    return opkit.Registry()


def shop_class(model, registry):
    @opkit.resource("shops.v1.example.com", registry=registry)
    class Shop(opkit.Object):
        spec: dict[str, str]
        status: model | None = None

    return Shop


@pytest.mark.parametrize(
    ("model", "way"), [*itertools.product(WITH_DEFAULTS, ["assign", "edit"]), (Required, "assign")]
)
@pytest.mark.full(keep=2)
def test_a_model_need_not_know_the_health_fields(event_injector, registry, caplog, model, way):
    Shop = shop_class(model, registry)
    seen = []

    @opkit.reconcile(Shop, health=True, registry=registry)
    def reconcile(shop: Shop, patch, conditions):
        seen.append(shop.status and shop.status.url)
        if way == "edit":
            patch.edit_status(model).url = shop.spec["url"]
        else:
            patch.status = model(url=shop.spec["url"])
        conditions.set("Ready", True, "Open")

    op = event_injector(registry)
    shop = op.add("shops", "corner", spec={"url": "a"})
    op.drain()
    op.modify(shop, {"spec": {"url": "b"}})
    op.drain()
    assert seen == [None, "a"]
    assert op.get(shop).status["observedGeneration"] == 2
    assert opkit.is_ready(op.get(shop))
    op.check_idempotent(shop)
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == []


@pytest.mark.parametrize("model", [Required, RequiredGeneration])
def test_a_status_with_required_fields_is_none_after_a_first_failure(event_injector, registry, caplog, model):
    Shop = shop_class(model, registry)
    seen = []

    @opkit.reconcile(Shop, health=True, registry=registry)
    def reconcile(shop: Shop):
        seen.append(shop.status)
        return opkit.failure("closed") if len(seen) == 1 else None

    op = event_injector(registry)
    op.add("shops", "corner")
    op.settle()
    assert seen == [None, None]
    assert "fails validation" not in caplog.text


@pytest.mark.parametrize("model", [Closed, Open, Required])
def test_webhooks_accept_and_keep_the_health_fields(event_injector, registry, model):
    Shop = shop_class(model, registry)

    @opkit.reconcile(Shop, health=True, registry=registry)
    def reconcile(conditions):
        conditions.set("Ready", True, "Open")

    @opkit.validate("shops.v1.example.com", registry=registry)
    def check(status: model | None):
        pass

    @opkit.mutate(Shop, subresource="status", registry=registry)
    def set_url(status: model | None, patch):
        patch.status = model(url="set")

    op = event_injector(registry)
    shop = op.add("shops", "corner")
    op.drain()
    assert op.get(shop).status["url"] == "set"
    assert opkit.is_ready(op.get(shop))


@pytest.mark.parametrize("model", [Closed, Declared, dict])
def test_a_conversion_keeps_the_health_fields(event_injector, registry, model):
    Shop = shop_class(Closed, registry)

    @opkit.resource("shops.v2.example.com", kind="Shop", storage=False, registry=registry)
    class NewShop(opkit.Object):
        status: Closed

    @opkit.convert(from_=Shop, to=NewShop, registry=registry)
    @opkit.convert(from_=NewShop, to=Shop, registry=registry)
    def convert(status: Closed):
        return {"status": model(url=status.url)}

    @opkit.reconcile(NewShop, health=True, registry=registry)
    def reconcile(conditions):
        conditions.set("Ready", True, "Open")

    op = event_injector(registry)
    op.add(Shop, "corner")
    op.drain()
    assert opkit.is_ready(op.get(Shop, "corner"))
    assert opkit.is_ready(op.get(NewShop, "corner"))
