"""Test that CRDs in the style of public projects default and validate as on the newest kube-apiserver."""

import pytest

from .verdicts import PROJECTS, Projects, load, same

pytestmark = pytest.mark.kube_version("==1.37")

LOADED = {path.stem: load(path.stem, PROJECTS) for path in sorted(PROJECTS.glob("*.yaml"))}


@pytest.fixture(scope="package")
def projects(api):
    return Projects(api, LOADED)


@pytest.mark.parametrize(
    ("name", "number"),
    [(name, number) for name, project in LOADED.items() for number in range(len(project["objects"]))],
)
def test_object_is_stored_or_rejected_as_recorded(projects, name, number):
    expected = dict(LOADED[name]["objects"][number])
    given = expected.pop("given")
    same(projects.judge(name, LOADED[name], given), expected, given=given)
