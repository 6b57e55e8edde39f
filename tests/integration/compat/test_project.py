"""Check that the manifests of the oldest project from `opkit init` can be generated again."""

import shutil

from tests.compat import each_release_with, run_module
from tests.compat.projects import check_upgrade, read_manifests


@each_release_with("project")
def test_new_manifests_can_replace_the_deployed_ones(release, tmp_path):
    project = shutil.copytree(release / "project", tmp_path / "shop-operator")
    before = read_manifests(project)
    run_module("opkit", "generate", "--image", "shop-operator:0.1.0", "--out", "config", cwd=project)
    check_upgrade(before, read_manifests(project))
