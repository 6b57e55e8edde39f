"""Run the two operators of the guide to other people's objects."""

from .test_recipes import registry_of, source_with

PAGE = "other-objects.md"


def test_a_new_configuration_changes_the_pod_template(event_injector):
    op = event_injector(registry_of(source_with("# reloader.py", PAGE)))
    config = op.add("configmaps", "shop", data={"color": "red"})
    volume = {"name": "config", "configMap": {"name": "shop"}}
    pod = {"containers": [{"name": "web", "image": "shop:1"}], "volumes": [volume]}
    labels = {"app": "shop"}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    shop = op.add("deployments.apps", "shop", labels={"example.com/reload": "true"}, spec=spec)
    op.settle()
    before = op.get(shop).spec["template"]

    op.modify(config, {"data": {"color": "blue"}})
    op.settle()
    assert op.get(shop).spec["template"] != before


def test_removing_the_label_deletes_the_copy(event_injector):
    op = event_injector(registry_of(source_with("# copier.py", PAGE)))
    config = op.add("configmaps", "shop", labels={"example.com/copy": "true"}, data={"color": "red"})
    op.settle()
    assert op.get("configmaps", "shop-copy")["data"] == {"color": "red"}

    op.modify(config, {"metadata": {"labels": {"example.com/copy": None}}})
    op.settle()
    assert not op.exists("configmaps", "shop-copy")
