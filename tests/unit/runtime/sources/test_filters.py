"""Test the event filters of `@opkit.references` and `opkit.watch`."""

import pytest

import opkit
from tests.unit.runtime.sources.test_references import APPS, relabel, seen, triggered_by
from tests.unit.runtime.sources.test_select import add_app, declare

REJECTING = {
    "on_add": lambda body: False,
    "on_update": lambda new, old: False,
    "on_delete": lambda body: False,
    "generic": lambda body: False,
}


@pytest.mark.parametrize("option", REJECTING)
@pytest.mark.parametrize("place", ["references", "watch in references", "watch in secondary", "watch in owns"])
@pytest.mark.full(keep=4)
def test_a_filter_rejects_its_own_events(event_injector, registry, place, option):
    filters = {option: REJECTING[option]}
    watch = opkit.watch("secrets", **filters)
    if place == "references":
        opkit.references("secrets", of=APPS, registry=registry, **filters)(lambda: "x")
    elif place == "watch in references":
        opkit.references(watch, of=APPS, registry=registry)(lambda: "x")
    elif place == "watch in secondary":
        opkit.secondary(watch, of=APPS, registry=registry)(lambda: "a")
    opkit.reconcile(*APPS, owns=[watch] if place == "watch in owns" else [], registry=registry)(lambda: None)

    op = event_injector(registry)
    owner = {"apiVersion": "example.com/v1", "kind": "App", "name": "a", "uid": op.get(add_app(op)).uid}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "x", "ownerReferences": [owner]}}
    events = {
        "on_add": lambda: op.add(secret),
        "on_update": lambda: relabel(op, "x", 1),
        "on_delete": lambda: op.delete(("secrets", "x")),
    }
    rejected = [name for name, event in events.items() if not triggered_by(op, event)]
    assert rejected == (list(events) if option == "generic" else [option])
    assert f"filter     {option.removeprefix('on_')}: " in str(registry.compile())


def test_an_update_filter_hides_neither_a_new_match_nor_a_former_one(event_injector, registry):
    op = event_injector(declare(registry, on_update=REJECTING["on_update"]))
    for name, selector in {"a": "n=1", "b": "n=2", "both": "n"}.items():
        add_app(op, {"selector": selector}, name=name)
    op.add("secrets", "x", labels={"n": "1"})
    assert triggered_by(op, lambda: relabel(op, "x", 2)) == ["a", "b"]
    op.trigger(("apps", "both"))
    op.settle()
    assert seen(op, "both") == ["default/x=2"]


@pytest.mark.parametrize("propagation", ["background", "foreground"])
def test_a_filter_does_not_delay_the_deletion_of_an_owner(event_injector, registry, propagation):
    owned = opkit.watch("secrets", generic=REJECTING["generic"])

    @opkit.reconcile(*APPS, owns=[owned], cross_namespace=True, registry=registry)
    async def reconcile(cluster):
        names = [{"name": "x", "namespace": namespace} for namespace in ("default", "kube-public")]
        await cluster.sync([{"apiVersion": "v1", "kind": "Secret", "metadata": name} for name in names])

    op = event_injector(registry)
    app = add_app(op)
    op.settle()
    op.delete(app, propagation=propagation)
    op.advance(10)
    assert not op.exists(app) and not op.list("secrets")
