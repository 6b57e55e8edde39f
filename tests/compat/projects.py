"""Produce whole projects with their manifests and Helm charts, and compare manifests for an upgrade."""

import itertools
import shutil

import yaml

from tests.compat import run_module

# The options of `opkit generate` for each project.
OPTIONS = {"default": [], "webhooks": ["--leader-election=single", "--watch-namespace=shop", "--monitoring"]}

WEBHOOK = """

@opkit.validate(ShopOperator)
def validate() -> None: ...
"""


def generate_manifests(project, *options):
    return run_module("opkit", "generate", "--out=config", *OPTIONS[project.name], *options, cwd=project)


def generate_chart(project, *options):
    return run_module("opkit", "generate", "helm", "--out=chart", *OPTIONS[project.name], *options, cwd=project)


def upgrade_python(project):
    """Take the step in docs/upgrading.md for the Dockerfile of a release's project."""
    dockerfile = project / "Dockerfile"
    dockerfile.write_text(dockerfile.read_text().replace("python:3.13-slim", "python:3.15-slim"))


def copy_upgraded(project, target):
    """Return a copy of a recorded project, after the upgrade steps."""
    upgrade_python(shutil.copytree(project, target))
    return target


def record_projects(folder, scratch):
    """Write each project into `folder`, without its wheel of opkit."""
    for name in OPTIONS:
        run_module("opkit", "init", "shop-operator", cwd=scratch)
        project = (scratch / "shop-operator").rename(scratch / name)
        if name == "webhooks":
            with (project / "handlers.py").open("a") as handlers:
                handlers.write(WEBHOOK)
            generate_manifests(project)
        generate_chart(project)
        shutil.copytree(project, folder / name, ignore=shutil.ignore_patterns("_vendor", "__pycache__"))


def parse_manifests(*texts):
    """Return the objects in YAML texts by kind, namespace and name."""
    bodies = (body for text in texts for body in yaml.safe_load_all(text) if body and "metadata" in body)
    return {(body["kind"], body["metadata"].get("namespace"), body["metadata"]["name"]): body for body in bodies}


def read_manifests(project):
    return parse_manifests(*(file.read_text() for file in project.glob("config/**/*.yaml")))


def permissions(role):
    rules = role.get("rules", ())
    return set().union(*(itertools.product(rule["apiGroups"], rule["resources"], rule["verbs"]) for rule in rules))


def election(deployment):
    """Return the number of replicas, and the arguments that choose their leader."""
    arguments = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    return deployment["spec"]["replicas"], [word for word in arguments if word.startswith(("--leader", "--lease"))]


def installation(deployment):
    variables = deployment["spec"]["template"]["spec"]["containers"][0].get("env", ())
    return next((variable for variable in variables if variable["name"] == "OPKIT_INSTALLATION"), None)


def check_upgrade(before, after):
    """Check that names, immutable fields and the operator's identity stay, and that no further permission is needed."""
    assert {"Deployment", "ServiceAccount", "CustomResourceDefinition"} <= {kind for kind, *_ in before}
    for key, old in before.items():
        new = after[key]
        assert permissions(new) <= permissions(old), key
        assert new.get("roleRef") == old.get("roleRef"), key
        if old["kind"] == "Deployment":
            assert new["spec"]["selector"] == old["spec"]["selector"], key
            if election(old)[1]:
                assert election(new) == election(old), key
            else:  # the default election, which must not start beside the old pod
                assert election(new) == (1, ["--leader-election=single", f"--lease={old['metadata']['name']}"]), key
                assert new["spec"]["strategy"]["type"] == "Recreate", key
            assert installation(old) in (None, installation(new)), key
        if old["kind"] == "CustomResourceDefinition":
            assert new["spec"] == old["spec"], key
