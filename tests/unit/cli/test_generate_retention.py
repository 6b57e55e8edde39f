"""Test that a kustomization gains no CRD or Namespace, whose deletion deletes users' objects, and loses none."""

import shutil
import subprocess

import pytest
import yaml

from opkit._generate.manifests.manifests import MARK
from tests.unit.cli.test_generate import HANDLERS, TYPED

CRD = "crds/shops.example.com.yaml"
SECOND = '\n@opkit.resource("example.com", "v1", "carts")\nclass Cart(opkit.Object):\n    spec: Spec\n'
NAMESPACE = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: shop-operator-system\n---\n"
OPERATOR = {"ClusterRole", "ClusterRoleBinding", "Deployment", "Lease", "Role", "RoleBinding", "ServiceAccount"}
NOT_PRUNED = {
    "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}


@pytest.fixture
def generate(write, opkit_command):
    write({"Dockerfile": ""}, handlers=TYPED)

    def generate(*words):
        result = opkit_command("generate", "--out", "config", *words)
        assert result.exit_code == 0, result.output
        return result

    return generate


@pytest.fixture
def existing(generate, folder):
    """Return generated files in the older layout: the Namespace in operator.yaml, and the CRD in the kustomization."""
    generate()
    config = folder / "config"
    (config / "namespace.yaml").unlink()
    for name, old, new in (
        ("operator.yaml", MARK, MARK + NAMESPACE),
        ("kustomization.yaml", "resources:\n", f"resources:\n- {CRD}\n"),
    ):
        (config / name).write_text((config / name).read_text().replace(old, new))
    return config


def built(config):
    """Return the objects of a kustomization."""
    names = yaml.safe_load((config / "kustomization.yaml").read_text())["resources"]
    return [one for name in names for one in yaml.safe_load_all((config / name).read_text())]


def retained(config):
    return {one["metadata"]["name"] for one in built(config) if one["kind"] not in OPERATOR}


@pytest.mark.parametrize(
    "options",
    [
        [],
        ["--operator-namespace", "shop"],
        ["--operator-namespace", "team-ops", "-n", "team-*"],
        ["--operator-namespace", "ops", "-n", "!kube-*"],
        ["-n", "*-system"],
    ],
)
@pytest.mark.full(keep=2)
def test_a_new_project_applies_its_crds_and_namespace_separately(generate, folder, options):
    result = generate(*options)
    assert {one["kind"] for one in built(folder / "config")} == OPERATOR
    assert result.stderr.endswith(": kubectl apply -f config/namespace.yaml -f config/crds\n")
    for name in ("namespace.yaml", CRD):
        assert yaml.safe_load((folder / "config" / name).read_text())["metadata"]["annotations"] == NOT_PRUNED
    assert generate(*options).output == generate(*options, "--check").output == ""


def test_a_changed_crd_is_named_for_its_separate_apply(generate, write):
    generate()
    write(changed=TYPED.replace("size: int = 1", "size: int = 1\n    color: str | None = None"))
    assert generate("changed.py").stderr.endswith(": kubectl apply -f config/crds\n")


def test_only_a_generated_namespace_file_is_deleted(generate, write, folder):
    generate()
    assert "deleted config/namespace.yaml" in generate("--no-create-namespace").stdout
    write({"config/namespace.yaml": NAMESPACE})
    assert generate("--no-create-namespace").stdout == ""


@pytest.mark.parametrize("options", [[], ["-n", "*-system"], ["--force"]])
@pytest.mark.full(keep=1)
def test_an_existing_project_keeps_both_and_is_told_how_to_separate_them(generate, existing, write, options):
    write(more=TYPED + SECOND)
    for part in ("crd", "operator", "all"):
        result = generate(part, "more.py", *options)
    assert retained(existing) == {"shops.example.com", "carts.example.com", "shop-operator-system"}
    assert all(one["metadata"]["annotations"] == NOT_PRUNED for one in built(existing) if one["kind"] not in OPERATOR)
    assert "`kubectl delete -k config` would delete the CRDs and the Namespace" in result.stderr
    assert not (existing / "namespace.yaml").exists()
    assert generate("more.py", *options, "--check").stdout == ""


@pytest.mark.full
def test_the_steps_in_the_note_separate_them(generate, existing):
    generate()
    kustomization, operator = existing / "kustomization.yaml", existing / "operator.yaml"
    kustomization.write_text(kustomization.read_text().replace(f"- {CRD}\n", ""))
    assert "would delete the Namespace, and" in generate().stderr
    operator.write_text(MARK + operator.read_text().partition("---\n")[2])
    assert "would delete" not in generate().stderr
    assert (retained(existing), (existing / "namespace.yaml").exists()) == (set(), True)


def test_a_crd_that_outlives_its_class_stays_in_the_kustomization(generate, existing, write):
    write(plain=HANDLERS.replace("webapps", "shops"))
    generate("plain.py", "--allow-breaking")
    assert generate("plain.py", "--check").stdout == ""
    assert "shops.example.com" in retained(existing)


def test_a_deleted_crd_leaves_the_kustomization(generate, existing, write):
    write(plain=HANDLERS)
    generate("plain.py", "--allow-breaking", "--name", "shop-operator")
    assert retained(existing) == {"shop-operator-system"}


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_a_committed_project_keeps_both_if_its_directory_is_deleted_first(generate, existing):
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgSign=false")
    for command in (["init"], ["add", "config"], [*identity, "commit", "-m", "Add manifests"]):
        subprocess.run(["git", *command], check=True, capture_output=True)
    shutil.rmtree(existing)
    generate()
    assert retained(existing) == {"shops.example.com", "shop-operator-system"}
