"""Test `opkit adopt-from-kopf` on a real server, which evaluates the `test` operations of its patches."""

import click.testing
import pytest

from opkit._cli import main

FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"

pytestmark = pytest.mark.smoke


def test_only_kopf_finalizer_annotations_and_status_are_removed(kube, things, monkeypatch):
    notes = {"kopf.zalando.org/last-handled-configuration": '{"a~/b":1}\n', "example.com/mine": "1"}
    things.create("one", finalizers=["example.com/a", FINALIZER], annotations=notes)
    things.create("two")
    things.patch("one", {"status": {"url": "x", "kopf": {"progress": {"create": {"retries": 1}}}}}, "/status")
    monkeypatch.setenv("KUBECONFIG", str(kube.kubeconfig))
    command = ["adopt-from-kopf", "things.kube.opkit.dev", "-n", things.namespace, "--yes"]
    result = click.testing.CliRunner().invoke(main, command)
    assert (result.exit_code, result.stderr) == (0, "Removed kopf metadata from 1 of 2 objects.\n"), result.output
    found = things.get("one")
    assert found["metadata"]["finalizers"] == ["example.com/a"]
    assert found["metadata"]["annotations"] == {"example.com/mine": "1"}
    assert found["status"] == {"url": "x"}
    things.patch("one", {"metadata": {"finalizers": None}})
