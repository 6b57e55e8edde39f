"""Test when `opkit run --until-idle` exits, and with which status."""

import os
import subprocess
import sys

import pytest

from opkit.testing import EmbeddedCluster
from tests.integration.cli.test_run import DEFINITION

HANDLER = """
import asyncio, itertools, logging, sys
import opkit
calls = itertools.count(1)

@opkit.reconcile("v1", "configmaps", label_selector="x"{options})
async def go(cm):
    {body}
"""

MISSING = "import opkit\n@opkit.reconcile('example.com', 'v1', 'widgets')\nasync def go(widget): ...\n"

MANIFEST = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a, namespace: default, labels: {x: '1'}}\n"


@pytest.fixture
def run(tmp_path):
    """Return a function that runs handlers with `--until-idle`."""

    def run(source, *arguments, embedded=True, manifest=MANIFEST, timeout=40, **environment):
        (tmp_path / "handlers.py").write_text(source)
        (tmp_path / "manifest.yaml").write_text(manifest)
        if embedded:
            arguments = ["--embedded", "--apply", "manifest.yaml", *arguments]
        command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--until-idle", *arguments]
        kept = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
        return subprocess.run(
            command, cwd=tmp_path, env={**kept, **environment}, capture_output=True, text=True, timeout=timeout
        )

    return run


@pytest.mark.parametrize(
    ("options", "body"),
    [
        pytest.param("", "raise opkit.TemporaryError('not yet', delay=2)", id="temporary"),
        pytest.param("", "return opkit.failure('not yet', requeue_after=0.2)", id="failure"),
        pytest.param(", retry=opkit.Retry(initial=0.1, factor=1)", "raise ValueError('not yet')", id="retry"),
        pytest.param(
            ", retry=opkit.Retry(initial=0.05, factor=1)",
            "await asyncio.sleep(0.5)\n    raise ValueError('not yet')",
            id="always-running",
        ),
        pytest.param("", "raise opkit.PermanentError('not yet')", id="permanent"),
        pytest.param("", "raise opkit.TemporaryError('not yet', delay=600)", id="much-later"),
    ],
)
@pytest.mark.full(keep=1)
def test_persistent_failure_exits_with_status_1(run, options, body):
    """Three consecutive failed attempts are enough, whatever the delays."""
    result = run(HANDLER.format(options=options, body=body))
    assert result.returncode == 1
    assert "Failed: default/a is failing: " in result.stdout and "not yet" in result.stdout


def test_success_after_two_failures_exits_with_status_0(run):
    body = "if next(calls) < 3:\n        raise opkit.TemporaryError('not yet', delay=0.5)"
    result = run(HANDLER.format(options="", body=body))
    assert result.returncode == 0 and "Failed" not in result.stdout


@pytest.mark.full
def test_requeue_after_a_success_is_not_awaited(run):
    assert run(HANDLER.format(options="", body="return opkit.success(requeue_after=1)")).returncode == 0


@pytest.mark.full
def test_missing_crd_is_reported_as_a_failure(run):
    result = run(MISSING)
    assert result.returncode == 1
    assert (
        "Failed: the API server does not serve widgets.v1.example.com: apply its CustomResourceDefinition"
        in result.stdout
    )


@pytest.mark.full
def test_newly_applied_crd_is_awaited(run):
    assert run(MISSING, manifest=DEFINITION).returncode == 0


@pytest.mark.full
def test_timeout_names_the_pending_run(run):
    result = run(HANDLER.format(options="", body="raise opkit.TemporaryError('not yet', delay=4.9)"), "--timeout", "8")
    assert result.returncode == 1 and "Failed: not idle within 8 s: go of default/a is due in" in result.stdout


@pytest.mark.full
def test_forbidden_list_is_reported_as_a_failure(run):
    with EmbeddedCluster() as cluster:
        cluster.call(lambda: cluster.faults.fail("list", "configmaps").times(1000, status=403))
        source = HANDLER.format(options="", body="pass")
        result = run(source, embedded=False, KUBECONFIG=str(cluster.kubeconfig))
    assert result.returncode == 1 and "Failed: cannot list configmaps" in result.stdout


def test_timeout_requires_until_idle(tmp_path):
    command = [sys.executable, "-m", "opkit", "run", "handlers.py", "--timeout", "1"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=30)
    assert done.returncode == 2 and "--until-idle" in done.stderr
