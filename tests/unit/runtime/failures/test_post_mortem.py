"""Test that opkit's own tests can inspect the variables of its frames."""

import traceback

import opkit


def test_the_frames_of_opkit_keep_their_variables(event_injector, registry):
    @opkit.reconcile("widgets.v1.example.com", registry=registry)
    async def reconcile(cluster):
        await cluster.get("secrets", "missing")

    op = event_injector(registry)
    op.add("widgets", "shop")
    op.drain()
    frames = [frame for frame, _ in traceback.walk_tb(op.calls()[0].error.__traceback__)]
    assert any(frame.f_locals.get("name") == "missing" for frame in frames)
