"""Add records to the deployment options, and follow their values to the manifests, the chart and the settings."""

import os
import subprocess
import sys

import pytest
import yaml

from tests.e2e import requirements

PROGRAM = """
from opkit._cli import main
from opkit._generate.deployment_options.record import BOOLEAN, COUNT, HelmValue, Option
from opkit._generate.deployment_options.table import OPTIONS

OPTIONS += [
    Option("chunk-size", int, "The size of a page.", setting="watch.chunk_size", is_argument=True,
           helm=HelmValue("watch.chunkSize", COUNT, None, "Objects in a page.")),
    Option("durations", bool, "Measure requests.", setting="metrics.client_durations", is_argument=True,
           helm=HelmValue("monitoring.durations", BOOLEAN, False)),
    Option("manager", str, "The field manager.", setting="name", is_argument=True, affects_rbac=True,
           helm=HelmValue("manager", {"type": "string"}, "")),
]
main()
"""

HANDLERS = """
import opkit

@opkit.startup()
def show(settings):
    print("got", settings.watch.chunk_size, settings.metrics.client_durations, settings.name)

@opkit.reconcile("v1", "configmaps")
def reconcile(): ...
"""

ARGUMENTS = ["--chunk-size=2000000", "--durations", "--manager=blue"]
OPKIT = (sys.executable, "-c", PROGRAM)


@pytest.fixture
def run(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)

    def run(*command, status=0):
        environment = {**os.environ, "KUBECONFIG": os.devnull}
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60)
        assert done.returncode == status, done.stderr
        return done.stderr if status else done.stdout

    return run


def added_arguments(text):
    (deployment,) = (body for body in yaml.safe_load_all(text) if body and body["kind"] == "Deployment")
    arguments = deployment["spec"]["template"]["spec"]["containers"][0]["args"]
    return [argument for argument in arguments if argument.startswith(("--chunk-size", "--durations", "--manager"))]


def test_flags_and_project_keys_reach_the_settings_through_the_deployment(run, tmp_path):
    assert added_arguments(run(*OPKIT, "generate")) == []
    assert added_arguments(run(*OPKIT, "generate", *ARGUMENTS)) == ARGUMENTS
    (tmp_path / "pyproject.toml").write_text('[tool.opkit]\nchunk-size = 2000000\ndurations = true\nmanager = "blue"')
    assert added_arguments(run(*OPKIT, "generate")) == ARGUMENTS
    assert "got 2000000 True blue" in run(*OPKIT, "run", "--embedded", "--until-idle", *ARGUMENTS)


def test_the_chart_documents_validates_and_passes_the_values(run, tmp_path):
    run(*OPKIT, "generate", "helm", "--out=chart", *ARGUMENTS)
    render = (requirements.helm("helm"), "template", "chart")
    assert "watch:\n  # Objects in a page.\n  chunkSize: 2000000\n" in (tmp_path / "chart/values.yaml").read_text()
    assert added_arguments(run(*render)) == ARGUMENTS
    assert added_arguments(run(*render, "--set=watch=null,monitoring.durations=false,manager=")) == []
    assert "--chunk-size=0" in added_arguments(run(*render, "--set=watch.chunkSize=0"))
    assert "chunkSize" in run(*render, "--set=watch.chunkSize=many", status=1)
    assert added_arguments(run(*render, "--set=extraEnv[0].name=OPKIT_RUN_CHUNK_SIZE")) == ARGUMENTS[1:]
    assert "set manager instead" in run(*render, "--set=extraEnv[0].name=OPKIT_RUN_MANAGER", status=1)
