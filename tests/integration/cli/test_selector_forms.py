"""Test that the selectors that work with the event injector also work over HTTP."""

from tests.integration.cli.test_until_idle import run  # noqa: F401

HANDLERS = """
import opkit
from kubernetes.client import V1LabelSelector

@opkit.reconcile("configmaps", label_selector="x")
async def reconcile(cluster):
    selectors = [{"x": "1"}, {"matchLabels": {"x": "2"}}, V1LabelSelector(match_labels={"x": "1"}), {}]
    lists = [await cluster.list("configmaps", "default", selector, {"metadata.name": "a"}) for selector in selectors]
    print("found", *map(len, lists))
"""


def test_cluster_list_sends_every_form_as_a_string(run):  # noqa: F811
    assert "found 1 0 1 1" in run(HANDLERS).stdout
