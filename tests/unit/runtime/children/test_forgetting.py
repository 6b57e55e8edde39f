"""Test that the operator keeps no record of deleted children."""

import dataclasses

import pytest

import opkit
from tests.unit.runtime.children.test_shapes import APPS, manifest


def count_records(op):
    children = op._process.operator._internals.manager.runtime.children
    values = [
        getattr(state, field.name) for state in (children, children.applies) for field in dataclasses.fields(state)
    ]
    return sum(len(value) for value in (*values, *children.applies.forced.values()) if isinstance(value, dict))


@pytest.mark.parametrize("selector", [None, "opkit/group"])
@pytest.mark.parametrize("deleted_by", ["the handler", "the owner's deletion"])
def test_deleted_children_leave_no_records(registry, event_injector, selector, deleted_by):
    owns = [opkit.watch("configmaps", label_selector=selector)]

    @opkit.reconcile(APPS, owns=owns, cross_namespace=True, registry=registry)
    async def reconcile(body, cluster):
        name = body.spec["child"]
        outside = {**manifest("ConfigMap", name), "metadata": {"name": name, "namespace": "kube-public"}}
        await cluster.sync([manifest("ConfigMap", name), outside])
        await cluster.apply(manifest("Secret", name), body, force=True)
        for unwatched in await cluster.list("secrets"):
            if unwatched.name != name:
                await cluster.delete("secrets", unwatched.name)

    op = event_injector(registry)
    app = op.add("apps", "a", spec={"child": "first"})
    op.settle()
    before = count_records(op)
    for name in ("second", "third"):
        if deleted_by == "the handler":
            op.modify(app, {"spec": {"child": name}})
        else:
            op.delete(app)
            op.settle()
            app = op.add("apps", "a", spec={"child": name})
        op.settle()
    assert [child.name for child in op.list("configmaps")] == ["third", "third"]
    assert count_records(op) <= before
