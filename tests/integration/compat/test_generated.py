"""Check that the manifests and charts of a release can be generated again, and that a user's files stay."""

import pytest
import yaml

from tests.compat import each_release_with
from tests.compat.projects import (
    OPTIONS,
    check_upgrade,
    copy_upgraded,
    generate_chart,
    generate_manifests,
    read_manifests,
)

pytestmark = each_release_with("generated")

IMAGE = "--image=example.com/shop:upgraded"


@pytest.fixture(params=OPTIONS)
def project(release, request, tmp_path):
    return copy_upgraded(release / "generated" / request.param, tmp_path / request.param)


def append(path, text):
    path.write_text(path.read_text() + text)


def test_manifests_are_replaced_and_the_other_files_stay(project):
    def resources():
        return set(yaml.safe_load((project / "config/kustomization.yaml").read_text())["resources"])

    files = {path: path.read_text() for path in project.iterdir() if path.is_file()}
    manifests = read_manifests(project)
    listed = resources()
    generate_manifests(project, IMAGE)
    check_upgrade(manifests, read_manifests(project))
    assert "upgraded" in (project / "config/kustomization.yaml").read_text()
    assert resources() >= listed
    assert {path: path.read_text() for path in files} == files


def test_chart_files_that_match_their_checksums_are_replaced(project):
    append(project / "handlers.py", '\nopkit.rbac("limitranges", verbs=["get"])\n')
    generate_chart(project, IMAGE)
    assert "upgraded" in (project / "chart/values.yaml").read_text()
    assert "limitranges" in (project / "chart/templates/rbac.yaml").read_text()


@pytest.mark.parametrize("project", ["default"], indirect=True)
def test_edited_values_and_chart_metadata_are_kept(project):
    edited = [project / "chart/values.yaml", project / "chart/Chart.yaml"]
    for path in edited:
        append(path, "# edited\n")
    texts = [path.read_text() for path in edited]
    generate_chart(project, IMAGE)
    assert [path.read_text() for path in edited] == texts


@pytest.mark.parametrize("project", ["default"], indirect=True)
def test_an_edited_template_is_reported_and_kept(project):
    template = project / "chart/templates/operator.yaml"
    append(template, "# edited\n")
    with pytest.raises(AssertionError, match=r"templates/operator\.yaml"):
        generate_chart(project, IMAGE)
    assert template.read_text().endswith("# edited\n")
