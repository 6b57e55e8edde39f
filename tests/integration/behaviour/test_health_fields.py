"""Test that API servers accept the CRD of a kind with `health=True`, and apply its status default."""

from typing import Any

import pytest
from pydantic import BaseModel, Field

import opkit
from opkit.schema import rule
from tests.support.client import eventually

from .conftest import Collection
from .definitions import CRDS

GROUP = "health.example.com"
DEFAULT = {"observedGeneration": -1}


@rule("self.ready <= self.total", message="too many")
@rule("self.total >= oldSelf.total // it only grows", message="shrunk")
class Status(BaseModel):
    ready: int
    total: int
    namespace: str | None = None
    last_error: str | None = Field(None, alias="last-error")
    anything: Any = None
    things: list[Any] = []
    details: dict[str, Any] = {}


@pytest.fixture(scope="package")
def definition(api):
    registry = opkit.Registry()

    @opkit.resource(f"clinics.v1.{GROUP}", registry=registry)
    @rule("!has(self.status) || self.status.total < 10", message="too large")
    class Clinic(opkit.Object):
        spec: dict[str, int]
        status: Status

    opkit.reconcile(Clinic, health=True, registry=registry)(lambda: None)
    api.post(CRDS, registry.compile().definitions[0]).ok(201)
    eventually(lambda: api.get(f"/apis/{GROUP}/v1/clinics").status == 200)


@pytest.fixture
def clinics(api, definition, namespace):
    return Collection(api, "clinics", "Clinic", namespace, group=GROUP)


def status_owners(body):
    return [
        entry["fieldsV1"]["f:status"] for entry in body["metadata"]["managedFields"] if "f:status" in entry["fieldsV1"]
    ]


@pytest.mark.parametrize("fields", [{}, {"status": {"observedGeneration": 1}}])
def test_a_new_object_has_the_default(api, clinics, fields):
    with clinics.watch(resourceVersion=clinics.version()) as watch:
        assert clinics.create("a", {"size": 1}, **fields)["status"] == DEFAULT
        assert watch.next()["object"]["status"] == DEFAULT
    assert clinics.get("a")["status"] == DEFAULT
    assert api.get(clinics.path).ok(200)["items"][0]["status"] == DEFAULT
    labeled = clinics.patch("a", {"metadata": {"labels": {"a": "b"}}})
    assert (labeled["status"], labeled["metadata"]["generation"]) == (DEFAULT, 1)


@pytest.mark.parametrize("status", [None, {}])
def test_a_cleared_status_has_the_default_again(api, clinics, status):
    clinics.create("a", {"size": 1})
    body = api.patch(clinics.at("a", "status"), {"status": {"observedGeneration": 1}}).ok(200)
    assert api.put(clinics.at("a", "status"), {**body, "status": status}).ok(200)["status"] == DEFAULT


@pytest.mark.kube_version(">=1.22")
def test_no_manager_owns_the_default(api, clinics):
    assert status_owners(clinics.create("a", {"size": 1})) == []
    applied = api.patch(
        clinics.at("b"), clinics.body("b", {"size": 1}), "application/apply-patch+yaml", fieldManager="m"
    ).ok(201)
    assert (applied["status"], status_owners(applied)) == (DEFAULT, [])
    body = api.patch(clinics.at("a", "status"), {"status": {"observedGeneration": 1}}).ok(200)
    assert status_owners(body) == [{"f:observedGeneration": {}}]


@pytest.mark.kube_version(">=1.25")
def test_rules_apply_once_the_status_has_a_field_of_its_model(api, clinics):
    def write(**status):
        return api.patch(clinics.at("a", "status"), {"status": status})

    clinics.create("a", {"size": 1})
    write(observedGeneration=1, conditions=[]).ok(200)
    assert "too many" in write(ready=3, total=2).text
    assert "too large" in write(ready=1, total=10).text
    write(ready=1, total=2).ok(200)
    assert "shrunk" in write(total=1).text
    assert write(ready=None, total=None).status == 422
