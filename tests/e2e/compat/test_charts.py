"""Check that a regenerated chart can upgrade an installation of a release's chart."""

import os
import subprocess

import pytest

from tests.compat import each_release_with
from tests.compat.projects import OPTIONS, check_upgrade, copy_upgraded, generate_chart, parse_manifests
from tests.e2e import requirements

pytestmark = each_release_with("generated")


def render(project, name):
    options = ["--namespace=shop-system", f"--kubeconfig={os.devnull}"]
    command = [requirements.helm("helm"), "template", name, project / "chart", *options]
    return parse_manifests(subprocess.check_output(command, text=True, timeout=60))


@pytest.mark.parametrize("variant", OPTIONS)
@pytest.mark.parametrize("edit", ["", "# edited\n"], ids=["new values", "kept values"])
@pytest.mark.full(keep=2)
def test_a_regenerated_chart_can_replace_the_installed_one(release, tmp_path, variant, edit):
    project = copy_upgraded(release / "generated" / variant, tmp_path / variant)
    # A release with the chart's name has shorter object names.
    installed = {name: render(project, name) for name in ("shop", "shopoperator-operator")}
    if edit:
        values = project / "chart/values.yaml"
        # The upgrade step for kept values without an election.
        values.write_text(values.read_text().replace('mode: "none"', 'mode: "single"\n  recreate: true') + edit)
    generate_chart(project)
    for name, before in installed.items():
        check_upgrade(before, render(project, name))
