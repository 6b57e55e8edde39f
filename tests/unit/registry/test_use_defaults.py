"""Test that `opkit.use_defaults` is accepted, and changes nothing."""

import pytest

import opkit


@pytest.mark.parametrize("version", ["0.4", "0.5", "0.6"])
def test_the_call_changes_nothing_and_does_not_warn(event_injector, caplog, version):
    with opkit.Registry().as_default() as registry:

        @opkit.reconcile("apps.v1.example.com")
        async def reconcile(settings, patch):
            patch.status["timeout"] = settings.reconcile.timeout

        plan = registry.compile().as_dict()
        opkit.use_defaults(version)
        opkit.use_defaults(version=version, registry=registry)

    assert registry.compile().as_dict() == plan
    op = event_injector(registry)
    app = op.add("apps", "a")
    op.settle()
    assert op.get(app).status["timeout"] == 600
    assert not caplog.records
