"""Test that the OpenAPI documents are self-contained and consistent."""

from opkit._apiserver.http.documents import openapi
from opkit._apiserver.http.protobuf import swagger
from opkit._apiserver.http.protobuf.wire import fields
from tests.unit.apiserver.http.conftest import new_store


def references(value):
    """Return the names of all schemas that `value` references."""
    if isinstance(value, dict):
        found = {value["$ref"].rpartition("/")[2]} if isinstance(value.get("$ref"), str) else set()
        return found.union(*map(references, value.values()))
    return set().union(*map(references, value)) if isinstance(value, list) else set()


def test_all_references_resolve():
    """kubectl rejects a document with a dangling reference."""
    store = new_store()
    second = openapi.swagger(store)["definitions"]
    assert references(second) <= second.keys()
    for path in openapi.index(store, "")["paths"]:
        group, version = path.split("/")[1:] if path.startswith("apis/") else ("", "v1")
        third = openapi.document(store, group, version)["components"]["schemas"]
        assert references(third) <= third.keys()


def test_protobuf_document_matches_the_json_document():
    document = openapi.swagger(new_store())
    found = dict(fields(swagger.encode(document)))
    assert found[1] == b"2.0"
    definitions = [dict(fields(named)) for _, named in fields(found[9])]
    assert [entry[1].decode() for entry in definitions] == list(document["definitions"])
    spec = next(entry[2] for entry in definitions if entry[1] == b"io.k8s.api.apps.v1.DeploymentSpec")
    properties = [dict(fields(named))[1].decode() for _, named in fields(dict(fields(spec))[25])]
    assert properties == list(document["definitions"]["io.k8s.api.apps.v1.DeploymentSpec"]["properties"])
