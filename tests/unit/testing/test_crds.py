"""Test how the injector discovers CRD files beside the handlers."""

import os

import pytest

import opkit
from opkit._apiserver.embedded.manifests import ManifestError
from opkit.testing import FakeEventInjector

HANDLERS = "import opkit\n@opkit.reconcile('x.io', 'v1', 'webs')\ndef go(name): ...\n"

DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: webs.x.io}
spec:
  group: x.io
  scope: Namespaced
  names: {plural: webs, kind: Web}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            properties:
              op: {type: string, enum: ['!=', =, =~]}
              size: {type: integer, default: 3}
"""


@pytest.fixture
def injector(tmp_path):
    """Return a function that writes files beside the handlers and creates an injector."""
    made = []

    def make(files):
        (tmp_path / "handlers.py").write_text(HANDLERS)
        for name, content in files.items():
            path = tmp_path / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content.encode() if isinstance(content, str) else content)
        made.append(FakeEventInjector(tmp_path / "handlers.py"))
        return made[-1]

    yield make
    for one in made:
        one.close()


def size(op):
    """Create an object, and return its defaulted `spec.size`, or None if the CRD was not used."""
    web = op.add("webs", "a", spec={"op": "="})
    op.drain()
    return op.get(web)["spec"].get("size")


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    "name", ["crd.yaml", "crd.yml", "crds/web.yaml", "crd.json"], ids=["yaml", "yml", "folder", "json"]
)
def test_crd_beside_the_handlers_or_in_a_subfolder_is_used(injector, name):
    if name.endswith("json"):
        import json

        from opkit._files import json_yaml

        assert size(injector({name: json.dumps(json_yaml.load(DEFINITION)[0])})) == 3
    else:
        assert size(injector({name: DEFINITION})) == 3


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("templates/pvc.yaml", "metadata:\n  name: x\n  {% if size %}\n  size: {{ size }}\n  {% endif %}\n"),
        ("templates/crd.yaml", "{{- if .crds }}\n" + DEFINITION + "{{- end }}\n"),
        ("mkdocs.yml", "extensions:\n- emoji: !!python/name:material.extensions.emoji.twemoji\n"),
        ("stack.yaml", "Role: !Ref foo\nOther: !GetAtt a.b\n"),
        ("broken.yaml", "a: [\n\tb: }\n"),
        ("broken_crd.yaml", "kind: CustomResourceDefinition\na: [\n"),
        ("binary.yaml", b"\x00\xff\xfe \x80"),
        ("nameless.yaml", "apiVersion: apiextensions.k8s.io/v1\nkind: CustomResourceDefinition\nmetadata: {}\n"),
        ("old.yaml", "apiVersion: apiextensions.k8s.io/v1beta1\nkind: CustomResourceDefinition\nmetadata: {name: a}\n"),
        ("list.yaml", "- a\n- kind: CustomResourceDefinition\n"),
        ("text.yaml", "CustomResourceDefinition"),
        ("empty.yaml", ""),
        ("data.json", '{"a": '),
    ],
)
@pytest.mark.full(keep=2)
def test_templates_and_unrelated_or_broken_files_are_ignored(injector, name, content):
    assert size(injector({name: content, "z_crd.yaml": DEFINITION})) == 3


def test_unreadable_and_special_files_are_ignored(injector, tmp_path):
    (tmp_path / "folder.yaml").mkdir()
    (tmp_path / "circle").symlink_to(tmp_path)
    (tmp_path / "self.yaml").symlink_to(tmp_path / "self.yaml")
    (tmp_path / "gone.yaml").symlink_to(tmp_path / "nowhere")
    os.mkfifo(tmp_path / "pipe.yaml")
    (tmp_path / "secret.yaml").write_text(DEFINITION)
    (tmp_path / "secret.yaml").chmod(0)
    assert size(injector({"z_crd.yaml": DEFINITION})) == 3


def test_huge_files_are_ignored(injector, tmp_path):
    """Parsing them would take minutes."""
    with open(tmp_path / "huge.yaml", "wb") as file:
        file.write(b"kind: CustomResourceDefinition\n")
        file.truncate(2**30)
    assert size(injector({"z_crd.yaml": DEFINITION})) == 3


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("parts", [("{{ x", DEFINITION), (DEFINITION, "{{ x"), ("a: *b", DEFINITION, "c: !x y")])
def test_crd_is_used_even_if_another_document_in_the_file_is_invalid(injector, parts):
    assert size(injector({"all.yaml": "\n---\n".join(parts)})) == 3


def test_crd_in_a_list_is_used(injector):
    """`kubectl get crds -o yaml` writes this format."""
    items = "".join(f"  {line}\n" for line in DEFINITION.strip().splitlines())
    assert size(injector({"all.yaml": "apiVersion: v1\nkind: List\nitems:\n-" + items[1:]})) == 3


def test_unparsable_crd_is_logged_with_its_location(injector, caplog):
    injector({"crd.yaml": "a: 1\n---\n" + DEFINITION + "oops: [\n"})
    (record,) = [one for one in caplog.records if one.name == "opkit.testing"]
    assert "crd.yaml:" in record.getMessage()


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
@pytest.mark.full(keep=1)
def test_a_crd_file_may_have_a_byte_order_mark(injector, encoding):
    assert size(injector({"crd.yaml": f"# café\n{DEFINITION}".replace("\n", "\r\n").encode(encoding)})) == 3


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-32", "latin-1"])
def test_a_crd_in_another_encoding_is_rejected(injector, encoding):
    with pytest.raises(ManifestError, match=r"crd\.yaml.*save the file as UTF-8"):
        injector({"crd.yaml": f"# café\n{DEFINITION}".encode(encoding)})


def test_an_unusable_crd_is_not_skipped_silently(injector, caplog):
    assert size(injector({"crd.yaml": DEFINITION.replace("k8s.io/v1", "k8s.io/v1beta1")})) is None
    assert "crd.yaml" in caplog.text


def test_invalid_crd_raises_with_its_file_name(injector):
    with pytest.raises(ManifestError, match=r"crds/web\.yaml: the CRD webs\.x\.io was rejected: "):
        injector({"crds/web.yaml": DEFINITION.replace("scope: Namespaced", "scope: Everywhere")})


def test_apply_of_an_unparsable_file_raises_with_file_and_line(injector, tmp_path):
    op = injector({"z_crd.yaml": DEFINITION, "other/bad.yaml": "a: 1\nb: {{ x }}\n"})
    with pytest.raises(ManifestError, match=r"bad\.yaml:2: "):
        op.apply(tmp_path / "other")


def test_guessed_crd_serves_all_versions_that_controllers_use(event_injector):
    registry = opkit.Registry()
    seen = []

    @opkit.reconcile("x.io", "v1", "webs", controller="old", registry=registry)
    def old(resource):
        seen.append(resource.version)

    @opkit.reconcile("x.io", "v2", "webs", controller="new", registry=registry)
    def new(resource):
        seen.append(resource.version)

    op = event_injector(registry)
    op.add(("x.io", "v1", "webs"), "a")
    op.settle()
    assert sorted(seen) == ["v1", "v2"]


def test_version_missing_from_the_crd_file_raises(injector):
    """The injector does not add versions to a CRD that the user wrote."""
    with pytest.raises(ManifestError, match=r"webs\.x\.io does not serve webs.v1.x.io, .* in v3"):
        injector({"definition.yaml": DEFINITION.replace("name: v1", "name: v3")})
