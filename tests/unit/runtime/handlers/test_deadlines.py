"""Test that each handler call has its own timeout, although all share one timer."""

import asyncio

import opkit


def test_calls_with_different_timeouts_each_end_at_their_own(registry, event_injector):
    async def wait(spec):
        await asyncio.sleep(spec["seconds"])

    opkit.reconcile("slows.v1.example.com", timeout=100, registry=registry)(wait)
    opkit.reconcile("fasts.v1.example.com", timeout=10, registry=registry)(wait)
    op = event_injector(registry)
    for kind, name, seconds in [("slows", "a", 500), ("fasts", "b", 1), ("fasts", "c", 500), ("slows", "d", 99)]:
        op.add(kind, name, spec={"seconds": seconds})
        op.advance(3)
    op.advance(100)
    first = {call.name: (call.outcome, round(call.duration)) for call in op.calls() if call.attempt == 1}
    assert first == {"a": ("failure", 100), "b": ("success", 1), "c": ("failure", 10), "d": ("success", 99)}
