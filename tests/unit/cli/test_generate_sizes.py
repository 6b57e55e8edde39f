"""Test what `opkit generate` does about CRDs that are too large for kubectl, Helm or etcd."""

import json
import random

import pytest
import yaml

from opkit._crd.schemas import sizes
from opkit._generate.crds import crd_sizes
from tests.unit.cli.test_generate import TYPED

SERVER_SIDE = "kubectl apply --server-side --force-conflicts --field-manager=opkit-generate"

TEMPLATE = TYPED.replace("size: int = 1", "template: V1PodTemplateSpec | None = None").replace(
    "import opkit", "import opkit\nfrom kubernetes.client import V1PodTemplateSpec"
)


def described(expression):
    """Return handlers whose CRD has a description, which the expression computes."""
    return TYPED.replace("= 1", f"= Field(1, description={expression})").replace("BaseModel\n", "BaseModel, Field\n")


@pytest.fixture
def generate(write, opkit_command):
    def generate(handlers, *words):
        write({"Dockerfile": ""}, handlers=handlers)
        return opkit_command("generate", *words)

    return generate


def test_a_pod_template_fits_the_annotation_of_a_plain_apply(generate):
    pytest.importorskip("kubernetes", minversion="37")
    result = generate(TEMPLATE, "crd", "-o", "json")
    (crd,) = json.loads(result.stdout)["items"]
    assert len(json.dumps(crd)) < 256 * 1024
    assert result.stderr == ""


def test_a_larger_crd_is_applied_server_side(generate, folder):
    # Go writes each of these characters in six bytes.
    result = generate(described("'<' * 44_000"), "--out", "config")
    assert f"{SERVER_SIDE} -f config/namespace.yaml -f config/crds\n" in result.stderr
    assert "kubectl apply -f config/namespace.yaml" not in result.stderr
    crd = yaml.safe_load((folder / "config/crds/shops.example.com.yaml").read_text())
    assert crd["metadata"]["annotations"]["argocd.argoproj.io/sync-options"].endswith(",ServerSideApply=true")


@pytest.mark.parametrize(("words", "source"), [((), "-f -"), (("--out", "config"), "-f config/crds")])
def test_the_crds_alone_come_with_the_command(generate, words, source):
    assert f"{SERVER_SIDE} {source}\n" in generate(described("'<' * 44_000"), "crd", *words).stderr


@pytest.mark.full
def test_a_kustomization_that_lists_a_large_crd_is_applied_server_side(generate, write):
    write({"config/kustomization.yaml": "resources:\n- crds/shops.example.com.yaml\n"})
    result = generate(described("'<' * 44_000"), "--out", "config", "--force")
    assert f"{SERVER_SIDE} -k config\n" in result.stderr
    assert "`kubectl apply -k" not in result.stderr


def test_a_crd_that_etcd_cannot_store_is_an_error(generate, folder):
    result = generate(described("'a' * 1_600_000"), "--out", "config")
    assert result.exit_code == 1
    assert "shops.example.com has 1563 KiB, but a cluster stores at most 1500 KiB; remove unused" in result.stderr
    assert not (folder / "config").exists()


@pytest.mark.full
def test_a_chart_that_helm_cannot_store_gets_a_warning_until_its_crds_are_ignored(generate, write, monkeypatch):
    monkeypatch.setattr(crd_sizes, "_HELM_RELEASE_LIMIT", 1024)
    assert "add the line templates/crds/ to" in generate(TYPED, "helm", "--out", "chart").stderr
    write({"chart/.helmignore": "templates/crds/\n"})
    assert "Helm can't" not in generate(TYPED, "helm", "--out", "chart").stderr


@pytest.mark.full
def test_the_limits_of_helm():
    noise = random.Random(0).randbytes(400_000).hex()
    assert "1 MiB of Helm's Secret" in next(crd_sizes.chart_notes({"a": noise}, "crds"))
    assert "5 MiB for a file" in next(crd_sizes.chart_notes({"a": " " * 6_000_000}, "crds"))
    assert not list(crd_sizes.chart_notes({"a": noise[:400_000]}, "crds"))


@pytest.mark.parametrize(("count", "is_shortened"), [(4, False), (6, True)])
def test_many_crds_share_the_space_of_a_helm_release(count, is_shortened):
    text = f"Short. {'A' * 200_000}"
    crd = {"spec": {"versions": [{"schema": {"openAPIV3Schema": {"description": text}}}]}}
    for result in sizes.fitted([(crd, {text})] * count):
        (version,) = result["spec"]["versions"]
        assert version["schema"]["openAPIV3Schema"]["description"] == ("Short." if is_shortened else text)
