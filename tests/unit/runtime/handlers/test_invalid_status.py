"""Test that a stored status that fails validation keeps its valid fields, and is reported once."""

import dataclasses
import datetime
import enum
import logging
from typing import Annotated, Literal, TypedDict

import pydantic
import pytest
from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

import opkit
from opkit._crd import status as stored_status
from opkit._crd.objects import as_json

pytestmark = pytest.mark.rule("18.4")

BUCKETS = ("example.com", "v1", "buckets")
State = Literal["creating", "ready"]
OLD = {"id": "first", "state": "provisioning"}


class Rule(BaseModel):
    name: str
    days: int = 1


class Status(BaseModel):
    id: str | None = None
    state: State | None = None


class Wide(Status):
    size: int = 0
    rule: Rule | None = None
    rules: list[Rule] = []
    zones: list[str] = []
    usage: dict[str, int] = {}


class Required(BaseModel):
    id: str
    state: State


class Closed(Status):
    model_config = ConfigDict(extra="forbid")


class Tier(enum.Enum):
    HOT = "hot"


class Strict(Status):
    model_config = ConfigDict(strict=True)
    tier: Tier
    since: datetime.date | None = None
    size: int = 0


class Aliased(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel)
    bucket_id: int | None = None
    last_state: State


class Checked(Status):
    size: int = 0

    @pydantic.model_validator(mode="before")
    @classmethod
    def rename(cls, stored):
        return {"id" if key == "bucket" else key: one for key, one in stored.items()}

    @pydantic.field_validator("size")
    @classmethod
    def is_even(cls, size):
        if size % 2:
            raise (KeyError if size < 0 else ValueError)(f"{size} is odd")
        return size

    @pydantic.model_validator(mode="after")
    def has_size(self):
        if self.state == "ready" and not self.size:
            raise ValueError(f"{self.id} has no size")
        return self


class Disk(BaseModel):
    kind: Literal["disk"]
    disk: Rule
    state: State


class Tape(BaseModel):
    kind: Literal["tape"]


class Stored(Status):
    media: list[Annotated[Disk | Tape, Field(discriminator="kind")]] = []


@dataclasses.dataclass(frozen=True)
class Record:
    id: str
    state: State
    zones: list[str] = dataclasses.field(default_factory=list)


class Mapped(TypedDict, total=False):
    id: str
    state: State


@opkit.resource(*BUCKETS, registry=opkit.Registry())
class Bucket(opkit.Object):
    status: Required | None = None


@pytest.fixture
def run(registry, event_injector):
    """Return a function that reconciles an object with a stored status, under a schemaless CRD."""

    def run(reconcile, stored, **options):
        opkit.reconcile(*BUCKETS, registry=registry, **options)(reconcile)
        op = event_injector(registry)
        op.add("buckets", "b", spec={}, status=stored)
        op.drain()
        return op

    return run


def warnings(caplog):
    return [one.getMessage() for one in caplog.records if one.levelno == logging.WARNING and "status of" in one.msg]


DISK = {"kind": "disk", "disk": {"name": "a", "days": 1}}


@pytest.mark.parametrize(
    ("model", "stored", "received"),
    [
        (Status, OLD, {"id": "first"}),
        (Status, {"state": "provisioning"}, {}),
        (Required, OLD, {"id": "first"}),
        (Required, {"id": "first"}, {"id": "first"}),
        (Record, OLD, {"id": "first", "zones": []}),
        (Mapped, OLD, {"id": "first"}),
        (Closed, {"id": "first", "other": {"a": 1}}, {"id": "first"}),
        (Strict, {**OLD, "tier": "hot", "size": "2"}, {"id": "first", "tier": "hot", "size": 0}),
        (Strict, {**OLD, "since": "2030-01-01"}, {"id": "first", "since": "2030-01-01", "size": 0}),
        (Aliased, {"bucketId": 7, "lastState": "old"}, {"bucketId": 7}),
        (Checked, {"id": "first", "size": 3}, {"id": "first", "size": 0}),
        (Checked, {"id": "first", "size": -3}, {"id": "first", "size": -3}),
        (Checked, {"bucket": "first", "state": "ready"}, {"id": "first", "state": "ready", "size": 0}),
        (
            Wide,
            {
                "rule": {"name": "a", "days": "x"},
                "rules": [3, {"name": "b"}],
                "zones": [1, "a", 2],
                "usage": {"a": "x", "b": 1},
            },
            {
                "size": 0,
                "rule": {"name": "a", "days": 1},
                "rules": [{"name": "b", "days": 1}],
                "zones": ["a"],
                "usage": {"b": 1},
            },
        ),
        (
            Stored,
            {"media": [{"kind": "film"}, {**DISK, "disk": {"name": "a", "days": "x"}, "state": "old"}]},
            {"media": [DISK]},
        ),
        (Status, {"id": 7, "state": "old"}, {"id": 7}),
        (Aliased, {"bucketId": "b-7", "lastState": "ready"}, {"bucketId": "b-7", "lastState": "ready"}),
        (Rule, {"name": 7}, {"name": 7, "days": 1}),
    ],
)
@pytest.mark.full(keep=3)
def test_handler_receives_the_valid_fields_and_possible_ids(run, caplog, model, stored, received):
    seen = []

    async def reconcile(status: model):
        seen.append(status)

    run(reconcile, stored)
    assert type(seen[0]) is (dict if model is Mapped else model)
    assert as_json(seen) == [received] and len(warnings(caplog)) == 1


