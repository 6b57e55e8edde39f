"""Test the database operator in virtual time, without a cluster."""

import base64
from pathlib import Path

import pytest


@pytest.fixture
def op(event_injector):
    return event_injector(Path(__file__).with_name("handlers.py"))


@pytest.fixture
def db(op):
    op.add("secrets", "config", stringData={"TZ": "UTC"})
    db = op.add("databases", "orders", spec={"configSecret": "config", "disruptionBudget": True})
    op.settle()
    return db


def reason(op, db):
    return op.get(db).status["conditions"][0]["reason"]


def backup(op):
    (job,) = op.list("jobs")
    return "jobs", job.name


@pytest.mark.opkit_faults
def test_it_is_created_updated_and_deleted(op, db):
    """The marker runs this again for each kill, failed request and delayed watch."""
    password = op.get("secrets", "orders-password")["data"]
    op.modify(db, {"spec": {"image": "postgres:18", "disruptionBudget": False}})
    op.settle()
    assert op.get("statefulsets", "orders").spec["template"]["spec"]["containers"][0]["image"] == "postgres:18"
    assert op.get("secrets", "orders-password")["data"] == password
    assert op.get(db).status["host"] == "orders.default.svc"
    op.delete(db)
    op.drain()
    op.make_ready(backup(op))
    op.settle()
    assert not op.exists(db)


def test_the_password_is_generated_once(op, mocker):
    generate = mocker.patch("handlers.generate_password", return_value="first")
    op.add("databases", "orders", spec={})
    op.settle()
    op.fail("list", "secrets").times(3, status=403)
    op.restart(kill=True)
    op.settle()
    generate.assert_called_once()
    assert base64.b64decode(op.get("secrets", "orders-password")["data"]["password"]) == b"first"


def test_a_recreated_database_gets_the_same_password(op):
    db = op.add("databases", "orders", spec={"finalBackup": False})
    op.settle()
    password = op.get("secrets", "orders-password")["data"]
    op.delete(db)
    op.settle()
    assert not op.exists("statefulsets", "orders")
    db = op.add("databases", "orders", spec={})
    op.settle()
    assert reason(op, db) == "Starting"
    assert op.get("secrets", "orders-password")["data"] == password


def test_a_deleted_password_is_not_replaced(op, db):
    op.watch("secrets").hold()  # not even while the cache still has it
    op.delete(("secrets", "orders-password"))
    op.modify(db, {"spec": {"image": "postgres:18"}})
    op.advance(60)
    op.watch("secrets").release()
    op.settle()
    assert reason(op, db) == "PasswordMissing"
    assert not op.exists("secrets", "orders-password")
    op.add("secrets", "orders-password", stringData={"password": "restored"})
    op.settle()
    assert reason(op, db) == "Starting"


def test_a_failure_shows_in_the_status_until_it_ends(op):
    op.fail("apply", "statefulsets").once(status=403)
    db = op.add("databases", "orders", spec={})
    op.drain()
    assert reason(op, db) == "ReconcileFailed"
    op.settle()
    assert reason(op, db) == "Starting"


def test_it_is_ready_when_its_pod_is(op, db):
    assert reason(op, db) == "Starting"
    op.make_ready(("statefulsets", "orders"))
    op.settle()
    assert reason(op, db) == "Running"
    op.check_idempotent(db)


def test_manual_edits_are_reverted(op, db):
    op.modify(("statefulsets", "orders"), {"spec": {"replicas": 0}})
    op.delete(("services", "orders"))
    op.settle()
    assert op.get("statefulsets", "orders").spec["replicas"] == 1
    assert op.exists("services", "orders")


def test_the_disruption_budget_is_optional(op, db):
    assert op.exists("poddisruptionbudgets", "orders")
    op.modify(db, {"spec": {"disruptionBudget": False}})
    op.settle()
    assert not op.exists("poddisruptionbudgets", "orders")


def test_it_follows_the_referenced_secret(op, db):
    before = op.get("statefulsets", "orders").spec["template"]
    op.modify(("secrets", "config"), {"stringData": {"TZ": "CET"}})
    op.settle()
    assert op.get("statefulsets", "orders").spec["template"] != before
    op.delete(("secrets", "config"))
    op.settle()
    assert reason(op, db) == "ConfigMissing"


def test_deletion_waits_for_the_backup(op, db):
    op.delete(db)
    op.advance(600)
    assert reason(op, db) == "BackingUp"
    op.make_ready(backup(op))
    op.advance(60)
    assert not op.exists(db)


def test_a_failed_backup_keeps_the_database(op, db):
    op.delete(db)
    op.drain()
    op.make_failed(backup(op))
    op.advance(60)
    assert reason(op, db) == "BackupFailed"
    op.modify(db, {"spec": {"finalBackup": False}})
    op.settle()
    assert not op.exists(db)
