"""Test `opkit.load_manifests` with what Helm, kustomize and kubectl print."""

import json
import traceback
from pathlib import Path

import pytest

import opkit

SECRET = "apiVersion: v1\nkind: Secret\nmetadata:\n  name: login\nstringData:\n  password: hunter2\n"


def config_map(name):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}


def as_yaml(name):
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\n"


CHART = f"---\n# Source: c/b.yaml\n{as_yaml('b')}---\n# Source: c/off.yaml\n---\n\n---\n{as_yaml('a')}...\n"
BOTH = [config_map("b"), config_map("a")]
NAMES_ONLY = [{"metadata": manifest["metadata"]} for manifest in BOTH]
FORMATS = {
    "helm": CHART,
    "bytes": CHART.encode(),
    "bom-and-crlf": "\ufeff" + CHART.replace("\n", "\r\n"),
    "utf-16": CHART.encode("utf-16"),
    "oci": f"Pulled: registry.example/c:1.0.0\nDigest: sha256:0a\n{CHART}",
    "json-stream": "\n".join(map(json.dumps, BOTH)),
    "json-documents": "\n---\n".join(map(json.dumps, BOTH)),
    "list": json.dumps({"apiVersion": "v1", "kind": "List", "items": BOTH}),
    "typed-list": json.dumps({"apiVersion": "v1", "kind": "ConfigMapList", "items": NAMES_ONLY}),
}


@pytest.mark.parametrize("name", FORMATS)
def test_each_format_gives_the_manifests_in_order(name):
    assert opkit.load_manifests(FORMATS[name]) == BOTH


@pytest.mark.parametrize("text", ["\n", b" ", "---\n# Source: c/off.yaml\n", "kind: List\nitems:\n"])
def test_text_without_manifests_gives_none(text):
    assert opkit.load_manifests(text) == []


@pytest.mark.parametrize("text", ["", b""])
def test_empty_output_prunes_nothing(event_injector, text):
    registry = opkit.Registry()

    @opkit.reconcile("addons.v1.example.com", owns=["configmaps"], registry=registry)
    async def reconcile(spec, cluster):
        await cluster.sync(opkit.load_manifests(text if spec["fails"] else as_yaml("a")))

    op = event_injector(registry)
    addon = op.add("addons", "base", spec={"fails": False})
    op.settle()
    op.modify(addon, {"spec": {"fails": True}})
    op.advance(60)
    assert op.exists("configmaps", "a")
    assert isinstance(error := op.calls()[-1].error, ValueError) and r'pass `text or "\n"`' in str(error)


def test_values_are_read_as_by_kubectl():
    spec = "spec:\n  enum:\n  - =\n  since: 2024-01-02T03:04:05Z\n  9000: tcp\n  on: yes\n  app: a\n  app: b\n"
    (manifest,) = opkit.load_manifests(as_yaml("a") + spec)
    assert manifest["spec"] == {"enum": ["="], "since": "2024-01-02T03:04:05Z", "9000": "tcp", "true": True, "app": "b"}


def test_a_nested_kind_may_be_repeated():
    (manifest,) = opkit.load_manifests(as_yaml("a") + "roleRef:\n  kind: Role\n  kind: ClusterRole\n")
    assert manifest["roleRef"] == {"kind": "ClusterRole"}


def test_an_edit_does_not_reach_an_alias():
    (manifest,) = opkit.load_manifests(as_yaml("a") + "  labels: &labels {app: web}\nselector: *labels\n")
    manifest["metadata"]["labels"]["version"] = "2"
    assert manifest["selector"] == {"app": "web"}


def test_a_hook_may_have_a_generated_name():
    (job,) = opkit.load_manifests("apiVersion: batch/v1\nkind: Job\nmetadata:\n  generateName: migrate-\n")
    assert job["metadata"] == {"generateName": "migrate-"}


def test_an_export_can_be_synced(event_injector):
    registry = opkit.Registry()

    @opkit.reconcile("addons.v1.example.com", owns=["configmaps"], registry=registry)
    async def reconcile(cluster):
        await cluster.sync(opkit.load_manifests(as_yaml("a") + "  uid: old\n  resourceVersion: '7'\ndata: {match: =}"))

    op = event_injector(registry)
    op.add("addons", "base")
    op.settle()
    assert op.get("configmaps", "a")["data"] == {"match": "="}


MISTAKES = {
    "no-separator": (SECRET + SECRET, ":8: .*separate the objects with ---"),
    "syntax": (SECRET + "  token: 'hunter2' x\n", ":7: not YAML"),
    "no-kind": (f"{SECRET}---\n# Source: c/values.yaml\npassword: hunter2\n", ":9: document 2 has no apiVersion"),
    "notes": (f"{SECRET}---\nThe password is hunter2\n", ":8: document 2 is not an object"),
    "late-pull-report": (f"{SECRET}---\nPulled: hunter2\n", ":8: document 2 has no apiVersion"),
    "array": ('[{"password": "hunter2"}]', ":1: .*the items of a `kind: List`"),
    "json-stream": (json.dumps(BOTH[0]) + '{"password": "hunter2"}', ": document 2 has no apiVersion"),
    "numeric-name": (as_yaml(7), ":1: .*metadata.name must be a string"),
    "file-name": ("deploy/bundle.yaml", r"pass Path\(...\).read_bytes\(\)"),
    "encoding": (SECRET.encode() + b"  user: \xe9\n", ":7: not valid UTF-8"),
    "depth": (SECRET + "spec: " + "[" * 300 + "]" * 300, "limit of 200 levels"),
    "object-size": (SECRET + "  file: " + "x" * 2**21, "limit of 1.5 MiB"),
}


@pytest.mark.parametrize("name", MISTAKES)
def test_an_error_explains_the_mistake_without_content(name):
    text, message = MISTAKES[name]
    with pytest.raises(ValueError, match=message) as caught:
        opkit.load_manifests(text)
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


def test_text_has_the_size_limit_of_a_file():
    with pytest.raises(ValueError, match="limit of 64 MiB"):
        opkit.load_manifests(b" " * (64 * 2**20 + 1))


@pytest.mark.parametrize("value", [Path("bundle.yaml"), None, [config_map("a")]])
def test_only_text_is_accepted(value):
    with pytest.raises(TypeError, match="takes YAML or JSON as str or bytes"):
        opkit.load_manifests(value)


@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\n---", "\n# the end"], ids=repr)
@pytest.mark.parametrize(("style", "value"), [("|", "a\nb\n"), ("|+", "a\nb\n"), (">", "a b\n"), ("|-", "a\nb")])
@pytest.mark.parametrize("convert", [str, str.encode])
def test_a_block_at_the_end_is_read_as_by_kubectl(style, value, end, convert):
    (manifest,) = opkit.load_manifests(convert(f"{as_yaml('a')}data:\n  text: {style}\n    a\n    b{end}"))
    assert manifest["data"] == {"text": value}


def test_a_test_applies_such_a_block_as_kubectl_does(event_injector, tmp_path):
    (tmp_path / "a.yaml").write_text(f"{as_yaml('a')}data:\n  text: |\n    a")
    registry = opkit.Registry()
    opkit.reconcile("configmaps", registry=registry)(lambda: None)
    op = event_injector(registry)
    op.apply(tmp_path / "a.yaml")
    assert op.get("configmaps", "a")["data"] == {"text": "a\n"}
