"""Test that a patch which could not be sent is delivered before the next handler call."""

import asyncio

import pydantic
import pytest

import opkit
from tests.unit.sharedqueue.group import Group

pytestmark = pytest.mark.rule("7.28")

BUCKETS = ("example.com", "v1", "buckets")


class Status(pydantic.BaseModel):
    id: str | None = None


@pytest.fixture
def made(registry):
    """Declare a handler that creates an external resource and then waits, and return the IDs that it creates."""
    made = []

    @opkit.reconcile(*BUCKETS, registry=registry)
    async def reconcile(status, patch, conditions):
        if not status.get("id"):
            made.append(f"b{len(made)}")
            patch.status.update(id=made[-1], phase="Creating")
            conditions.set("Created", True, "Created")
            await asyncio.sleep(30)

    return made


def in_first_run(op):
    bucket = op.add("buckets", "b", spec={})
    op.advance(1)
    return bucket


FORBIDDEN = 'User "operator" cannot patch resource "buckets/status" in API group "example.com"'

FAULTS = {
    "500": lambda op: op.fail("patch", "buckets", "status").times(4, 500),
    "429": lambda op: op.fail("patch", "buckets", "status").once(429),
    "RBAC": lambda op: op.fail("patch", "buckets", "status").times(3, 403, message=FORBIDDEN),
    "no response": lambda op: op.fail("patch", "buckets", "status").unreachable(3),
    "lost response": lambda op: (op.fail("patch", "buckets", "status").reply_lost(), op.watch("buckets").silence()),
    "failed read": lambda op: (op.fail("patch", "buckets", "status").once(503), op.fail("get").times(3, 503)),
    "lost leadership": lambda op: (op.lose_leadership(), op.advance(60), op.gain_leadership()),
    "shutdown": lambda op: op.restart(),
    "shutdown in a backoff": lambda op: (
        op.fail("patch", "buckets", "status").once(500),
        op.advance(29.1),
        op.restart(),
    ),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_the_id_is_not_forgotten(event_injector, registry, made, fault):
    op = event_injector(registry)
    bucket = in_first_run(op)
    FAULTS[fault](op)
    op.advance(300)
    status = op.get(bucket).status
    assert (made, status["id"], [one["type"] for one in status["conditions"]]) == (["b0"], "b0", ["Created"])


def test_the_id_survives_an_outage_under_leader_election(replicas, registry, made):
    group = replicas(registry, n=2)
    group.advance(30)
    in_first_run(group)
    group.api.down(20)
    group.advance(200)
    assert made == ["b0"]


def test_a_worker_delivers_its_patch_before_another_gets_the_object(registry, made):
    with Group(registry) as op:
        op.start("first")
        in_first_run(op)
        op.fail("patch", "buckets", "status").times(4, 500)
        op.start("second")
        op.advance(29)
        op.processes["first"].operator.stop()
        op.advance(300)
        assert made == ["b0"]


def test_a_standby_does_not_send_it(event_injector, registry, made):
    op = event_injector(registry)
    bucket = in_first_run(op)
    op.lose_leadership()
    op.advance(300)
    op.restart(kill=False)
    assert not op.get(bucket).status


def test_a_newer_value_is_not_overwritten(event_injector, registry, made, caplog):
    op = event_injector(registry)
    bucket = in_first_run(op)
    op.lose_leadership()
    theirs = {"type": "Created", "status": "False", "reason": "Theirs"}
    op.modify_status(bucket, {"phase": "Deleting", "conditions": [theirs]})
    op.gain_leadership()
    op.settle()
    assert op.get(bucket).status == {"id": "b0", "phase": "Deleting", "conditions": [theirs]}
    assert "not sent for status.phase, which changed" in caplog.text


def test_a_change_between_the_read_and_the_delivery_is_not_overwritten(event_injector, registry, made):
    op = event_injector(registry)
    bucket = in_first_run(op)
    op.lose_leadership()
    op.fail("patch", "buckets", "status").delay(5)
    op.gain_leadership()
    op.modify_status(bucket, {"id": "theirs"})
    op.settle()
    assert op.get(bucket).status["id"] == "theirs"


def test_a_recreated_object_does_not_get_it(event_injector, registry, made):
    op = event_injector(registry)
    old = in_first_run(op)
    op.lose_leadership()
    op.delete(old)
    new = op.add("buckets", "b", spec={})
    op.gain_leadership()
    op.settle()
    assert op.get(new).status["id"] == "b1"


def test_a_rejected_patch_does_not_block_the_handler(event_injector, registry, made, caplog):
    op = event_injector(registry)
    bucket = in_first_run(op)
    op.fail("patch", "buckets", "status").once(500).once(422)
    op.settle()
    assert op.get(bucket).status["id"] == "b1" and "is dropped, because the API server rejects it" in caplog.text


@pytest.mark.parametrize("failures", [1, 1000])
def test_a_finalizer_sees_the_id_even_if_it_cannot_be_stored(event_injector, registry, made, failures):
    cleaned = []

    @opkit.finalizer(*BUCKETS, registry=registry)
    async def cleanup(status):
        cleaned.append(status.get("id"))

    op = event_injector(registry)
    bucket = in_first_run(op)
    op.fail("patch", "buckets", "status").times(failures, 500)
    op.delete(bucket)
    op.settle()
    assert cleaned == ["b0"] and not op.exists(bucket)


def test_the_runs_own_earlier_write_is_not_newer(webapps):
    async def reconcile(name, status, patch, cluster):
        if not status:
            await cluster.patch_status("webapps", name, None, {"id": "pending"})
            patch.status["id"] = "b0"
            await asyncio.sleep(30)

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.lose_leadership()
    op.gain_leadership()
    assert op.get(web).status == {"id": "b0"}


@pytest.mark.parametrize("place", ["annotation", "model"])
def test_other_forms_of_a_patch_are_kept_too(webapps, place):
    made = []

    async def reconcile(annotations, status: Status, patch):
        if not (status.id or annotations.get("id")):
            made.append("b0")
            if place == "model":
                patch.status = status
                status.id = "b0"
            else:
                patch.metadata.annotations["id"] = "b0"
            await asyncio.sleep(30)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert made == ["b0"]
