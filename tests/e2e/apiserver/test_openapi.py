"""Compare the OpenAPI documents with those of a real server."""

import json

import pytest

from opkit._apiserver.http.documents import openapi
from tests.support.client import Api
from tests.unit.apiserver.http.conftest import new_store

IGNORED = ("description", "default", "enum", "x-kubernetes-unions", "x-kubernetes-group-version-kind")


def outline(value, key=""):
    """Return a schema without descriptions and redundant keywords."""
    if isinstance(value, dict):
        kept = {name: outline(item, name) for name, item in value.items() if key == "properties" or name not in IGNORED}
        kept = {name: item for name, item in kept.items() if item not in ("atomic", "granular")}
        return kept["allOf"][0] if kept.keys() == {"allOf"} else kept
    if isinstance(value, list):
        return sorted(value) if key == "required" else [outline(item) for item in value]
    return value


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize("path", ["api/v1", "apis/apps/v1", "apis/apiextensions.k8s.io/v1", "apis/batch/v1"])
def test_built_in_schemas_match_the_real_server(kube, path):
    api = Api(kube.url, kube.token, kube.certificate)
    try:
        real = json.loads(api.get(f"/openapi/v3/{path}").text)["components"]["schemas"]
    finally:
        api.close()
    group, version = path.split("/")[1:] if path.startswith("apis/") else ("", "v1")
    ours = openapi.document(new_store(), group, version)["components"]["schemas"]
    assert {name: outline(schema) for name, schema in ours.items()} == {name: outline(real[name]) for name in ours}
