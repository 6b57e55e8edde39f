"""Test tracing under `opkit run`: how a provider is configured, and that its spans are exported at the exit."""

import json
import os
import re
import subprocess
import sys

import pytest

from opkit.testing import EmbeddedCluster
from tests.integration.cli.test_processes import manifests, running
from tests.integration.cli.test_webhook_server import FILES, PATH, WEBHOOKS
from tests.support import ROOT
from tests.support.client import eventually
from tests.support.transcripts import sources
from tests.support.webhook_process import WebhookProcess

GUIDE = (ROOT / "docs/operations/monitoring.md").read_text()
(RECIPE,) = [one for one in sources(GUIDE, "python") if "set_tracer_provider" in one]

HANDLERS = """
import logging, sys
import kubernetes_asyncio, opkit

@opkit.validate("v1", "secrets", name="check.example.com")
def check():
    logging.getLogger("own").info("checking")

@opkit.reconcile("v1", "configmaps", label_selector="x")
def first(cluster):
    cluster.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}})
    logging.getLogger("own").info("created", extra={"imported": "opentelemetry" in sys.modules})

@opkit.reconcile("v1", "configmaps", label_selector="x")
async def second(api: kubernetes_asyncio.client.ApiClient):
    await kubernetes_asyncio.client.CoreV1Api(api).read_namespace("default")
"""

MANIFEST = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": {"x": "1"}}}


@pytest.fixture
def run(tmp_path):
    """Return a function that runs an operator until it is idle, and returns its spans and its log lines."""

    def run(setup="", **variables):
        (tmp_path / "handlers.py").write_text(HANDLERS + setup)
        (tmp_path / "cm.yaml").write_text(json.dumps(MANIFEST))
        options = ["--embedded", "--apply", "cm.yaml", "--until-idle", "--log-format", "json"]
        environment = {key: value for key, value in os.environ.items() if not key.startswith(("KUBECONFIG", "OTEL_"))}
        done = subprocess.run(
            [sys.executable, "-m", "opkit", "run", "handlers.py", *options],
            cwd=tmp_path,
            env={**environment, **variables},
            capture_output=True,
            text=True,
            timeout=60,
            check=True,
        )
        lines = [json.loads(line) for line in done.stderr.splitlines() if line.startswith("{")]
        return exported(done.stdout), {line["message"]: line for line in lines}

    return run


def exported(output):
    return [json.loads(text) for text in re.findall(r"^\{$.*?^\}$", output, re.S | re.M)]


@pytest.mark.parametrize(
    "setup", [RECIPE, f"@opkit.startup()\ndef start():\n    exec({RECIPE!r})"], ids=["import", "startup"]
)
@pytest.mark.full(keep=1)
def test_the_recipe_exports_spans_that_match_the_logs(run, setup):
    spans, lines = run(setup, OTEL_BSP_SCHEDULE_DELAY="600000")
    roots = {one["context"]["trace_id"][2:]: one["name"] for one in spans if one["parent_id"] is None}
    assert sorted(roots.values()) == ["reconcile first", "reconcile second", "validate check.example.com"]
    assert {(roots[one["context"]["trace_id"][2:]], one["name"]) for one in spans if "{" in one["name"]} == {
        ("reconcile first", "POST /api/v1/namespaces/{namespace}/secrets"),
        ("reconcile second", "GET /api/v1/namespaces/{name}"),
    }
    assert [roots[lines[text]["trace_id"]] for text in ("created", "checking")] == [
        "reconcile first",
        "validate check.example.com",
    ]


def test_opentelemetry_is_not_imported_without_a_provider(run):
    _, lines = run()
    assert lines["created"]["imported"] is False
    assert "trace_id" not in lines["created"]


@pytest.mark.full
def test_the_provider_can_come_from_the_environment(run):
    _, lines = run(OTEL_PYTHON_TRACER_PROVIDER="sdk_tracer_provider")
    assert len(lines["created"]["trace_id"]) == 32


@pytest.mark.full
def test_worker_processes_export_their_spans_after_sigterm(tmp_path, monkeypatch):
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "600000")
    handlers = f'{RECIPE}\nimport opkit\n@opkit.reconcile("v1", "configmaps", label_selector="x")\ndef first(): pass'
    (tmp_path / "objects.yaml").write_text("\n---\n".join(map(json.dumps, [*manifests(0), MANIFEST])))
    with (
        EmbeddedCluster([tmp_path / "objects.yaml"]) as cluster,
        running(tmp_path, cluster.kubeconfig, handlers=handlers) as group,
    ):
        eventually(lambda: group.said("first succeeded"), 60)
        assert not group.said('"name": "reconcile first"')
        group.process.terminate()
        assert group.process.wait(60) == 0
    assert group.said('"name": "reconcile first"')


@pytest.mark.full
def test_the_https_server_traces_its_requests(tmp_path, write_pair, monkeypatch):
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "50")
    write_pair(tmp_path / "certs")
    (tmp_path / "handlers.py").write_text(RECIPE + WEBHOOKS)
    with EmbeddedCluster() as cluster, WebhookProcess(tmp_path, cluster.kubeconfig, *FILES) as replica:
        replica.wait_for()
        replica.review(PATH, tmp_path / "certs" / "tls.crt")
        (span,) = eventually(lambda: exported(replica.log), 30)
    assert (span["name"], span["parent_id"]) == ("validate check.example.com", None)
    assert span["attributes"]["opkit.outcome"] == "success"
