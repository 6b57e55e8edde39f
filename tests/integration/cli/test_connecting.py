"""Test selecting a cluster with `--kubeconfig` and `--context`."""

import os
import subprocess
import sys

import pytest
import yaml

from opkit.testing import EmbeddedCluster

HANDLERS = "import opkit\n@opkit.reconcile('v1', 'namespaces')\nasync def go(namespace): ...\n"


@pytest.fixture
def run(tmp_path):
    (tmp_path / "handlers.py").write_text(HANDLERS)

    def run(*arguments, **environment):
        kept = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
        return subprocess.run(
            [sys.executable, "-m", "opkit", "run", "handlers.py", *arguments],
            cwd=tmp_path,
            capture_output=True,
            env={**kept, "HOME": str(tmp_path / "nobody"), **environment},
            text=True,
            timeout=60,
        )

    return run


@pytest.fixture(scope="module")
def cluster():
    with EmbeddedCluster() as cluster:
        yield cluster


def with_contexts(cluster, path):
    """Write a kubeconfig with an unreachable current context and a working one named `right`."""
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    (context,) = config["contexts"]
    config["clusters"].append({"name": "nowhere", "cluster": {"server": "http://127.0.0.1:9"}})
    wrong = {"name": "wrong", "context": {"cluster": "nowhere", "user": context["context"]["user"]}}
    config.update({"contexts": [{**context, "name": "right"}, wrong], "current-context": "wrong"})
    path.write_text(yaml.safe_dump(config))


def test_kubeconfig_option_overrides_the_environment(run, cluster):
    result = run("--kubeconfig", str(cluster.kubeconfig), "--until-idle", KUBECONFIG="/nowhere")
    assert result.returncode == 0 and "kube-system" in result.stdout


@pytest.mark.full
def test_context_option_overrides_the_current_context(run, cluster, tmp_path):
    with_contexts(cluster, tmp_path / "config")
    result = run("--kubeconfig", "config", "--context", "right", "--until-idle")
    assert result.returncode == 0 and "kube-system" in result.stdout
    assert run("--context", "right", "--until-idle", KUBECONFIG="config").returncode == 0


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["--kubeconfig", "nofile"], "no such file: nofile"),
        (["--kubeconfig", "config", "--context", "nope"], "no context named 'nope'"),
        (["--context", "right"], "does not exist"),
        (["--kubeconfig", ""], "--kubeconfig is empty"),
        (["--kubeconfig", "handlers.py"], "not YAML"),
        (["--kubeconfig", "config", "--embedded"], "can't be combined with --embedded"),
    ],
    ids=str,
)
@pytest.mark.full(keep=2)
def test_invalid_kubeconfig_or_context_is_a_usage_error(run, cluster, tmp_path, arguments, said):
    with_contexts(cluster, tmp_path / "config")
    result = run(*arguments)
    assert result.returncode == 2 and said in result.stderr and result.stderr.count("\n") == 1


def test_version_option_matches_the_version_command(run, opkit_command):
    assert opkit_command("--version").stdout == opkit_command("version").stdout
