"""Generate the CRD of a typed resource whose controller has `health=True`."""

from typing import Annotated, Any

import pydantic
import pytest

import opkit
from opkit.errors import RegistrationError


def status_model(**fields):
    return pydantic.create_model("Status", **fields)


def shop_registry(status=None, *, resource="shops.v1.example.com", health=True, **options):
    registry = opkit.Registry()
    shop = type("Shop", (opkit.Object,), {"__annotations__": {"status": status} if status else {}})
    opkit.resource("shops.v1.example.com", registry=registry, **options)(shop)

    @opkit.reconcile(resource, health=health, registry=registry)
    def reconcile(conditions):
        conditions.set("Ready", True, "Open")

    return registry


def versions(registry):
    return registry.compile().definitions[0]["spec"]["versions"]


@pytest.mark.parametrize(
    "status",
    [
        None,
        Any,
        dict[str, Any],
        status_model(url=(str, ...)),
        status_model(url=(str, ...)) | None,
        status_model(observedGeneration=(int | None, 0), conditions=(list[opkit.Condition], [])),
    ],
)
def test_any_status_gets_the_health_fields(event_injector, status):
    registry = shop_registry(status)
    (version,) = versions(registry)
    schema = version["schema"]["openAPIV3Schema"]["properties"]["status"]
    assert version["subresources"] == {"status": {}}
    assert schema["default"] == {"observedGeneration": -1}
    assert schema["properties"]["observedGeneration"] == {"default": -1, "format": "int64", "type": "integer"}
    op = event_injector(registry)
    op.add("shops", "corner")
    op.drain()
    assert op.get("shops", "corner")["status"]["conditions"][0]["reason"] == "Open"


@pytest.mark.parametrize("resource", ["shops", "Shop", "sh", "shops.example.com", "shops.v2.example.com"])
def test_every_version_gets_them_however_the_handler_names_the_kind(resource):
    registry = shop_registry(resource=resource, short_names=["sh"])

    @opkit.resource("shops.v2.example.com", storage=False, short_names=["sh"], registry=registry)
    class Shop(opkit.Object):
        pass

    assert [version["subresources"] for version in versions(registry)] == [{"status": {}}] * 2


@pytest.mark.parametrize("options", [{"health": False}, {"resource": "shops.v1.example.org", "crd": True}])
def test_other_kinds_are_unchanged(options):
    assert versions(shop_registry(**options))[0].keys() == {"name", "schema", "served", "storage"}


@pytest.mark.parametrize(
    ("declared", "shown"),
    [
        ({}, "Ready Reason Age"),
        ({"READY": ".status.ready"}, "READY Reason Age"),
        ({"Why": ".status.conditions[?(@.type == 'Ready')].reason"}, "Why Ready Age"),
        ({"URL": ".status.url", "Created": ".metadata.creationTimestamp"}, "URL Ready Reason Created"),
    ],
)
def test_declared_columns_take_precedence(declared, shown):
    (version,) = versions(shop_registry(columns=[opkit.column(*entry) for entry in declared.items()]))
    assert [column["name"] for column in version["additionalPrinterColumns"]] == shown.split()


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (dict[str, int], "make it a model"),
        (status_model(observedGeneration=(str, "")), "make it an int"),
        (status_model(observedGeneration=(Annotated[int, pydantic.Field(ge=0)], 0)), "without constraints"),
        (status_model(conditions=(list[str], [])), "not a list of objects; remove"),
        (status_model(conditions=(list[dict[str, str]], [])), "can't store observedGeneration; remove"),
    ],
)
def test_a_conflicting_status_is_an_error(status, message):
    with pytest.raises(RegistrationError, match=f"Shop can't be used with health=True: .*{message}"):
        shop_registry(status).compile()


@pytest.mark.parametrize("resource", ["pods", "Deployment", "jobs.v1.batch"])
def test_a_built_in_kind_is_an_error(resource):
    with pytest.raises(RegistrationError, match="health=True needs a custom resource"):
        shop_registry(resource=resource).compile()
