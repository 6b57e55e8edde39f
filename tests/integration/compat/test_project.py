"""Check that a project created by `opkit init` of a release keeps working."""

import shutil

import pytest

from tests.compat import each_release, run_module
from tests.compat.projects import check_upgrade, read_manifests

pytestmark = each_release


@pytest.fixture
def project(release, tmp_path):
    return shutil.copytree(release / "project", tmp_path / "shop-operator")


@pytest.mark.full(keep=2)
def test_released_projects_tests_pass(project):
    assert "passed" in run_module("pytest", cwd=project)


@pytest.mark.full(keep=2)
def test_released_project_runs(project):
    options = ["--embedded", "--apply=config/crds", "--apply=sample.yaml", "--until-idle"]
    assert "success" in run_module("opkit", "run", *options, cwd=project)


def test_new_manifests_can_replace_the_deployed_ones(project):
    before = read_manifests(project)
    run_module("opkit", "generate", "--image", "shop-operator:0.1.0", "--out", "config", cwd=project)
    check_upgrade(before, read_manifests(project))
