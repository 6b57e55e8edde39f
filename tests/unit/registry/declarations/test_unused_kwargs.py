"""Check that handlers with an unused `**_` work, although opkit builds every argument for them."""

import pytest

import opkit
from tests.unit.sharedqueue.group import Group

pydantic = pytest.importorskip("pydantic")

WEBS = ("example.com", "v1", "webs")


class Spec(pydantic.BaseModel):
    size: int


@pytest.fixture
def registry():
    return opkit.Registry()


@pytest.fixture(params=["async", "thread"])
def seen(request, registry):
    """Declare a typed controller with a finalizer, a mapper and a poll, and return the calls of its handlers."""
    calls = []

    @opkit.resource(*WEBS, registry=registry)
    class Web(opkit.Object):
        spec: Spec

    def in_thread(web: Web, spec: Spec, **_):
        calls.append((web.name, spec.size))

    async def in_loop(web: Web, spec: Spec, **_):
        calls.append((web.name, spec.size))

    handler = in_loop if request.param == "async" else in_thread
    opkit.reconcile(Web, owns=["secrets"], registry=registry)(handler)

    @opkit.finalizer(Web, registry=registry)
    def clean_up(name, **_):
        calls.append((name, "finalized"))

    @opkit.secondary("configmaps", of=Web, registry=registry)
    def by_label(labels, **_):
        return labels.get("web", ())

    @opkit.poll(of=Web, interval=1000, each=True, registry=registry)
    def constant(**_):
        return 1

    return calls


def check_lifecycle(op, seen):
    web = op.add("webs", "one", spec={"size": 3})
    op.advance(10)
    assert set(seen) == {("one", 3)}
    seen.clear()
    op.add("configmaps", "child", labels={"web": "one"})
    op.advance(10)
    assert seen == [("one", 3)]
    op.delete(web)
    op.advance(10)
    assert seen == [("one", 3), ("one", "finalized")]
    assert op.list("webs") == []


def test_handlers_run_with_the_in_memory_queue(event_injector, registry, seen):
    check_lifecycle(event_injector(registry), seen)


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("role", ["watch", "all"])
def test_handlers_run_with_a_shared_queue_and_a_worker(registry, seen, role):
    with Group(registry, role=role) as group:
        group.start("worker")
        check_lifecycle(group, seen)


def test_worker_does_not_list_secondary_resources_for_unused_kwargs(registry, seen):
    with Group(registry) as group:
        group.start("worker")
        group.advance(10)
        for resource in ("secrets", "configmaps"):
            group.fail("list", resource).once()
        check_lifecycle(group, seen)
        for resource in ("secrets", "configmaps"):
            assert group._faults.take("list", resource, None).error is not None
