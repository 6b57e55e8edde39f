"""Test the template files of new projects."""

import configparser
import tomllib
from pathlib import Path

import pytest

import opkit._generate.scaffold
from opkit._generate.scaffold.files import ResourceNames, project_files
from tests.support import ROOT

FOLDER = Path(opkit._generate.scaffold.__file__).parent


def test_all_template_files_are_listed_as_package_data():
    """Only Python modules are installed automatically."""
    config = configparser.ConfigParser()
    config.read(ROOT / "setup.cfg")
    patterns = config["options.package_data"]["opkit._generate.scaffold"].split(", ")
    there = {path for pattern in patterns for path in FOLDER.glob(pattern) if path.is_file()}
    wanted = {path for path in FOLDER.rglob("*") if path.is_file() and "__pycache__" not in path.parts}
    assert wanted - there == set(FOLDER.glob("*.py"))


def test_names_are_replaced_in_paths_too():
    files = project_files(ResourceNames.of("cake", "bakery.example.org"), typed=False)
    assert "name: cakes.bakery.example.org" in files["config/crds/cakes.bakery.example.org.yaml"]


@pytest.mark.parametrize("typed", [True, False])
def test_projects_with_the_same_kind_get_different_operator_names(typed):
    for project, name in (("alerts", "alerts"), ('Dash "Boards"', "dash-boards")):
        files = project_files(ResourceNames.of(project, "example.org", "Site"), typed=typed)
        assert f'settings.name = "{name}.example.org"' in files["handlers.py"]


@pytest.mark.parametrize("typed", [True, False])
def test_projects_test_with_production_pruning_and_rbac(typed):
    files = project_files(ResourceNames.of("cake", "bakery.example.org"), typed=typed)
    options = tomllib.loads(files["pyproject.toml"])["tool"]["pytest"]["ini_options"]
    assert options["opkit_production_pruning"] is True and options["opkit_production_rbac"] is True
