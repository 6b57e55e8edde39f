"""Provide a private registry, a virtual-time event loop and an operator factory for the runtime tests."""

import asyncio
import contextlib

import pytest

import opkit
from tests.support.internals import VirtualLoop
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.sharedqueue.group import Group


@pytest.fixture
def registry():
    """Return an empty registry private to the test."""
    return opkit.Registry()


@pytest.fixture
def loop():
    """Yield a virtual-time event loop, and cancel its remaining tasks afterwards."""
    loop = VirtualLoop()
    yield loop
    for _ in range(10):
        for task in asyncio.all_tasks(loop):
            task.cancel()
        loop.run_now()
    assert not asyncio.all_tasks(loop), "a task survives its cancellation"
    loop.close()


async def nothing():
    """Succeed without doing anything."""


WEBAPPS = ("example.com", "v1", "webapps")


@pytest.fixture
def webapps(registry, event_injector):
    """
    Return a factory: `op = webapps(reconcile, delete=..., finalizers=[...], settings=..., **options)`.

    Handlers are identified by their function names.
    """

    def make(reconcile=nothing, *, delete=None, finalizers=(), settings=None, resource=WEBAPPS, **options):
        opkit.reconcile(*resource, registry=registry, **options)(reconcile)
        if delete is not None:
            opkit.delete(*resource, registry=registry)(delete)
        for order, finalizer in enumerate(finalizers):
            opkit.finalizer(*resource, name=f"example.com/{finalizer.__name__}", order=order, registry=registry)(
                finalizer
            )
        return event_injector(registry, settings)

    return make


@pytest.fixture
def outcomes():
    """Return a function that lists the outcomes of an operator's calls as strings."""
    return lambda op, *args: [str(call.outcome) for call in op.calls(*args)]


@pytest.fixture(params=["alone", "cold shards", "workers"])
def start(request, event_injector, replicas):
    """Return a function that runs a registry in one of the ways of deploying an operator."""
    with contextlib.ExitStack() as stack:

        def start(registry):
            if request.param == "alone":
                return event_injector(registry)
            if request.param == "cold shards":
                group = replicas(registry, n=2, settings=sharded(cache_all_shards=False))
            else:
                group = stack.enter_context(Group(registry))
                group.start("worker")
            group.advance(30)
            return group

        yield start
