"""Test the rare cases of the database sample. Its own tests stay few, because all of them are searched for faults."""

import pytest

from samples.database import test_handlers as sample
from samples.database.test_handlers import (
    CLAIM,
    SERVER,
    add_pod,
    change,
    condition,
    fail_to_pull,
    finish,
    image,
    only_job,
    reason,
    size,
)

op, db, running = sample.op, sample.db, sample.running  # fixtures


def test_a_surviving_volume_gets_no_new_password(op, running):
    op.delete(running)
    op.settle()
    op.delete(("secrets", "orders-password"))
    db = op.add("databases", "orders", spec={})
    op.settle()
    assert reason(op, db) == "PasswordMissing"
    assert not op.exists("secrets", "orders-password")


def test_a_supplied_password_is_used_as_it_is(op):
    secret = op.add("secrets", "orders-password", stringData={"password": "supplied"})
    before = op.get(secret)
    op.add("databases", "orders", spec={})
    op.settle()
    assert op.exists("statefulsets", "orders")
    assert op.get(secret) == before


def test_the_checksum_depends_on_the_password(op, db):
    """Without it, someone who can read Pods could test guesses of the configuration."""
    op.add("databases", "users", spec={"configSecret": "config"})
    op.settle()
    first, second = (server.spec["template"]["metadata"]["annotations"] for server in op.list("statefulsets"))
    assert first != second


def test_a_deleted_migration_is_repeated_after_its_pod_has_ended(op, running):
    change(op, running, image="pg:2")
    pod = add_pod(op, "migration", only_job(op), **{"job-name": only_job(op)[1]})
    assert not op.get("services", "orders").spec["selector"].items() <= op.get(pod).labels.items()
    op.delete(only_job(op))
    op.settle()
    assert (op.list("jobs"), reason(op, running, "Upgraded")) == ([], "WaitingForPod")
    op.make_failed(pod)
    op.settle()
    assert image(op, only_job(op)) == "pg:2"


def test_each_change_of_the_image_has_its_own_migration(op, running):
    change(op, running, image="pg:2")
    for migrating, following in [("pg:2", "pg:1"), ("pg:1", "pg:2")]:
        change(op, running, image=following)  # the running migration continues
        assert image(op, only_job(op)) == migrating
        finish(op, only_job(op))
        assert (image(op), reason(op, running, "Upgraded")) == (migrating, "WaitingForServer")
        finish(op, SERVER)
    assert (image(op), image(op, only_job(op))) == ("pg:1", "pg:2")


def test_the_annotation_corrects_an_image_that_never_started(op, db):
    change(op, db, image="pg:2")
    assert "--overwrite example.com/image=pg:2" in condition(op, db, "Upgraded")["message"]
    op.modify(CLAIM, {"metadata": {"annotations": {"example.com/image": "pg:2"}}})
    op.settle()
    assert (image(op), op.list("jobs")) == ("pg:2", [])


def test_a_recreated_database_starts_from_what_its_volume_has(op, running):
    change(op, running, image="pg:2")
    op.delete(running)
    op.advance(60)
    assert reason(op, running) == "Migrating"
    finish(op, only_job(op))
    db = op.add("databases", "orders", spec={"image": "pg:3", "storage": "512Mi"})
    op.settle()
    assert (image(op), size(op), reason(op, db, "StorageReady")) == ("pg:2", "1Gi", "ShrinkRefused")


def test_the_longest_name_fits_all_children(op):
    db = op.add("databases", "a" * 52, spec={})
    op.settle()
    op.make_ready(("statefulsets", "a" * 52))
    change(op, db, image="pg:2")
    assert reason(op, db, "Upgraded") == "Migrating"


def test_a_stuck_migration_reports_its_pod(op, running):
    change(op, running, image="typo:2")
    fail_to_pull(op, add_pod(op, "migration", only_job(op), **{"job-name": only_job(op)[1]}))
    assert "ImagePullBackOff" in condition(op, running, "Upgraded")["message"]


def test_a_claim_without_the_annotation_gets_the_image_that_runs(op, running):
    with op.burst():
        op.modify(CLAIM, {"metadata": {"annotations": None}})
        op.modify(running, {"spec": {"image": "pg:2"}})
    op.settle()
    assert (image(op), op.get(CLAIM).annotations["example.com/image"]) == ("pg:1", "pg:1")


@pytest.mark.parametrize("propagation", ["background", "orphan"])
def test_a_recreated_database_does_not_skip_a_failed_migration(op, running, propagation):
    change(op, running, image="pg:2")
    op.make_failed(only_job(op))
    op.delete(running, propagation=propagation)
    op.settle()
    op.add("databases", "orders", spec={"image": "pg:2"})
    op.settle()
    finish(op, SERVER)
    assert (image(op), image(op, only_job(op))) == ("pg:1", "pg:2")


def test_a_migration_that_completes_during_a_run_is_recorded(op, running):
    change(op, running, image="pg:2")
    op.fail("apply", "poddisruptionbudgets").delay(5)
    op.modify(running, {"spec": {"disruptionBudget": True}})
    op.advance(1)
    finish(op, only_job(op))
    assert (image(op), op.list("jobs")) == ("pg:2", [])


def test_a_foreign_claim_is_used_only_once_it_has_the_label(op):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    theirs = op.get(op.add(*CLAIM, spec=spec))
    op.add("secrets", "orders-password", stringData={"password": "theirs"})
    db = op.add("databases", "orders", spec={})
    op.settle()
    assert reason(op, db) == "ClaimTaken"
    op.delete(db)
    op.settle()
    assert not op.exists(db)
    assert op.get(CLAIM) == theirs

    db = op.add("databases", "orders", spec={})
    op.settle()
    op.modify(CLAIM, {"metadata": {"labels": {"example.com/database": "orders"}}})
    op.settle()
    assert reason(op, db) == "Starting"
