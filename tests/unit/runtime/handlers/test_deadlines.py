"""Test that each handler call has its own timeout, although all share one timer."""

import asyncio
import functools

import opkit
from opkit._runtime.handlers.invoker import in_loop_thread, wait_for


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


def test_a_call_that_moves_to_the_event_loop_after_its_timeout_is_cancelled(registry, event_injector):
    loops = []

    def needs_loop(function):
        @functools.wraps(function)
        def wrapper():
            if not in_loop_thread(loops[0]):
                wait_for(asyncio.sleep(20), loops[0])  # blocks the thread in virtual time
            asyncio.get_running_loop()
            return function()

        return wrapper

    @opkit.startup(registry=registry)
    async def note_loop():
        loops.append(asyncio.get_running_loop())

    @opkit.reconcile("configmaps", timeout=10, registry=registry)
    @needs_loop
    async def reconcile():
        await asyncio.sleep(1000)

    op = event_injector(registry)
    op.add("configmaps", "shop")
    op.advance(21)
    first = op.calls()[0]
    assert isinstance(first.error, TimeoutError) and round(first.duration) == 20