def test_every_reader_gets_the_id_and_the_object_is_deletable(run, registry, caplog):
    seen = {}

    async def reconcile(bucket: Bucket, status: Required | None, cluster):
        seen.update(whole=bucket.status, part=status, get=(await cluster.get(Bucket, "b")).status)

    @opkit.finalizer(*BUCKETS, registry=registry)
    def cleanup(bucket: Bucket | None):
        seen["finalizer"] = bucket.status

    @opkit.delete(*BUCKETS, registry=registry)
    def deleted(status: Required | None):
        seen["delete"] = status

    @opkit.poll(of=BUCKETS, interval=5, each=True, registry=registry)
    async def poll(status: Required | None):
        seen["poll"] = status

    op = run(reconcile, OLD)
    op.advance(20)
    op.delete(("buckets", "b"))
    op.drain()
    assert [(one.id, one.state) for one in seen.values()] == [("first", None)] * 6
    assert op.list("buckets") == [] and len(warnings(caplog)) == 1


def test_warning_names_the_paths_once_and_no_values(run, caplog):
    async def reconcile(status: Checked): ...

    op = run(reconcile, {**OLD, "size": 31337}, resync=10)
    op.advance(60)
    (text,) = warnings(caplog)
    assert "default/b fails validation at status.state, status.size. " in text and "valid fields are kept" in text
    assert not any(value in caplog.text for value in ("31337", "provisioning"))
    op.modify_status(("buckets", "b"), {"size": 2})
    op.advance(60)
    assert len(warnings(caplog)) == 2


def test_memory_of_warnings_is_bounded(run, monkeypatch):
    monkeypatch.setattr(stored_status._warned, "limit", 2)

    async def reconcile(status: Status): ...

    op = run(reconcile, OLD)
    for name in "cde":
        op.add("buckets", name, spec={}, status=OLD)
    op.drain()
    assert len(stored_status._warned) == 2


def test_new_object_has_no_status_even_after_opkit_wrote_a_condition(run, caplog):
    seen = []

    async def reconcile(status: Required):
        seen.append(status)
        raise opkit.TemporaryError("not yet", delay=5)

    op = run(reconcile, None, error_condition="Ready")
    op.advance(6)
    assert op.get("buckets", "b").status["conditions"]
    assert seen == [None, None] and warnings(caplog) == []


@pytest.mark.parametrize("whole", [False, True])
def test_status_that_is_no_map_blocks_the_reconcile_but_not_the_deletion(run, registry, caplog, whole):
    seen = []

    async def with_part(status: Status | None):
        seen.append("reconciled")

    async def with_whole(bucket: Bucket):
        seen.append("reconciled")

    @opkit.finalizer(*BUCKETS, registry=registry)
    def cleanup(bucket: Bucket | None, status: Required | None):
        seen.append((bucket.name, bucket.status, status))

    op = run(with_whole if whole else with_part, "first")
    assert [event["reason"] for event in op.list("events")] == ["ValidationFailed"]
    op.delete(("buckets", "b"))
    op.drain()
    assert seen == [("b", None, None)] and op.list("buckets") == [] and len(warnings(caplog)) == 1


RULES = [{"name": "a", "days": 2, "foreign": 1}]
VALID = {"id": "first", "size": 0, "rules": RULES, "zones": ["a"], "usage": {"b": 1}, "foreign": 1}


@pytest.mark.parametrize(
    ("model", "stored", "update", "expected"),
    [
        (Status, OLD, {}, {"id": "first"}),
        (Status, OLD, {"state": "ready"}, {"id": "first", "state": "ready"}),
        (Required, OLD, {}, OLD),
        (Required, OLD, {"state": "ready"}, {"id": "first", "state": "ready"}),
        (Status, {"id": 7}, {"state": "ready"}, {"id": 7, "state": "ready"}),
        (Status, {"id": 7}, {"id": "7"}, {"id": "7"}),
        (Closed, {**OLD, "foreign": 1}, {}, {"id": "first", "foreign": 1}),
        (Wide, {**VALID, "state": "old"}, {}, VALID),
        (Wide, {**VALID, "size": "big"}, {"size": 0}, VALID),
        (Wide, {**VALID, "rules": [3, *RULES], "zones": ["a", 1], "usage": {"a": "x", "b": 1}}, {}, VALID),
        (Wide, {**VALID, "usage": {"a": "x", "b": 1}}, {"usage": {"c": 2}}, {**VALID, "usage": {"c": 2}}),
    ],
)
@pytest.mark.full(keep=3)
def test_writing_the_model_back_repairs_it_and_keeps_valid_data(run, model, stored, update, expected):
    async def reconcile(status: model, patch):
        patch.status = status.model_copy(update=update)

    op = run(reconcile, stored)
    written = op.get("buckets", "b")
    assert written.status == expected
    op.trigger(("buckets", "b"))
    op.drain()
    assert op.get("buckets", "b") == written and {call.outcome for call in op.calls()} == {"success"}


def test_webhooks_reject_a_new_invalid_status_and_read_a_stored_one(run, registry):
    seen = []

    @opkit.validate(*BUCKETS, subresource="status", when=lambda body: body.status["id"] != "first", registry=registry)
    def check(status: Status): ...

    @opkit.validate(*BUCKETS, operations=["delete"], registry=registry)
    def protect(status: Status | None, old: Bucket | None):
        seen.append((status.id, old.status.id))

    op = run(lambda: None, OLD)
    with pytest.raises(opkit.ApiError, match=r"denied the request: status\.state"):
        op.modify_status(("buckets", "b"), {"id": "second"})
    op.delete(("buckets", "b"))
    assert seen == [("first", "first")]
