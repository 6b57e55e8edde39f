"""Test a status model that is assigned to `patch` after the same run has written the status through `cluster`."""

import pytest
from pydantic import BaseModel, Field

import opkit

pytestmark = pytest.mark.rule("18.5")

BUCKETS = ("example.com", "v1", "buckets")


class Backup(BaseModel):
    name: str | None = None
    is_running: bool | None = Field(None, alias="isRunning")


class Status(BaseModel):
    id: str = ""
    step: int = 0
    state: str | None = None
    pending: bool | None = None
    backup: Backup | None = None


def assign(model, name, value):
    *path, last = name.split(".")
    setattr(getattr(model, path[0]) if path else model, last, value)
    return model


STORED = {"id": "", "state": "ready", "backup": {"name": "daily"}}
PENDING, RUNNING = {"pending": True}, {"backup": {"isRunning": True}}
SAME = {"state": "ready", "backup": Backup(name="daily")}

CASES = {
    "a new model clears": (PENDING, lambda _: Status(**SAME, pending=None), {}),
    "an assignment clears": (PENDING, lambda status: assign(status, "pending", None), {}),
    "a copy clears": (PENDING, lambda status: status.model_copy(update={"pending": None}), {}),
    "a nested assignment clears": (RUNNING, lambda status: assign(status, "backup.is_running", None), {}),
    "a new model sets back": ({"state": "busy"}, lambda _: Status(**SAME), {}),
    "an assignment sets back": ({"state": "busy"}, lambda status: assign(status, "state", "ready"), {}),
    "a default keeps": ({"id": "b0", **PENDING}, lambda _: Status(**SAME), {"id": "b0", **PENDING}),
    "a default that is not stored yet keeps": ({"step": 5}, lambda _: Status(**SAME), {"step": 5}),
    "what was read keeps": ({"id": "b0"}, lambda status: assign(status, "state", "new"), {"id": "b0", "state": "new"}),
    "a copy keeps": (
        {"id": "b0"},
        lambda status: status.model_copy(update=PENDING, deep=True),
        {"id": "b0", **PENDING},
    ),
}


@pytest.mark.parametrize(("written", "model", "expected"), CASES.values(), ids=CASES)
@pytest.mark.full(keep=2)
def test_only_the_fields_that_the_handler_sets_replace_its_write(event_injector, registry, written, model, expected):
    @opkit.reconcile(*BUCKETS, registry=registry)
    async def reconcile(name, status: Status, cluster, patch):
        await cluster.patch_status("buckets", name, None, written)
        patch.status = model(status)

    op = event_injector(registry)
    bucket = op.add("buckets", "b", spec={})
    op.modify_status(bucket, STORED)
    op.drain()
    assert ([call.error for call in op.calls()], op.get(bucket).status) == ([None], STORED | {"step": 0} | expected)
