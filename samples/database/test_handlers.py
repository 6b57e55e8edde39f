"""Test the database operator in virtual time, without a cluster."""

import base64
from pathlib import Path

import pytest

import opkit

pytest.importorskip("kubernetes", minversion="37")

SERVER = ("statefulsets", "orders")
CLAIM = ("persistentvolumeclaims", "data-orders-0")
MONITOR_CRD = ("customresourcedefinitions", "servicemonitors.monitoring.coreos.com")


@pytest.fixture
def op(event_injector):
    return event_injector(Path(__file__).with_name("handlers.py"))


@pytest.fixture
def db(op):
    op.add("secrets", "config", stringData={"TZ": "UTC"})
    db = op.add("databases", "orders", spec={"configSecret": "config", "disruptionBudget": True})
    op.settle()
    return db


@pytest.fixture
def running(op):
    """Return a Database whose server is ready."""
    db = op.add("databases", "orders", spec={"image": "pg:1", "finalBackup": False})
    op.settle()
    finish(op, SERVER)
    return db


def condition(op, db, type):
    return next(condition for condition in op.get(db).status["conditions"] if condition["type"] == type)


def reason(op, db, type="Ready"):
    return condition(op, db, type)["reason"]


def only_job(op):
    (job,) = op.list("jobs")
    return "jobs", job.name


def pod_spec(op, workload):
    return op.get(workload).spec["template"]["spec"]


def image(op, workload=SERVER):
    return pod_spec(op, workload)["containers"][0]["image"]


def size(op):
    return op.get(CLAIM).spec["resources"]["requests"]["storage"]


def change(op, db, **spec):
    op.modify(db, {"spec": spec})
    op.settle()


def finish(op, workload):
    op.make_ready(workload)
    op.settle()


def add_pod(op, name, workload, **labels):
    """Create a Pod from a template, as the workload's controller would."""
    labels |= op.get(workload).spec["template"]["metadata"]["labels"]
    return op.add("pods", name, labels=labels, spec={"containers": [{"name": "main", "image": image(op, workload)}]})


def fail_to_pull(op, pod):
    state = {"waiting": {"reason": "ImagePullBackOff"}}
    container = {"name": "main", "image": "x", "imageID": "", "ready": False, "restartCount": 0, "state": state}
    op.modify_status(pod, {"containerStatuses": [container]})
    op.settle()


@pytest.mark.opkit_faults
def test_it_is_created_updated_and_deleted(op, db):
    """The marker runs this again for each kill, failed request and delayed watch."""
    password = op.get("secrets", "orders-password")["data"]
    assert op.exists("poddisruptionbudgets", "orders")
    change(op, db, resources={"limits": {"cpu": 2}}, tolerations=[{"operator": "Exists"}], disruptionBudget=False)
    assert not op.exists("poddisruptionbudgets", "orders")
    assert pod_spec(op, SERVER)["containers"][0]["resources"] == {"limits": {"cpu": "2"}}
    assert pod_spec(op, SERVER)["tolerations"] == [{"operator": "Exists"}]
    assert op.get("secrets", "orders-password")["data"] == password
    assert op.get(db).status["host"] == "orders.default.svc"
    op.delete(db)
    op.drain()
    finish(op, only_job(op))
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
    op.make_ready(SERVER)
    op.settle()
    assert reason(op, db) == "Running"
    op.check_idempotent(db)


def test_manual_edits_are_reverted(op, db):
    op.modify(SERVER, {"spec": {"replicas": 0}})
    op.delete(("services", "orders"))
    op.settle()
    assert op.get("statefulsets", "orders").spec["replicas"] == 1
    assert op.exists("services", "orders")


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
    op.advance(60)
    assert reason(op, db) == "BackingUp"
    op.make_ready(only_job(op))
    op.advance(60)
    assert not op.exists(db)


def test_a_foreground_deletion_starts_a_server_for_the_backup(op, db):
    op.modify(SERVER, {"metadata": {"finalizers": ["example.org/slow"]}})
    op.delete(db, propagation="foreground")
    op.advance(60)
    assert reason(op, db) == "Stopping"
    op.modify(SERVER, {"metadata": {"finalizers": None}})
    op.advance(60)
    assert (reason(op, db), op.list("jobs")) == ("StartingForBackup", [])
    assert op.exists("services", "orders")
    op.restart(kill=True)
    op.make_ready(SERVER)
    op.advance(60)
    finish(op, only_job(op))
    assert not any(op.list(kind) for kind in ("databases", "statefulsets", "services", "jobs"))
    assert op.exists(CLAIM)


def test_the_backup_can_be_skipped_if_its_server_does_not_start(op, db):
    op.delete(db, propagation="foreground")
    op.drain()
    assert "set spec.finalBackup to false" in condition(op, db, "Ready")["message"]
    change(op, db, finalBackup=False)
    assert not op.exists(db)
    assert not op.exists(SERVER)


