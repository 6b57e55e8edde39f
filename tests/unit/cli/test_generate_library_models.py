"""Test generating over a CRD without value checks, for a spec with models of the `kubernetes` client."""

from pathlib import Path

import pytest

from opkit._generate.manifests.manifests import MARK
from opkit._generate.manifests.serialization import as_yaml
from tests.unit.cli.test_generate import TYPED

pytest.importorskip("kubernetes", minversion="37")

FIELDS = "volume: V1EmptyDirVolumeSource | None = None\n    port: V1DaemonEndpoint | None = None\n    disk: str = '1Gi'"
HANDLERS = TYPED.replace("size: int = 1", FIELDS).replace(
    "import opkit", "import opkit\nfrom kubernetes.client import V1DaemonEndpoint, V1EmptyDirVolumeSource"
)

TEXT = {"type": "string"}
OLD_FIELDS = {
    "volume": {"type": "object", "properties": {"medium": TEXT, "sizeLimit": TEXT}},
    "port": {"type": "object", "properties": {"Port": {"type": "integer", "format": "int64"}}, "required": ["Port"]},
    "disk": {**TEXT, "default": "1Gi"},
}
OLD_SCHEMA = {"type": "object", "properties": {"spec": {"type": "object", "properties": OLD_FIELDS}}}
OLD_CRD = {
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "shops.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"kind": "Shop"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": OLD_SCHEMA}}],
    },
}
WARNING = "shops.example.com: fields of Kubernetes types now reject malformed quantities"


@pytest.fixture
def generate(write, opkit_command):
    write({"config/crds/shops.example.com.yaml": MARK + as_yaml([OLD_CRD])})

    def generate(handlers):
        write(handlers=handlers)
        return opkit_command("generate", "crd", "--out", "config")

    return generate


def test_the_checks_of_kubernetes_types_cause_one_warning(generate):
    result = generate(HANDLERS)
    assert result.exit_code == 0, result.output
    assert result.stderr.count(WARNING) == 1
    assert generate(HANDLERS).output == ""


def test_the_same_check_on_a_field_of_the_user_is_still_a_breaking_change(generate):
    result = generate(HANDLERS.replace("disk: str", "disk: opkit.schema.Quantity"))
    assert result.exit_code == 1
    assert "spec.disk now has pattern" in result.stderr
    assert "sizeLimit" not in result.stderr


READS_POD = "import opkit, kubernetes.client as k8s\ndef read(body: k8s.V1Pod | k8s.V1Job): ...\n"


@pytest.mark.parametrize(
    "lines",
    [
        HANDLERS,
        f"{TYPED}\nfrom kubernetes.client import V1Secret\nopkit.rbac(V1Secret, verbs=['get'])",
        "import opkit, kubernetes.client as k8s\n@opkit.reconcile('pods')\ndef reconcile(pod: k8s.V1Pod): ...",
        f"{READS_POD}opkit.reconcile('pods')(read)",
        f"{READS_POD}opkit.reconcile('pods', when=~opkit.filter.generic(read))(lambda: None)",
        f"{READS_POD}opkit.reconcile('jobs', owns=[opkit.watch('pods', on_add=read)])(lambda: None)",
    ],
    ids=["spec", "decorator", "parameter", "union", "filter", "filter of a watch"],
)
@pytest.mark.full(keep=2)
def test_the_image_installs_the_client_whose_models_are_used(write, opkit_command, lines):
    write(handlers=lines)
    opkit_command("generate", "dockerfile")
    assert "[kubernetes,metrics" in Path("Dockerfile").read_text()


def test_the_image_installs_the_package_of_the_official_async_client(write, opkit_command):
    source = """
import kubernetes.aio.client, opkit

@opkit.reconcile("configmaps")
async def reconcile(api: kubernetes.aio.client.ApiClient): ...
"""
    write(handlers=source)
    opkit_command("generate", "dockerfile")
    assert "[kubernetes,metrics]" in Path("Dockerfile").read_text()


@pytest.mark.parametrize(("requirement", "is_missing"), [("kubernetes-asyncio", True), ("kubernetes>=37", False)])
def test_an_older_dockerfile_without_the_client_gets_a_warning(write, opkit_command, requirement, is_missing):
    write({"Dockerfile": "FROM python\n", "requirements.txt": requirement}, handlers=HANDLERS)
    assert ("the image does not appear to install" in opkit_command("generate").stderr) == is_missing
