"""Check that a project from the last release's `opkit init` keeps working."""

import os

import pytest

from tests.compat import run_module
from tests.compat.projects import check_upgrade, read_manifests, upgrade_python


@pytest.fixture(scope="module", params=[[], ["--plain"]], ids=["typed", "plain"])
def project(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    run_module("opkit", "init", "shop", *request.param, cwd=folder, PYTHONPATH=os.environ["RELEASE_CHECKOUT"])
    return folder / "shop"


def test_its_tests_pass_without_a_warning(project):
    assert " passed" in run_module("pytest", "-W", "error", "-p", "no:asyncio", cwd=project)


def test_it_reconciles_its_sample(project):
    options = ["--embedded", "--apply=config/crds", "--apply=sample.yaml", "--until-idle"]
    assert "success" in run_module("opkit", "run", *options, cwd=project)


def test_new_manifests_can_replace_the_deployed_ones(project):
    before = read_manifests(project)
    with pytest.raises(AssertionError, match=r"change 3\.13 to 3\.15 in `ARG PYTHON=python:3\.13-slim`"):
        run_module("opkit", "generate", "--out=config", cwd=project)
    upgrade_python(project)
    run_module("opkit", "generate", "--out=config", cwd=project)
    check_upgrade(before, read_manifests(project))
