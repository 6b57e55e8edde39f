"""
Provide the fixtures of the conformance suite.

The suite runs against the embedded server in the integration tier, and against a real one through the symbolic link
`tests/e2e/behaviour`. Each tier's `server_class` fixture selects the server.
"""

import contextlib

import pytest

from tests.support.client import GROUP, Api, eventually, unique

from . import definitions


@contextlib.contextmanager
def prepared(server):
    """Yield a client of the server once the suite's CRDs are established."""
    api = Api(server.url, server.token, getattr(server, "certificate", None))
    try:
        api.minor = int(api.get("/version").ok(200)["gitVersion"].split(".")[1])
        for body in definitions.ALL:
            api.post(definitions.CRDS, body).ok(201)
        for body in definitions.ALL:
            names, version = body["spec"]["names"], body["spec"]["versions"][0]["name"]
            eventually(lambda path=f"/apis/{GROUP}/{version}/{names['plural']}": api.get(path).status == 200)
        yield api
    finally:
        api.close()


@pytest.fixture(scope="package")
def api(server_class):
    """Start a server for this suite alone: its many CRDs would slow down later tests."""
    with server_class() as server, prepared(server) as api:
        yield api


@pytest.fixture
def namespace(api):
    """Create a namespace for this test."""
    name = unique("test")
    api.post("/api/v1/namespaces", {"metadata": {"name": name}}).ok(201)
    return name


class Collection:
    """Build paths and bodies for one resource in one namespace."""

    def __init__(self, api, plural, kind, namespace, version="v1", group=GROUP):
        self.api = api
        self.kind = kind
        self.api_version = f"{group}/{version}" if group else version
        root = f"/apis/{self.api_version}" if group else f"/api/{version}"
        self.everywhere = f"{root}/{plural}"
        self.path = f"{root}/namespaces/{namespace}/{plural}" if namespace else self.everywhere

    def body(self, name, spec=None, **fields):
        metadata = {"name": name, **fields.pop("metadata", {})}
        made = {"apiVersion": self.api_version, "kind": self.kind, "metadata": metadata, **fields}
        return made if spec is None else {**made, "spec": spec}

    def at(self, name, subresource=None):
        return f"{self.path}/{name}" + (f"/{subresource}" if subresource else "")

    def create(self, name, spec=None, **fields):
        return self.api.post(self.path, self.body(name, spec, **fields)).ok(201)

    def get(self, name):
        return self.api.get(self.at(name)).ok(200)

    def patch(self, name, patch, **kwargs):
        return self.api.patch(self.at(name), patch, **kwargs).ok(200)

    def names(self, **query):
        return [item["metadata"]["name"] for item in self.api.get(self.path, **query).ok(200)["items"]]

    def version(self):
        """Return the current resource version of the list."""
        return self.api.get(self.path).ok(200)["metadata"]["resourceVersion"]

    def watch(self, **query):
        return self.api.watch(self.path, **query)


@pytest.fixture
def widgets(api, namespace):
    return Collection(api, "widgets", "Widget", namespace)


@pytest.fixture
def gadgets(api, namespace):
    """Return a resource without a status subresource."""
    return Collection(api, "gadgets", "Gadget", namespace)


@pytest.fixture
def stricts(api, namespace):
    """Return a resource whose schema prunes, validates and sets defaults."""
    return Collection(api, "stricts", "Strict", namespace)


@pytest.fixture
def planets(api):
    """Return a cluster-scoped resource."""
    return Collection(api, "planets", "Planet", None)


@pytest.fixture
def configmaps(api, namespace):
    return Collection(api, "configmaps", "ConfigMap", namespace, group="")
