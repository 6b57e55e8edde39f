"""Run the operator of the guide to typed resources."""

from .test_recipes import registry_of, source_with


def test_a_suspended_webapp_keeps_its_url(event_injector):
    op = event_injector(registry_of(source_with("the stored URL stays", "typed-resources.md")))
    shop = op.add("webapps", "shop", spec={"host": "shop.example.com"})
    op.drain()
    op.modify(shop, {"spec": {"suspended": True}})
    op.drain()
    assert op.get(shop).status["phase"] == "Suspended"
    assert op.get(shop).status["url"] == "https://shop.example.com:443"
