"""Test that a rejected status field fails the run, and loses no other field."""

import asyncio
import datetime
import itertools
import json

import pydantic
import pytest

import opkit

pytestmark = pytest.mark.rule("7.3")

DBS = "dbs.v1.example.com"
TEXT = {"type": "string"}
PHASE = {"type": "string", "enum": ["Creating", "Ready"]}
ANY = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
STATUS = {
    "type": "object",
    "x-kubernetes-validations": [{"rule": "!has(self.note) || self.note != 'by rule'"}],
    "properties": {
        "snapshot": TEXT,
        "note": TEXT,
        "observedGeneration": {"type": "integer"},
        "phase": PHASE,
        "backup": {"type": "object", "required": ["id"], "properties": {"id": TEXT, "phase": PHASE}},
        "members": {"type": "object", "additionalProperties": PHASE},
        "history": {"type": "array", "items": PHASE},
        "conditions": {"type": "array", "items": ANY | {"properties": {"reason": TEXT | {"maxLength": 20}}}},
    },
}

# What a handler writes beside the snapshot, and what is stored of that.
CASES = {
    "enum": ({"phase": "Queued"}, {}),
    "two fields": ({"phase": "Queued", "note": 5}, {}),
    "nan": ({"note": float("nan")}, {}),
    "nested": ({"backup": {"id": "b0", "phase": "Queued"}}, {"backup": {"id": "b0"}}),
    "required": ({"backup": {"phase": "Ready"}}, {}),
    "map": ({"members": {"db": "Ready", "db.a": "Queued"}}, {"members": {"db": "Ready"}}),
    "list": ({"history": ["Ready", "Queued"]}, {}),
    "rule": ({"note": "by rule", "phase": "Ready"}, {"phase": "Ready"}),
}


def definition(*, has_subresource=True):
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"status": STATUS}}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "dbs.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "dbs", "kind": "Db"},
            "versions": [version | ({"subresources": {"status": {}}} if has_subresource else {})],
        },
    }


@pytest.fixture
def operator(event_injector, registry, tmp_path):
    """Return a function that starts an operator that takes one snapshot, and writes its ID beside other fields."""

    def start(fields, *, reason=None, has_subresource=True, duration=0, **options):
        numbers = itertools.count(1)

        @opkit.reconcile(DBS, registry=registry, **options)
        async def reconcile(status, patch, conditions):
            patch.metadata.labels["seen"] = "yes"
            patch.status.update(fields, snapshot=status.get("snapshot") or f"snap-{next(numbers)}")
            if reason:
                conditions.set("Ready", True, "Done")
                conditions.set("BackedUp", True, reason)
            await asyncio.sleep(duration)

        (tmp_path / "crd.json").write_text(json.dumps(definition(has_subresource=has_subresource)))
        return event_injector(registry, crds=[tmp_path / "crd.json"])

    return start


@pytest.mark.parametrize("has_subresource", [True, False])
@pytest.mark.parametrize(("fields", "kept"), CASES.values(), ids=CASES)
@pytest.mark.full(keep=3)
def test_the_other_fields_are_stored_and_each_run_fails(operator, fields, kept, has_subresource):
    op = operator(fields, has_subresource=has_subresource)
    db = op.add("dbs", "a")
    op.advance(60)
    assert op.get(db).status == {"snapshot": "snap-1", **kept}
    assert op.get(db).labels == {"seen": "yes"}
    assert {type(call.error) for call in op.calls()} == {opkit.Invalid}
    assert 1 < len(op.calls()) < 20


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("fields", "reason", "error_condition", "expected"),
    [
        ({"phase": "Queued"}, "Done", None, {}),
        ({"phase": "Queued"}, "Done", "Ready", {"Ready": "False", "BackedUp": "True"}),
        ({}, "Long" * 10, None, {}),
        ({}, "Long" * 10, "Ready", {"Ready": "False"}),
    ],
)
def test_conditions_count_as_one_field(operator, fields, reason, error_condition, expected):
    op = operator(fields, reason=reason, error_condition=error_condition)
    db = op.add("dbs", "a")
    op.drain()
    status = op.get(db).status
    assert status["snapshot"] == "snap-1"
    assert {condition["type"]: condition["status"] for condition in status.get("conditions", [])} == expected


