"""Test the status API's explanation of one object."""

import pytest

import opkit
from opkit._endpoints.status.explain import UnknownObject


def test_decisions_have_wall_clock_times_and_controller_names(seen):
    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    found = status.request("explain", "widgets", "default", "a")
    assert [one["what"] for one in found["decisions"]] == ["event", "request", "run", "next"]
    assert all(one["at_wall"].startswith("2030-01-01T00:00:0") for one in found["decisions"])
    assert {one["controller"] for one in found["decisions"]} == {"widgets"}
    assert found["controllers"][0]["state"] == "scheduled"


@pytest.mark.rule("16.6")
def test_spec_labels_and_annotations_are_not_shown(seen):
    status = seen()
    status.op.add("widgets", "a", spec={"k": "s3cret"}, labels={"l": "s3cret"}, annotations={"a": "s3cret"})
    status.op.drain()
    assert "s3cret" not in str(status.request("explain", "widgets", "default", "a"))


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("name", ["widgets", "widget", "Widget", "widgets.example.com", "widgets.v1.example.com"])
def test_resource_can_be_named_by_plural_singular_or_kind(seen, name):
    status = seen()
    status.op.add("widgets", "a")
    status.op.drain()
    assert status.request("explain", name, None, "a")["namespace"] == "default"


def test_deleted_object_can_be_explained(seen):
    status = seen()
    status.op.add("widgets", "a", namespace="shop")
    status.op.drain()
    status.op.delete(("widgets", "a", "shop"))
    status.op.drain()
    found = status.request("explain", "widgets", None, "a")
    assert (found["gone"], found["namespace"], found["controllers"]) == (True, "shop", [])
    assert found["decisions"][-1]["type"] == "DELETED"


def test_unknown_object_error_gives_the_possible_reasons(seen, registry):

    @opkit.reconcile("v1", "configmaps", label_selector="a=b", owns=[("v1", "secrets")], registry=registry)
    async def configured():
        pass

    status = seen(namespaces=["shop", "default"])
    status.op.add("widgets", "a", namespace="shop")
    status.op.add("widgets", "a", namespace="default")
    status.op.drain()

    def why(*place):
        with pytest.raises(UnknownObject) as raised:
            status.request("explain", *place)
        return str(raised.value)

    assert why("pods", None, "x") == "the operator has no handler for pods; it handles configmaps, widgets.example.com"
    assert "has no controller and is only watched" in why("secrets", "default", "x")
    assert "the operator watches only these namespaces: default, shop" in why("widgets", "other", "a")
    assert "an object of that name exists in another namespace (default, shop)" in why("widgets", "other", "a")
    assert "in several namespaces; choose one of default, shop" in why("widgets", None, "a")
    assert "the object does not match the selector a=b" in why("configmaps", "default", "x")
    assert "the object does not exist" in why("widgets", "default", "x")
    assert "can't be" in why("*", "default", "x") or "wildcard '*' is not supported" in why("*", "default", "x")
    status.op.delete(("customresourcedefinitions", "widgets.example.com"))
    status.op.advance(60)
    assert "CustomResourceDefinition or the watched namespace is missing" in why("widgets", "default", "x")


@pytest.mark.rule("16.6")
def test_messages_are_truncated_and_can_be_hidden(seen):
    """They may contain data that a handler has read."""
    status = seen()
    status.op.add("widgets", "a", spec={"fail": "x" * 1000})
    status.op.drain()
    message = status.request("explain", "widgets", "default", "a")["controllers"][0]["message"]
    assert len(message) == 300 and message.startswith("ValueError: xxx")

    settings = opkit.Settings()
    settings.ui.messages = False
    status = seen(settings=settings)
    status.op.add("widgets", "a", spec={"fail": "s3cret"})
    status.op.drain()
    found = status.request("explain", "widgets", "default", "a")
    assert found["controllers"][0]["message"] == "(hidden)" and "s3cret" not in str(found)
