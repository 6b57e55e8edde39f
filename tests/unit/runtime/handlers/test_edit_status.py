"""Test that `patch.edit_status` writes what a handler changes, and erases nothing else."""

import asyncio
import dataclasses
import datetime
import uuid
from typing import Annotated, Literal, TypedDict

import pytest
from pydantic import BaseModel, Field

import opkit

pytestmark = pytest.mark.rule("18.8")


class Backup(BaseModel):
    name: str | None = None
    is_running: bool = Field(False, alias="isRunning")


class Status(BaseModel):
    phase: Literal["Pending", "Migrating", "Running"] = "Pending"
    version: str | None = None
    since: datetime.datetime | None = None
    backup: Backup | None = None
    history: list[Backup] | None = None
    keys: dict[str, str] | None = None
    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


class ValidatedStatus(Status, validate_assignment=True):
    pass


@dataclasses.dataclass
class DataStatus:
    phase: str = "Pending"
    version: str | None = None


RUNNING = {"phase": "Running", "version": "16", "unknown": 1}


@pytest.fixture
def status_after(webapps):
    """Return a function that runs a handler once for an object with a status, and returns the status afterward."""

    def run(handler, stored=None, **options):
        op = run.op = webapps(handler, **options)
        app = op.add("webapps", "a", status=stored)
        op.drain()
        return op.get(app).status

    return run


@pytest.mark.parametrize("model", [Status, ValidatedStatus, DataStatus])
@pytest.mark.parametrize("error", [None, RuntimeError(), opkit.Throttled(delay=5), asyncio.CancelledError()], ids=repr)
@pytest.mark.full(keep=4)
def test_only_the_edited_field_changes_however_the_handler_ends(status_after, model, error, caplog):
    def reconcile(patch):
        patch.edit_status(model).phase = "Migrating"
        if error:
            raise error

    assert status_after(reconcile, RUNNING) == RUNNING | {"phase": "Migrating"}
    assert "edit_status(" not in "".join(caplog.messages)


def test_an_edit_survives_lost_leadership(webapps):
    seen = []

    async def reconcile(patch):
        status = patch.edit_status(Status)
        seen.append(status.version)
        status.version = "16"
        await asyncio.sleep(60)

    op = webapps(reconcile)
    op.add("webapps", "a")
    op.lose_leadership()
    op.gain_leadership()
    op.settle()
    assert seen == [None, "16"]


def test_defaults_are_stored_once_beside_the_conditions(status_after):
    class Generated(Status):
        token: uuid.UUID = Field(default_factory=uuid.uuid4)

    async def reconcile(patch, conditions):
        assert patch.edit_status(Generated) is patch.edit_status(Generated)
        patch.edit_status(Generated).version = "16"
        conditions.set("Ready", True, "Running")

    assert status_after(reconcile).keys() == {"phase", "version", "token", "conditions"}
    status_after.op.restart()
    status_after.op.settle()
    assert len(status_after.op.writes()) == 1


def test_nested_edits_keep_what_the_model_lacks(status_after):
    daily = {"name": "daily", "isRunning": False, "unknown": 1}

    async def reconcile(patch):
        status = patch.edit_status(Status)
        status.version = None
        status.backup.is_running = True
        status.history.insert(0, Backup(name="new"))
        del status.keys["old"]

    stored = {"version": "16", "backup": daily, "history": [daily], "keys": {"old": "1", "kept": "2"}}
    assert status_after(reconcile, stored) == {
        "phase": "Pending",
        "backup": daily | {"isRunning": True},
        "history": [{"name": "new", "isRunning": False}, daily],
        "keys": {"kept": "2"},
    }


def test_a_typed_dict_is_edited_by_key(status_after):
    class Keys(TypedDict, total=False):
        phase: str
        version: str

    async def reconcile(patch):
        status = patch.edit_status(Keys)
        status["phase"] = status.pop("version")

    assert status_after(reconcile, RUNNING) == {"phase": "16", "unknown": 1}


@pytest.mark.parametrize(("edits", "phase"), [({}, "FromNewerRelease"), ({"phase": "Pending"}, "Pending")])
@pytest.mark.parametrize("since", [{}, {"since": "2026-01-01T00:00:00"}], ids=["", "naive time"])
def test_an_invalid_value_stays_until_it_is_assigned(status_after, edits, phase, since):
    async def reconcile(patch):
        for name, value in {"version": "17", **edits}.items():
            setattr(patch.edit_status(Status), name, value)

    assert status_after(reconcile, {"phase": "FromNewerRelease", **since}) == {"phase": phase, "version": "17", **since}
    assert status_after.op.calls()[0].error is None


@pytest.mark.parametrize("model", [Status, ValidatedStatus])
def test_only_an_assignment_undoes_a_write_of_the_run(status_after, model):
    async def reconcile(name, patch, cluster):
        status = patch.edit_status(model)
        written = {"phase": "Migrating", "version": None, "backup": {"isRunning": True}}
        await cluster.patch_status("webapps", name, None, written)
        status.phase = "Running"
        status.backup.is_running = False

    expected = {"phase": "Running", "backup": {"isRunning": False}}
    assert status_after(reconcile, expected | {"version": "16"}) == expected


