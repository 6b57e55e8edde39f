"""Produce the records about finalizers: their field manager, and the annotation `opkit/cleanups`."""

import opkit
from opkit.testing import FakeEventInjector
from tests.compat.objects import WIDGETS, dump

KOPF_FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"

# With a selector, the field manager of a finalizer has a hash of it.
SELECTORS = {
    "labels": {"label_selector": "tier=web, team in (a)"},
    "fields": {"field_selector": "metadata.name=fields"},
}


def selecting_operator():
    """Return an operator with a finalizer, and a controller for each of `SELECTORS`."""
    registry = opkit.Registry()
    for name, selector in SELECTORS.items():
        opkit.reconcile(*WIDGETS, controller=name, registry=registry, **selector)(lambda: None)

    @opkit.finalizer(*WIDGETS, registry=registry)
    async def drop_records(): ...

    return registry


def record_selected():
    with FakeEventInjector(selecting_operator()) as op:
        op.add("widgets", "labels", labels={"tier": "web", "team": "a"})
        op.add("widgets", "fields")
        op.settle()
        return dump(op, "widgets")


def migrated_operator(failing=()):
    """Return an operator with two finalizers, of which the second fails for the objects named in `failing`."""
    with opkit.Registry().as_default() as registry:

        @opkit.reconcile(*WIDGETS)
        async def reconcile(): ...

        @opkit.finalizer(*WIDGETS)
        async def drop_records(): ...

        @opkit.finalizer(*WIDGETS, name="example.com/backup")
        async def back_up(name):
            return opkit.failure("not yet") if name in failing else None

    return registry


def record_cleanups():
    """Return terminating objects that have only kopf's finalizer: one is cleaned up, and one only partly."""
    with FakeEventInjector(migrated_operator(failing=["partly"])) as op:
        with op.burst():
            for name in ("done", "partly"):
                op.delete(op.add("widgets", name, finalizers=[KOPF_FINALIZER]))
        op.drain()
        return dump(op, "widgets")
