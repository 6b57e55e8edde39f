"""Test `crds=`, with the layouts of Helm charts and kustomize directories."""

import os

import pytest

import opkit
from opkit._apiserver.embedded.manifests import ManifestError
from opkit.testing import FakeEventInjector

from .test_crds import DEFINITION, HANDLERS, size

NAME = "metadata: {name: webs.x.io}\n"
OTHER = DEFINITION.replace("default: 3", "default: 4")
BETA = OTHER.replace("k8s.io/v1", "k8s.io/v1beta1")
PATCH = DEFINITION.partition("  group:")[0] + "  conversion: {strategy: None}\n"

CONDITIONAL = "{{- if .Values.installCRDs }}\n" + DEFINITION + "{{- end }}\n"
DEPLOYMENT = "kind: Deployment\n# needs the CustomResourceDefinition\n{{- range .Values.x }}\na: {{ . }}\n{{- end }}\n"


@pytest.fixture
def project(tmp_path):
    """Return a function that writes files into a project, and returns the path of its handlers."""

    def write(files):
        for name, text in {"src/handlers.py": HANDLERS, **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
        return tmp_path / "src/handlers.py"

    return write


@pytest.mark.parametrize(
    "files",
    [
        {"crds/web.yaml": DEFINITION, "templates/app.yaml": DEPLOYMENT, "Chart.yaml": "name: web"},
        {"templates/crd.yaml": DEFINITION, "templates/app.yaml": DEPLOYMENT, "Chart.yaml": "name: web"},
        {"a/patch.yaml": PATCH, "b/beta.yaml": BETA, "c/d/web.yml": DEFINITION, "e/copy.yaml": DEFINITION},
        {".old/web.yaml": OTHER, "a/web.yaml": OTHER, "web.yaml": DEFINITION},
        {"web.yaml": DEFINITION + "              text: {type: string, default: '{{ .Values.a }}'}\n"},
    ],
    ids=["crds", "plain template", "kustomize", "nearest", "braces of its own"],
)
@pytest.mark.full(keep=2)
def test_the_crd_in_a_directory_is_used(event_injector, project, tmp_path, files):
    handlers = project({f"deploy/{name}": text for name, text in files.items()})
    assert size(event_injector(handlers, crds=tmp_path / "deploy")) == 3


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("templates/crd.yaml", CONDITIONAL),
        ("templates/crds/crd.yaml", "{{- if .Values.a }}\n---" + DEFINITION + "---\n{{- end }}\n"),
        ("templates/crd.yaml", DEFINITION.replace("{type: integer, default: 3}", "{default: '{{ .Values.a }}'}")),
        ("copied/crd.yaml", CONDITIONAL),
    ],
    ids=["condition", "condition in another document", "quoted default", "outside templates"],
)
def test_a_template_is_refused(event_injector, project, tmp_path, name, text):
    unrelated = DEFINITION.replace("x.io", "y.io")
    handlers = project({f"chart/{name}": text, "chart/crds/y.yaml": unrelated, "chart/Chart.yaml": "name: web"})
    with pytest.raises(ManifestError, match=r"crd\.yaml.*`helm template"):
        event_injector(handlers, crds=tmp_path / "chart")


def test_a_template_can_not_be_applied(event_injector, project, tmp_path):
    op = event_injector(project({"src/crd.yaml": DEFINITION, "chart/templates/crd.yaml": CONDITIONAL}))
    with pytest.raises(ManifestError, match=r"crd\.yaml.*`helm template"):
        op.apply(tmp_path / "chart/templates")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "no such file or directory"),
        ("kind: Secret", "no CRD was found"),
        (PATCH, "no complete CRD.*kustomize build"),
        (BETA, "convert it to apiextensions.k8s.io/v1"),
        (DEFINITION + "oops: [\n", r"web\.yaml:\d+: not YAML"),
        (DEFINITION.replace("Namespaced", "Everywhere"), r"web\.yaml: the CRD webs\.x\.io was rejected"),
        (DEFINITION.replace("name: v1", "name: v2"), "does not serve webs.v1.x.io"),
    ],
    ids=["missing", "no CRD", "patch", "v1beta1", "not YAML", "invalid", "other version"],
)
@pytest.mark.full(keep=3)
def test_an_unusable_path_is_reported(event_injector, project, tmp_path, text, message):
    handlers = project({} if text is None else {"deploy/web.yaml": text})
    with pytest.raises(ManifestError, match=message):
        event_injector(handlers, crds=tmp_path / "deploy")


def test_links_are_followed_without_loops(event_injector, project, tmp_path):
    handlers = project({"shared/web.yaml": DEFINITION, "chart/Chart.yaml": "name: web", "a.yaml": OTHER})
    for name, target in {"crds": "shared", "a": ".", "self": "chart", "x.yaml": "chart/x.yaml"}.items():
        (tmp_path / "chart" / name).symlink_to(tmp_path / target)
    (tmp_path / "shared/back").symlink_to(tmp_path / "chart")
    os.mkfifo(tmp_path / "chart/pipe.yaml")
    assert size(event_injector(handlers, crds=tmp_path / "chart")) == 3


def test_the_first_named_crd_wins_and_a_different_one_is_logged(replicas, project, tmp_path, caplog):
    handlers = project({"z.yaml": DEFINITION, "more/a.yaml": OTHER, "src/crd.yaml": OTHER})
    assert size(replicas(handlers, n=1, crds=(str(tmp_path / "z.yaml"), tmp_path / "more"))) == 3
    assert "a.yaml: it differs from the webs.x.io in" in caplog.text


def test_a_relative_path_is_found_from_the_test_or_the_current_directory(project, tmp_path, monkeypatch):
    handlers = project({"deploy/web.yaml": DEFINITION})
    monkeypatch.chdir(tmp_path)
    with FakeEventInjector(handlers, crds=["deploy", "../../../samples/webapp"]) as op:
        monkeypatch.chdir("src")
        assert size(op) == 3 and len(op.list("customresourcedefinitions")) == 2
        op.check_converges()


def test_a_dict_is_not_a_path(event_injector):
    with pytest.raises(TypeError, match=r"use apply\("):
        event_injector(opkit.Registry(), crds={"kind": "CustomResourceDefinition"})


def test_crds_beside_a_script_that_imports_its_handlers_are_found(event_injector, project, tmp_path):
    project({"main.py": "import webs.handlers", "webs/handlers.py": HANDLERS, "deploy/crd.yaml": DEFINITION})
    assert size(event_injector(tmp_path / "main.py")) == 3


def test_a_named_directory_with_a_file_in_another_encoding_is_rejected(event_injector, project, tmp_path):
    handlers = project({"deploy/crd.yaml": DEFINITION})
    (tmp_path / "deploy" / "other.yaml").write_bytes(f"# café\n{DEFINITION}".encode("latin-1"))
    with pytest.raises(ManifestError, match=r"other\.yaml:1: not valid UTF-8; save the file as UTF-8"):
        event_injector(handlers, crds=tmp_path / "deploy")
