"""Test reading, ordering and applying manifest files."""

import asyncio
import json

import pytest

from opkit._apiserver.embedded import manifests
from tests.unit.apiserver.http.conftest import DEFINITION, SHOP, new_store


def test_crds_are_ordered_first_then_namespaces(tmp_path):
    (tmp_path / "a-shop.yaml").write_text(SHOP)
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "z.yml").write_text(
        "apiVersion: v1\nkind: Namespace\nmetadata: {name: other}\n---\n" + DEFINITION
    )
    (tmp_path / "list.json").write_text(
        json.dumps(
            {
                "kind": "List",
                "apiVersion": "v1",
                "items": [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}}],
            }
        )
    )
    (tmp_path / "README.md").write_text("not: [an object")
    kinds = [body["kind"] for body in manifests.load([tmp_path])]
    assert kinds == ["CustomResourceDefinition", "Namespace", "Shop", "Secret"]


def test_applying_twice_changes_nothing(tmp_path):
    (tmp_path / "shop.yaml").write_text(f"{DEFINITION}\n---\n{SHOP}")
    store = new_store()
    bodies = manifests.load([tmp_path / "shop.yaml"])
    applied = asyncio.run(manifests.apply(store, bodies))
    assert [body["metadata"]["name"] for body in applied] == ["shops.example.com", "corner"]
    assert applied[1]["metadata"]["namespace"] == "default"
    version = store.version
    asyncio.run(manifests.apply(store, bodies))
    assert store.version == version


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("a: [", id="no-yaml"),
        pytest.param("just text", id="no-object"),
        pytest.param("kind: Shop\nmetadata: {name: x}", id="no-version"),
        pytest.param("apiVersion: v1\nkind: Pod\nmetadata: {}", id="no-name"),
        pytest.param("kind: List\napiVersion: v1\nitems: [1]", id="bad-item"),
    ],
)
def test_invalid_manifest_error_names_the_file(tmp_path, text):
    path = tmp_path / "bad.yaml"
    path.write_text(text)
    with pytest.raises(manifests.ManifestError, match=r"bad\.yaml") as caught:
        manifests.load([path])
    assert "\n" not in str(caught.value)


def test_missing_file_error_names_the_file(tmp_path):
    with pytest.raises(manifests.ManifestError, match="nowhere"):
        manifests.load([tmp_path / "nowhere.yaml"])


def test_unknown_kind_error_names_the_kind(tmp_path):
    path = tmp_path / "shop.yaml"
    path.write_text(SHOP)
    with pytest.raises(manifests.ManifestError, match=r"Shop.*example.com/v1"):
        asyncio.run(manifests.apply(new_store(), manifests.load([path])))


@pytest.mark.parametrize(
    ("text", "where"),
    [
        pytest.param("kind: A\nkind: B\n", r"bad\.yaml:2: ", id="twice"),
        pytest.param("a: 1\nb: !Ref x\n", r"bad\.yaml:2: ", id="tag"),
        pytest.param("a: 1\nb: {{ x }}\n", r"bad\.yaml:2: ", id="template"),
    ],
)
def test_yaml_error_in_a_directory_names_the_file_and_line(tmp_path, text, where):
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "bad.yaml").write_text(text)
    with pytest.raises(manifests.ManifestError, match=where):
        manifests.load([tmp_path])


def test_other_files_and_symlink_loops_in_a_directory_are_skipped(tmp_path):
    (tmp_path / "folder.yaml").mkdir()
    (tmp_path / "circle").symlink_to(tmp_path)
    (tmp_path / "self.yaml").symlink_to(tmp_path / "self.yaml")
    (tmp_path / "image.png").write_bytes(b"\x00\xff")
    (tmp_path / "shop.yaml").write_text(SHOP)
    assert [body["kind"] for body in manifests.load([tmp_path])] == ["Shop"]


def test_items_of_a_typed_list_take_its_kind(tmp_path):
    """The API returns lists whose items have neither apiVersion nor kind."""
    path = tmp_path / "list.json"
    path.write_text('{"apiVersion": "v1", "kind": "SecretList", "items": [{"metadata": {"name": "a"}}]}')
    assert manifests.load([path]) == [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}}]


def test_objects_exported_from_another_cluster_can_be_applied(tmp_path):
    """The file is what `kubectl get -o json > file` writes in PowerShell."""
    (tmp_path / "shop.yaml").write_text(f"{DEFINITION}\n---\n{SHOP}")
    exported = asyncio.run(manifests.apply(new_store(), manifests.load([tmp_path])))
    exported[1]["metadata"] |= {"uid": "0f6c7a52-0d0e-4f0e-9d1c-2f0d8d1c7a52", "resourceVersion": "98765"}
    text = json.dumps({"apiVersion": "v1", "kind": "List", "items": exported}, indent=4)
    (tmp_path / "all.json").write_text(text, "utf-16", newline="\r\n")
    store = new_store()
    for _ in range(2):
        applied = asyncio.run(manifests.apply(store, manifests.load([tmp_path / "all.json"])))
        assert applied[1]["spec"] == {"size": 1, "color": "red"}


@pytest.mark.parametrize(
    ("text", "field"),
    [
        ("{apiVersion: 1, kind: Pod, metadata: {name: a}}", "apiVersion"),
        ("{apiVersion: v1, kind: [Pod], metadata: {name: a}}", "kind"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: 2024}}", "metadata.name"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: a, namespace: no}}", "metadata.namespace"),
    ],
)
def test_identifying_fields_must_be_strings(tmp_path, text, field):
    (tmp_path / "bad.yaml").write_text(text)
    with pytest.raises(manifests.ManifestError, match=f"document 1: {field} must be a string"):
        manifests.load([tmp_path])


def test_an_empty_key_is_dropped_as_by_kubectl_apply(tmp_path):
    shop = {"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "a"}, "spec": None}
    (tmp_path / "all.yaml").write_text(f"{DEFINITION}\n---\n{json.dumps(shop)}")
    _, stored = asyncio.run(manifests.apply(new_store(), manifests.load([tmp_path])))
    assert "spec" not in stored
