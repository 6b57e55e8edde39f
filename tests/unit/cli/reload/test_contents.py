"""Test applying manifest files to the embedded cluster."""

import asyncio
import datetime
import json
import random

import pytest

from opkit._apiserver.embedded.manifests import ManifestError
from opkit._cli.embedded.webhooks import WebhookClient
from opkit._cli.reload.contents import ManifestApplier
from opkit._crd.placeholders import as_placeholder, is_placeholder, permissive_version
from tests.support.internals import ClusterStore, permissive_crd


@pytest.fixture
def store():
    return ClusterStore(lambda: datetime.datetime.now(datetime.UTC), random.Random(0))


def applier(store, folder):
    return ManifestApplier(store, [folder], WebhookClient(store, folder / "kubeconfig"), print)


def data(store):
    endpoint = store.endpoint("", "v1", "configmaps")
    return endpoint.decode(store.get(endpoint, "one", "default"))["data"]


def test_manifest_is_applied_again_only_when_its_file_changes(store, tmp_path):
    """An edit in the cluster is kept until then, even if the file returns to an earlier value."""
    file = tmp_path / "one.yaml"
    contents = applier(store, tmp_path)
    seen = []
    for value in ("a", "a", "b", "a"):
        file.write_text(f"{{apiVersion: v1, kind: ConfigMap, metadata: {{name: one}}, data: {{key: {value}}}}}")
        asyncio.run(contents.apply_changes([]))
        seen.append(data(store)["key"])
        store.patch(store.endpoint("", "v1", "configmaps"), "one", "default", {"data": {"key": "mine"}})
    assert seen == ["a", "mine", "b", "a"]
    assert list(contents.files()) == [file]


def test_placeholder_replaces_a_generated_crd_but_no_real_one(store, tmp_path):
    crd = permissive_crd("cakes", "Cake", "example.com")
    crds = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    contents = applier(store, tmp_path)

    def has_placeholder_after_reload():
        asyncio.run(contents.apply_changes([], None, [as_placeholder(crd)]))
        return is_placeholder(store.find(crds, "cakes.example.com").body())

    asyncio.run(contents.apply_changes([crd]))
    assert has_placeholder_after_reload()
    (tmp_path / "real.json").write_text(json.dumps(crd))
    assert not has_placeholder_after_reload()
    (tmp_path / "real.json").unlink()
    assert not has_placeholder_after_reload()


def test_crd_of_a_class_overrides_the_crd_file(store, tmp_path):
    """The file may have been generated from an older version of the class."""
    (tmp_path / "old.json").write_text(
        '{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", '
        '"metadata": {"name": "cakes.example.com"}, "spec": {}}'
    )
    asyncio.run(applier(store, tmp_path).apply_changes([permissive_crd("cakes", "Cake", "example.com")]))
    assert store.endpoint("example.com", "v1", "cakes")


@pytest.mark.parametrize(
    "edit",
    [
        {"versions": [permissive_version("v1alpha1")]},
        {"scope": "Cluster"},
        {"names": {"plural": "shops", "singular": "shop", "kind": "Store"}},
    ],
    ids=["version", "scope", "kind"],
)
def test_a_change_that_a_crd_does_not_allow_asks_for_a_restart(store, tmp_path, edit):
    crd = permissive_crd("shops", "Shop", "example.com")
    contents = applier(store, tmp_path)
    asyncio.run(contents.apply_changes([crd]))
    with pytest.raises(ManifestError, match="restart `opkit dev`"):
        asyncio.run(contents.apply_changes([{**crd, "spec": {**crd["spec"], **edit}}]))


def test_a_bundle_may_have_kinds_that_are_only_stored(store, tmp_path):
    service = "{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1.usage.example.com}}"
    (tmp_path / "bundle.yaml").write_text(service)
    asyncio.run(applier(store, tmp_path).apply_changes([]))
    assert store.find(store.endpoint("apiregistration.k8s.io", "v1", "apiservices"), "v1.usage.example.com")


@pytest.mark.parametrize(
    ("api_version", "kind", "advice"),
    [
        ("example.com/v2", "Shop", "change its apiVersion to example.com/v1"),
        ("storage.k8s.io/v1beta1", "CSIDriver", "change its apiVersion to storage.k8s.io/v1"),
        ("policy/v1beta1", "PodSecurityPolicy", "Kubernetes has removed it"),
        ("example.com/v1", "Cart", "is its CRD missing"),
    ],
)
def test_a_kind_that_is_not_served_gets_the_advice_that_fits(store, tmp_path, api_version, kind, advice):
    (tmp_path / "one.yaml").write_text(f"{{apiVersion: {api_version}, kind: {kind}, metadata: {{name: a}}}}")
    with pytest.raises(ManifestError, match=advice):
        asyncio.run(applier(store, tmp_path).apply_changes([permissive_crd("shops", "Shop", "example.com")]))