def test_no_default_replaces_what_another_client_wrote_during_the_run(webapps):
    async def reconcile(patch):
        patch.edit_status(Status).version = "16"
        await asyncio.sleep(10)

    op = webapps(reconcile)
    app = op.add("webapps", "a")
    op.advance(1)
    op.modify_status(app, {"phase": "Running"})
    op.settle()
    assert op.get(app).status == {"phase": "Running", "version": "16"}


@pytest.mark.parametrize("edits_first", [True, False])
def test_the_id_of_an_external_resource_stays(status_after, edits_first):
    class Bucket(BaseModel):
        id: str = ""
        seen: str = ""

    async def reconcile(patch, external):
        if edits_first:
            patch.edit_status(Bucket)
        await external.create_once("id", lambda token: "b0")
        status = patch.edit_status(Bucket)
        status.seen = status.id

    assert status_after(reconcile) == {"id": "b0", "seen": "" if edits_first else "b0"}


def test_the_later_of_a_model_edit_and_a_dict_edit_wins(status_after):
    async def reconcile(patch):
        patch.status["phase"] = "Migrating"
        status = patch.edit_status(DataStatus)
        patch.status["seen"] = status.phase
        status.phase = "Running"
        status.version = "17"
        patch.status = {"version": "18"}
        patch.status = status

    assert status_after(reconcile, RUNNING) == RUNNING | {"version": "18", "seen": "Migrating"}


@pytest.mark.parametrize("value", [datetime.datetime.fromisoformat("2026-01-01"), object()], ids=["naive", "object"])
def test_a_value_that_is_not_json_fails_the_run_and_loses_no_other(status_after, value):
    async def reconcile(patch):
        status = patch.edit_status(Status)
        status.version = "17"
        status.since = value

    assert status_after(reconcile, RUNNING) == RUNNING | {"version": "17"}
    assert "status.since" in str(status_after.op.calls()[0].error)


def test_a_finalizer_and_a_webhook_edit_the_status(webapps, registry):
    async def cleanup(patch):
        patch.edit_status(Status).phase = "Migrating"
        return opkit.success(requeue_after=60)

    @opkit.mutate("webapps.v1.example.com", subresource="status", registry=registry)
    def complete(patch):
        if (status := patch.edit_status(Status)).phase == "Migrating":
            status.version = "17"

    op = webapps(finalizers=[cleanup])
    app = op.add("webapps", "a", status=RUNNING)
    op.drain()
    op.delete(app)
    op.drain()
    assert op.get(app).status == RUNNING | {"phase": "Migrating", "version": "17"}


class Required(BaseModel):
    url: str
    phase: str = ""


class Frozen(Status, frozen=True):
    pass


@pytest.mark.parametrize("stored", [None, RUNNING])
@pytest.mark.parametrize(
    ("classes", "message"),
    [
        ([Required], "requires url, .* give each field of Required a default"),
        ([Frozen], "remove frozen=True"),
        ([Status()], "takes the class"),
        ([dict], "not dict"),
        ([Status, DataStatus], "pass the same class"),
    ],
)
def test_a_class_that_cannot_be_used_is_reported_with_the_fix(stored, classes, message):
    patch = opkit.Patch(stored={"status": stored})
    with pytest.raises(TypeError, match=message):
        list(map(patch.edit_status, classes))


APPROVED = {"type": "Approved", "status": "True", "reason": "ByHand"}
ODD_CONDITIONS = {
    "no reason": {"type": "Approved", "status": "True"},
    "only a type": {"type": "Approved"},
    "no type": {"status": "True", "reason": "ByHand"},
    "boolean": APPROVED | {"status": True},
    "numbers": APPROVED | {"reason": 5, "lastTransitionTime": 1},
    "generation": APPROVED | {"observedGeneration": "first"},
}


@pytest.mark.parametrize("theirs", ODD_CONDITIONS.values(), ids=ODD_CONDITIONS)
def test_an_odd_condition_of_another_writer_blocks_no_edit(status_after, theirs):
    def reconcile(patch, status: Status):
        patch.edit_status(Status).version = f"16 beside {len(status.conditions)}"

    expected = {"phase": "Pending", "version": "16 beside 1", "conditions": [theirs]}
    assert status_after(reconcile, {"conditions": [theirs]}) == expected


def test_a_condition_without_a_reason_stays_as_it_is_beside_a_new_one(status_after):
    theirs = ODD_CONDITIONS["no reason"]

    def reconcile(patch):
        patch.edit_status(Status).conditions.append(opkit.Condition("Ready", "True", "Done"))

    first, second = status_after(reconcile, {"conditions": [theirs]})["conditions"]
    assert first == theirs and second["type"] == "Ready"
