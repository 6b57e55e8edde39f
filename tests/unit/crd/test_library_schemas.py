"""Test the CRD schemas of the `kubernetes` client's models, and which objects an API server then stores."""

import dataclasses
import importlib
import json
from typing import Annotated

import pytest
from pydantic import BaseModel, Field, create_model

import opkit
from opkit._apiserver.schemas.schema import Schema
from opkit._generate.crds.crd_validation import checked_plan

pytest.importorskip("kubernetes", minversion="37")

from kubernetes import client

MAP_TYPE = "x-kubernetes-map-type"


def compiled(**parts):
    """Return the schema and the warnings of a resource with these parts, if the simulated server accepts its CRD."""
    registry = opkit.Registry()
    cls = opkit.resource("dbs.v1.example.com", registry=registry)(
        type("Db", (opkit.Object,), {"__annotations__": parts})
    )

    @opkit.reconcile(cls, registry=registry)
    def reconcile(): ...

    plan = checked_plan(registry)
    (version,) = plan.definitions[0]["spec"]["versions"]
    assert "x-opkit" not in json.dumps(version)
    return version["schema"]["openAPIV3Schema"], plan.notes


def schema_for(annotation, default=None):
    """Return the schema of a spec's field, which must cause no warning."""
    schema, notes = compiled(spec=create_model("Spec", value=(annotation, default)))
    assert notes == ()
    return schema["properties"]["spec"]["properties"]["value"]


def at(schema, path):
    for step in path.split("."):
        schema = schema[step] if step in ("items", "additionalProperties") else schema["properties"][step]
    return {key: value for key, value in schema.items() if key != "description"}


def stored(schema, value):
    """Return a value after pruning and defaulting, and the fields in it that are invalid."""
    server = Schema({"type": "object", "properties": {"value": schema}})
    result = server.complete(json.loads(json.dumps({"value": value})), [])
    return result["value"], [cause.field for cause in server.causes(result)]


@pytest.fixture(scope="module")
def template():
    return schema_for(client.V1PodTemplateSpec | None)


@pytest.fixture(scope="module")
def quantity():
    return schema_for(opkit.schema.Quantity | None)


def test_a_template_is_stored_unchanged_with_its_metadata_and_repeated_keys(template):
    container = {
        "name": "db",
        "env": [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}],
        "ports": [{"containerPort": 53}, {"containerPort": 53, "name": "dns"}],
        "resources": {"limits": {"cpu": 2, "memory": "1Gi"}},
        "readinessProbe": {"httpGet": {"port": "http"}},
        "livenessProbe": {"tcpSocket": {"port": 80}},
    }
    metadata = {"name": "a", "generateName": "a-", "labels": {"app": "db"}, "annotations": {"a": "b"}}
    value = {
        "metadata": {**metadata, "finalizers": ["example.com/a"]},
        "spec": {"containers": [container], "volumes": [{"name": "a", "rbd": {"image": "a", "monitors": ["a"]}}]},
    }
    assert stored(template, value) == (value, [])


def test_a_template_rejects_what_a_pod_rejects(template):
    container = {"name": "db", "resources": {"limits": {"memory": "2GB"}}}
    assert stored(template, {"spec": {"containers": [container]}})[1] == [
        "value.spec.containers[0].resources.limits.memory"
    ]


def test_nested_fields_have_their_go_types(template, quantity):
    assert at(template, "spec.overhead.additionalProperties") == quantity
    assert at(template, "spec.volumes.items.emptyDir.sizeLimit") == quantity
    assert at(template, "spec.containers.items.env.items.valueFrom.resourceFieldRef.divisor") == quantity
    assert at(template, "spec.priority") == {"format": "int32", "type": "integer"}
    assert at(template, "spec.activeDeadlineSeconds") == {"format": "int64", "type": "integer"}
    assert at(template, "metadata.creationTimestamp") == {"format": "date-time", "type": "string"}
    assert at(template, "spec.nodeSelector")[MAP_TYPE] == "atomic"
    assert at(template, "spec.imagePullSecrets.items")[MAP_TYPE] == "atomic"
    assert MAP_TYPE not in at(template, "metadata.labels")


