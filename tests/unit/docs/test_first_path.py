"""Run the examples of a reference and of a finalizer that the first path shows in part."""

import opkit

from .blocks import run_block
from .test_recipes import registry_of, source_with


def test_a_missing_reference_is_reported_until_it_exists(event_injector):
    op = event_injector(registry_of(source_with("ConfigMapMissing", "children.md")))
    shop = op.add("webapps", "shop", spec={"configMapName": "settings"})
    op.drain()
    assert [condition["reason"] for condition in op.get(shop).status["conditions"]] == ["ConfigMapMissing"]
    op.add("configmaps", "settings", data={"color": "red"})
    op.drain()
    assert opkit.is_ready(op.get(shop))


def test_an_invalid_object_is_cleaned_up_once_it_is_corrected(event_injector, mocker):
    drop_dns = mocker.Mock()
    with opkit.Registry().as_default() as registry:
        opkit.reconcile("webapps.v1.example.com")(lambda: None)
        run_block(source_with("remove_record", "handlers.md"), {"opkit": opkit, "drop_dns": drop_dns})
    op = event_injector(registry)
    shop = op.add("webapps", "shop", spec={})
    op.drain()
    op.delete(shop)
    op.advance(600)
    assert op.exists(shop)
    drop_dns.assert_not_called()

    op.modify(shop, {"spec": {"zone": "example.com"}})
    op.drain()
    assert not op.exists(shop)
    drop_dns.assert_called_once_with("shop", "example.com")