def test_the_backup_after_an_interrupted_migration_uses_the_old_image(op, running):
    change(op, running, image="pg:2", finalBackup=True)
    op.delete(running, propagation="foreground")
    op.advance(60)
    op.make_ready(SERVER)
    op.drain()
    assert (image(op), image(op, only_job(op))) == ("pg:1", "pg:1")
    assert reason(op, running, "Upgraded") == "Unfinished"


def test_a_failed_backup_keeps_the_database(op, db):
    op.delete(db)
    op.drain()
    op.make_failed(only_job(op))
    op.advance(60)
    assert reason(op, db) == "BackupFailed"
    op.modify(db, {"spec": {"finalBackup": False}})
    op.settle()
    assert not op.exists(db)


def test_it_reports_why_its_pod_does_not_run(op, db):
    fail_to_pull(op, add_pod(op, "orders-0", SERVER))
    assert condition(op, db, "Ready")["message"] == "Container main is waiting: ImagePullBackOff"


def test_the_volume_grows_but_does_not_shrink(op, running):
    finish(op, CLAIM)
    change(op, running, storage="1024Mi")
    assert (size(op), reason(op, running, "StorageReady")) == ("1Gi", "Provisioned")
    change(op, running, storage="10Gi")
    assert (size(op), reason(op, running, "StorageReady")) == ("10Gi", "Provisioning")
    change(op, running, storage="2Gi")
    assert (size(op), reason(op, running, "StorageReady")) == ("10Gi", "ShrinkRefused")
    assert reason(op, running, "Stalled") == "ShrinkRefused"
    change(op, running, storage="10Gi")
    assert reason(op, running) == "Running"


def test_a_refused_expansion_blocks_nothing_and_is_retried(op, running):
    finish(op, CLAIM)
    op.fail("patch", "persistentvolumeclaims").once(status=403)
    op.modify(running, {"spec": {"storage": "2Gi", "disruptionBudget": True}})
    op.drain()
    assert reason(op, running, "StorageReady") == reason(op, running) == "ExpansionRefused"
    assert op.exists("poddisruptionbudgets", "orders")
    op.settle()
    assert size(op) == "2Gi"


@pytest.mark.opkit_faults
def test_an_upgrade_waits_for_its_migration(op, running):
    assert op.list("jobs") == []
    change(op, running, image="pg:2")
    assert (image(op), image(op, only_job(op))) == ("pg:1", "pg:2")
    finish(op, only_job(op))
    assert (image(op), op.get(running).status["image"]) == ("pg:2", "pg:2")
    assert op.list("jobs") == []


def test_it_is_not_healthy_until_the_new_image_runs(op, running):
    change(op, running, image="pg:2")
    assert reason(op, running) == "Migrating"
    op.make_failed(only_job(op))
    op.settle()
    assert reason(op, running, "Stalled") == reason(op, running) == "MigrationFailed"
    op.check_idempotent(running)
    op.delete(only_job(op))
    op.settle()
    finish(op, only_job(op))
    assert reason(op, running) == "Starting"
    finish(op, SERVER)
    assert opkit.is_ready(op.get(running))


def test_a_failed_migration_blocks_only_the_upgrade(op, running):
    change(op, running, image="pg:2")
    op.make_failed(only_job(op))
    op.delete(SERVER)
    change(op, running, disruptionBudget=True)
    assert (image(op), reason(op, running, "Upgraded")) == ("pg:1", "MigrationFailed")
    assert op.exists("poddisruptionbudgets", "orders")
    change(op, running, image="pg:1")
    assert (op.list("jobs"), reason(op, running, "Upgraded")) == ([], "UpToDate")


def test_the_service_monitor_waits_for_its_crd(op):
    crd = op.get(MONITOR_CRD)  # the injector's guess
    op.delete(MONITOR_CRD)
    db = op.add("databases", "orders", spec={"exporterImage": "exporter:1"})
    op.settle()
    assert reason(op, db, "Monitored") == "CRDMissing"
    assert pod_spec(op, SERVER)["containers"][1]["image"] == "exporter:1"
    op.add(*MONITOR_CRD, spec=crd.spec | {"names": {"plural": "servicemonitors", "kind": "ServiceMonitor"}})
    op.advance(60)
    assert op.exists("servicemonitors", "orders")
    change(op, db, exporterImage=None)
    assert not op.exists("servicemonitors", "orders")


def test_schema(op):
    pytest.importorskip("cel")  # evaluates the rules of the CRD
    op.add("secrets", "config", stringData={"TZ": "UTC"})
    spec = {"configSecret": "config", "disruptionBudget": True}
    example = {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "orders"}, "spec": spec}
    op.check_schema(example)
