"""Check that a project created by `opkit init` of a release keeps working."""

import itertools
import shutil

import pytest
import yaml

from tests.compat import each_release, run_module

pytestmark = each_release


@pytest.fixture
def project(release, tmp_path):
    return shutil.copytree(release / "project", tmp_path / "shop-operator")


def manifests(project):
    bodies = (body for file in project.glob("config/**/*.yaml") for body in yaml.safe_load_all(file.read_text()))
    return {(body["kind"], body["metadata"]["name"]): body for body in bodies if "metadata" in body}


def permissions(role):
    rules = role.get("rules", ())
    return {one for rule in rules for one in itertools.product(rule["apiGroups"], rule["resources"], rule["verbs"])}


def test_released_projects_tests_pass(project):
    assert "passed" in run_module("pytest", cwd=project)


def test_released_project_runs(project):
    options = ["--embedded", "--apply=config/crds", "--apply=sample.yaml", "--until-idle"]
    assert "success" in run_module("opkit", "run", *options, cwd=project)


def test_new_manifests_can_replace_the_deployed_ones(project):
    """Names and immutable fields stay, and no further permission is needed."""
    before = manifests(project)
    assert {"Deployment", "ClusterRole", "CustomResourceDefinition"} <= {kind for kind, _ in before}
    run_module("opkit", "generate", "--image", "shop-operator:0.1.0", "--out", "config", cwd=project)
    after = manifests(project)
    for key, old in before.items():
        assert permissions(after[key]) <= permissions(old)
        assert after[key].get("roleRef") == old.get("roleRef")
        if old["kind"] == "Deployment":
            assert after[key]["spec"]["selector"] == old["spec"]["selector"]
        if old["kind"] == "CustomResourceDefinition":
            assert after[key]["spec"] == old["spec"]
