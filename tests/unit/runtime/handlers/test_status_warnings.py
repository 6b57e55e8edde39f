"""Test the warnings about a partial status model, and about edits of a handler's own copy of the status."""

import dataclasses
import operator
import re
import uuid

import pytest
from pydantic import BaseModel, Field

import opkit


class Member(BaseModel):
    role: str = "replica"
    lag: int = 0


class Status(BaseModel):
    phase: str = "Pending"
    running_version: str | None = Field(None, alias="runningVersion")
    backups: list[str] = []
    leader: Member = Member()
    members: dict[str, Member] = {}
    token: str = Field(default_factory=lambda: str(uuid.uuid4()))


@dataclasses.dataclass
class DataStatus:
    phase: str = "Pending"
    version: str | None = None


@pytest.fixture
def warned(event_injector, registry, caplog):
    """Return a function that runs the handlers for two objects with a status, and returns the logged fields."""

    def run(stored):
        op = event_injector(registry)
        for name in "ab":
            op.add("dbs", name, status=stored)
        op.drain()
        assert [call.error for call in op.calls() if call.error] == []
        return [re.search(r" status\.([\w.*]+)", text)[1] for text in caplog.messages if "patch.edit_status(" in text]

    return run


def with_backup():
    status = Status()
    status.backups.append("new")
    return status


@pytest.mark.parametrize(
    ("stored", "make", "fields"),
    [
        ({"runningVersion": "16", "phase": "Running"}, lambda: Status(phase="Migrating"), ["runningVersion"]),
        ({"phase": "Running", "backups": ["old"], "token": "t"}, Status, ["phase", "backups", "token"]),
        ({"leader": {"role": "primary"}}, Status, ["leader"]),
        ({"leader": {"role": "primary"}}, lambda: Status(leader=Member(lag=1)), ["leader.role"]),
        ({"members": {"x": {"lag": 1}}}, Status, ["members"]),
        ({"members": {"x": {"lag": 1}}}, lambda: Status(members={"x": Member()}), ["members.*.lag"]),
        ({"version": "16", "phase": "Running"}, lambda: DataStatus(phase="Migrating"), ["version"]),
        ({"runningVersion": "16", "phase": "Running"}, lambda: Status(phase="Pending", runningVersion=None), []),
        ({"members": {"x": {"lag": 1}}}, lambda: Status(members={}), []),
        ({"backups": ["old"]}, with_backup, []),
        ({"phase": "Pending", "leader": {}, "unknown": 1}, Status, []),
        (None, Status, []),
    ],
)
@pytest.mark.full(keep=3)
def test_a_default_that_erases_a_value_is_logged_once(registry, warned, stored, make, fields):
    @opkit.reconcile("dbs.v1.example.com", registry=registry)
    async def reconcile(patch):
        patch.status = make()

    assert warned(stored) == fields


@pytest.mark.parametrize("has_class", [True, False])
@pytest.mark.parametrize(
    "write",
    [
        lambda patch, dump: setattr(patch, "status", dump),
        lambda patch, dump: patch.status.update(dump),
        lambda patch, dump: patch.status.update(**dump),
        lambda patch, dump: setattr(patch, "status", operator.ior(patch.status, dump)),
        lambda patch, dump: operator.setitem(patch, "status", dump),
        lambda patch, dump: patch.update(status=dump),
    ],
)
@pytest.mark.parametrize(
    ("model", "dump", "fields"),
    [
        (Status, Status().model_dump(), ["phase"]),
        (Status, Status(phase="Migrating").model_dump(mode="json", by_alias=True), ["runningVersion"]),
        (DataStatus, dataclasses.asdict(DataStatus(phase="Migrating")), ["version"]),
        (Status, {"phase": "Pending", "runningVersion": None}, []),
    ],
)
@pytest.mark.full(keep=2)
def test_a_default_in_a_dump_that_erases_a_value_is_logged_once(
    registry, warned, has_class, write, model, dump, fields
):
    @opkit.resource("dbs.v1.example.com", registry=registry if has_class else opkit.Registry())
    class Db(opkit.Object):
        status: model | None = None

    @opkit.reconcile(Db if has_class else "dbs.v1.example.com", registry=registry)
    async def reconcile(patch):
        write(patch, dict(dump))

    assert warned({"phase": "Running", "runningVersion" if model is Status else "version": "16"}) == fields


def sets_each_field(status: DataStatus, patch):
    patch.status["phase"] = "Pending"
    patch.status["version"] = None


def clears_after_an_update(patch):
    patch.status.update(dataclasses.asdict(DataStatus(phase="Running")))
    patch.status["version"] = None


def dumps_the_edited_status(status: DataStatus, patch):
    status.version = None
    patch.status = dataclasses.asdict(status)


@pytest.mark.parametrize("handler", [sets_each_field, clears_after_an_update, dumps_the_edited_status])
def test_a_field_that_is_cleared_on_purpose_is_not_logged(registry, warned, handler):
    opkit.reconcile("dbs.v1.example.com", registry=registry)(handler)
    assert warned({"phase": "Running", "version": "16"}) == []


async def edits_dict(status):
    status["phase"] = "Running"


async def edits_body(body, patch):
    body.status["phase"] = "Running"
    patch.status["other"] = 1


def edits_model(status: Status):
    status.phase = "Running"


async def assigns_dict(status, patch):
    status["phase"] = "Running"
    patch.status = status


async def assigns_copy(status: Status, patch):
    status.phase = "Running"
    patch.status = status.model_copy()


async def writes_itself(name, status, cluster):
    status["phase"] = "Running"
    await cluster.patch_status("dbs", name, None, status)


async def only_reads(body, status: Status):
    body.pop("status", None)


@pytest.mark.parametrize("stored", [None, {"phase": "Pending"}])
@pytest.mark.parametrize("handler", [edits_dict, edits_body, edits_model])
@pytest.mark.full(keep=2)
def test_a_dropped_edit_is_logged_once_for_each_controller(registry, warned, handler, stored):
    for name in ("first", "second"):
        opkit.reconcile("dbs.v1.example.com", controller=name, label_selector=f"!{name}", registry=registry)(handler)
    assert warned(stored) == ["phase", "phase"]


@pytest.mark.parametrize("stored", [None, {"phase": "Pending"}])
@pytest.mark.parametrize("handler", [assigns_dict, assigns_copy, writes_itself, only_reads])
@pytest.mark.full(keep=3)
def test_an_edit_that_is_written_is_not_logged(registry, warned, handler, stored):
    opkit.reconcile("dbs.v1.example.com", registry=registry)(handler)
    assert warned(stored) == []


def test_nested_edits_of_a_typed_object_are_logged(registry, warned):
    @opkit.resource("dbs.v1.example.com", registry=registry)
    class Db(opkit.Object):
        status: Status | None = None

    @opkit.reconcile(Db, registry=registry)
    async def reconcile(db: Db, patch):
        patch.edit_status(Status).phase = "Running"
        db.status.backups.append("new")
        db.status.leader.lag = 5

    assert warned({"phase": "Pending"}) == ["backups", "leader.lag"]