@pytest.mark.parametrize(
    ("package", "model", "path"),
    [
        ("kubernetes.client", "V1PersistentVolumeClaim", "spec.resources.requests.additionalProperties"),
        ("kubernetes.client", "V2MetricSpec", "resource.target.averageValue"),
        pytest.param(
            "kubernetes.aio.client", "V1ResourceRequirements", "limits.additionalProperties", marks=pytest.mark.full
        ),
    ],
)
def test_quantities_in_a_list_of_models(package, model, path, quantity):
    cls = getattr(importlib.import_module(package), model)
    assert at(schema_for(list[cls] | None), f"items.{path}") == quantity


def test_models_in_a_dataclass_a_dict_and_a_status(quantity):
    @dataclasses.dataclass
    class Status:
        granted: dict[str, client.V1ResourceRequirements]
        history: list[client.V1Condition]

    schema, notes = compiled(spec=client.V1LabelSelector, status=Status)
    assert notes == ()
    assert at(schema, "status.granted.additionalProperties.limits.additionalProperties") == quantity
    assert at(schema, "spec")[MAP_TYPE] == "atomic"


def test_bytes_are_base64():
    secret = schema_for(client.V1Secret | None)
    assert at(secret, "data.additionalProperties") == {"format": "byte", "type": "string"}


@pytest.mark.parametrize(
    ("model", "value"),
    [
        ("V1ControllerRevision", {"revision": 1, "data": {"any": [1]}}),
        ("V1JSONSchemaProps", {"items": [{"type": "string"}], "not": {"not": {"type": "object"}}}),
        ("V1FlowSchemaSpec", {"matchingPrecedence": 5, "priorityLevelConfiguration": {"name": "a"}}),
    ],
    ids=["raw", "recursive", "no Go type"],
)
def test_models_that_a_crd_cannot_fully_express_keep_their_values(model, value):
    assert stored(schema_for(getattr(client, model) | None), value) == (value, [])


def test_a_subclass_keeps_its_own_fields_and_their_warnings(quantity):
    class Resources(client.V1ResourceRequirements):
        """Size the database."""

        requests: dict[str, Annotated[str, Field(max_length=5)]] | None = None
        raw: bytes | None = None

    schema, notes = compiled(spec=Resources)
    assert schema["properties"]["spec"]["description"] == "Size the database."
    assert at(schema, "spec.limits.additionalProperties") == quantity
    assert at(schema, "spec.requests.additionalProperties") == {"maxLength": 5, "type": "string"}
    assert [note.partition(":")[0] for note in notes] == ["Resources.raw"]


def test_a_model_can_be_a_default():
    default = client.V1ResourceRequirements(limits={"cpu": "1"})
    assert schema_for(client.V1ResourceRequirements, default)["default"] == {"limits": {"cpu": "1"}}


def test_list_map_gives_an_optional_key_its_default():
    ports = schema_for(Annotated[list[client.V1ContainerPort], opkit.schema.list_map("containerPort", "protocol")], [])
    assert stored(ports, [{"containerPort": 53}]) == ([{"containerPort": 53, "protocol": "TCP"}], [])
    assert stored(ports, [{"containerPort": 53}, {"containerPort": 53, "protocol": "TCP"}])[1] == ["value[1]"]


def test_only_the_descriptions_of_the_library_are_shortened_and_only_as_needed(template):
    class Spec(BaseModel):
        first: client.V1PodTemplateSpec = Field(description="The primary. It takes writes.")
        second: client.V1PodTemplateSpec

    full = schema_for(client.V1Toleration | None)
    assert "openapi_types" not in full["description"]
    assert full["properties"]["key"]["description"] == client.V1Toleration.model_fields["key"].description
    shortened = template["properties"]["spec"]["properties"]["hostname"]["description"]
    assert client.V1PodSpec.model_fields["hostname"].description.startswith(shortened)
    assert template["properties"]["spec"]["properties"]["containers"]["description"].count(".") == 1

    spec = compiled(spec=Spec)[0]["properties"]["spec"]["properties"]
    assert spec["first"]["description"] == "The primary. It takes writes."
    assert '"description"' not in json.dumps(spec["second"])
