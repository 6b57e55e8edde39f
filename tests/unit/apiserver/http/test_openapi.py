"""The OpenAPI documents: whole in themselves, and true for built-in kinds."""

from opkit._apiserver.http.documents import openapi
from opkit._apiserver.http.protobuf import swagger
from opkit._apiserver.http.protobuf.wire import fields
from tests.unit.apiserver.http.conftest import new_store


def references(value):
    """All names that schemas refer to."""
    if isinstance(value, dict):
        found = {value["$ref"].rpartition("/")[2]} if isinstance(value.get("$ref"), str) else set()
        return found.union(*map(references, value.values()))
    return set().union(*map(references, value)) if isinstance(value, list) else set()


def test_all_references_are_there():
    """kubectl refuses a document with one that leads nowhere."""
    store = new_store()
    second = openapi.swagger(store)["definitions"]
    assert references(second) <= second.keys()
    for path in openapi.index(store, "")["paths"]:
        group, version = path.split("/")[1:] if path.startswith("apis/") else ("", "v1")
        third = openapi.document(store, group, version)["components"]["schemas"]
        assert references(third) <= third.keys()


def test_protobuf_says_the_same():
    """Each definition is there under its name, with its properties in order."""
    document = openapi.swagger(new_store())
    found = dict(fields(swagger.encode(document)))
    assert found[1] == b"2.0"
    definitions = [dict(fields(named)) for _, named in fields(found[9])]
    assert [entry[1].decode() for entry in definitions] == list(document["definitions"])
    spec = next(entry[2] for entry in definitions if entry[1] == b"io.k8s.api.apps.v1.DeploymentSpec")
    properties = [dict(fields(named))[1].decode() for _, named in fields(dict(fields(spec))[25])]
    assert properties == list(document["definitions"]["io.k8s.api.apps.v1.DeploymentSpec"]["properties"])
