"""Test that a 404 for an unknown path is retried, unlike a 404 for a deleted object."""

import pytest

import opkit

WEBS = ("example.com", "v1", "webs")


@pytest.fixture
def registry():
    registry = opkit.Registry()

    @opkit.reconcile(*WEBS, registry=registry)
    async def reconcile(spec, patch):
        patch.status["n"] = spec.get("n")

    @opkit.finalizer(*WEBS, registry=registry)
    async def clean(name):
        pass

    return registry


@pytest.mark.parametrize("subresource", [None, "status"], ids=["attaching-a-finalizer", "writing-status"])
def test_path_404_on_a_write_is_retried(event_injector, registry, subresource):
    """An API server that is starting may not serve the path yet."""
    op = event_injector(registry)
    op.fail("patch", "webs", subresource).once(status=404)
    web = op.add("webs", "a", spec={"n": 1})
    op.settle()
    assert op.get(web).status == {"n": 1}
    assert op.get(web).metadata["finalizers"] == ["example.com/clean"]


def test_path_404_on_finalizer_removal_is_retried(event_injector, registry):
    op = event_injector(registry)
    web = op.add("webs", "a", spec={"n": 1})
    op.settle()
    op.fail("patch", "webs").once(status=404)
    op.delete(web)
    op.settle()
    assert not op.exists(web)
    assert len(op.calls("clean")) == 1