def test_a_webhook_need_not_name_the_field(operator, registry):
    @opkit.validate(DBS, subresource="status", registry=registry)
    def check(status):
        if "note" in status:
            raise opkit.Denied("no")

    op = operator({"note": "x", "phase": "Ready"})
    db = op.add("dbs", "a")
    op.drain()
    assert op.get(db).status == {"snapshot": "snap-1", "phase": "Ready"}


@pytest.mark.rule("7.28")
def test_a_patch_that_is_delivered_late_keeps_its_valid_fields(operator):
    op = operator({"phase": "Queued"})
    op.fail("patch_status", "dbs").once(status=503)
    db = op.add("dbs", "a")
    op.advance(60)
    assert op.get(db).status == {"snapshot": "snap-1"}


@pytest.mark.parametrize("is_late", [False, True])
def test_a_value_that_is_not_json_is_left_out(operator, is_late):
    op = operator({"note": datetime.date(2026, 1, 1)}, duration=1)
    db = op.add("dbs", "a")
    if is_late:
        op.lose_leadership()
        op.gain_leadership()
    op.advance(60)
    assert op.get(db).status == {"snapshot": "snap-1"}
    assert {isinstance(call.error, TypeError) for call in op.calls() if call.error} == {True}


@pytest.mark.rule("7.35")
@pytest.mark.parametrize("way", ["argument", "list", "late", "no subresource", "other error condition"])
@pytest.mark.parametrize("invalid", [{"phase": "Queued"}, {"note": {1}}], ids=["rejected", "not json"])
@pytest.mark.full(keep=2)
def test_a_partly_stored_status_announces_no_success(operator, way, invalid):
    listed = {"conditions": [{"type": "Ready", "status": "True"}]} if way == "list" else {}
    op = operator(
        {**invalid, **listed, "observedGeneration": 1},
        reason=None if listed else "Done",
        has_subresource=way != "no subresource",
        error_condition="Synced" if way == "other error condition" else None,
    )
    if way == "late":
        op.fail("patch_status", "dbs").once(status=503)
    db = op.add("dbs", "a")
    op.advance(20)
    status = dict(op.get(db).status)
    assert "True" not in [condition["status"] for condition in status.pop("conditions", [])]
    assert status == {"snapshot": "snap-1"}


@pytest.mark.rule("7.35")
@pytest.mark.parametrize(
    ("wanted", "expected"),
    [
        ({"Ready": "False", "BackedUp": "True"}, {"Ready": "False", "BackedUp": "True"}),
        ({"Available": "False", "BackedUp": "True"}, {"Available": "False"}),
        ({"Stalled": "True", "Reconciling": "False"}, {"Stalled": "True"}),
    ],
)
def test_a_partly_stored_patch_still_reports_problems(webapps, wanted, expected):
    async def reconcile(patch, conditions):
        patch.metadata.labels["seen"] = "not a label value"
        for type_, value in wanted.items():
            conditions.set(type_, value, "Checked")

    op = webapps(reconcile)
    shop = op.add("webapps", "shop")
    op.drain()
    assert {condition["type"]: condition["status"] for condition in op.get(shop).status["conditions"]} == expected


@pytest.mark.rule("7.35")
def test_an_edit_that_cannot_be_serialized_withholds_success(webapps):
    class Status(pydantic.BaseModel):
        snapshot: str | None = None
        taken: datetime.datetime | None = None

    async def reconcile(patch, conditions):
        status = patch.edit_status(Status)
        status.snapshot = "snap-1"
        status.taken = datetime.datetime(2026, 1, 1)  # without a time zone
        conditions.set("Ready", True, "Done")

    op = webapps(reconcile)
    shop = op.add("webapps", "shop")
    op.drain()
    assert op.get(shop).status == {"snapshot": "snap-1"}
