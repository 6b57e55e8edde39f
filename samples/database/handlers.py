"""Run a PostgreSQL server for each Database, migrate it before an upgrade, and back it up before it is deleted."""

import secrets

import children
import storage
import workloads
from kubernetes.client import (
    V1Job,
    V1PersistentVolumeClaim,
    V1Pod,
    V1PodDisruptionBudget,
    V1Secret,
    V1Service,
    V1StatefulSet,
)
from models import Database, DatabaseStatus
from upgrades import Upgrade

import opkit

WAIT = 30  # a finalizer waits by returning a delay; a change of a child calls it sooner
SECRETS = opkit.watch(V1Secret, metadata_only=True)  # keeps the data of all Secrets out of the cache
JOBS = opkit.watch(V1Job, label_selector=children.PART_OF)
PODS = opkit.watch(V1Pod, label_selector=children.PART_OF)
OWNS = (SECRETS, JOBS, V1Service, V1StatefulSet, V1PodDisruptionBudget, "servicemonitors.v1.monitoring.coreos.com")


@opkit.startup()
def configure(settings: opkit.Settings) -> None:
    settings.name = "database.example.com"  # never change it after you deploy


def generate_password() -> str:
    return secrets.token_urlsafe(24)


@opkit.references(SECRETS, of=Database)
def used_secrets(db: Database) -> list[str | None]:
    return [children.password_name(db), db.spec.configSecret]


@opkit.references(V1PersistentVolumeClaim, of=Database)
def used_claim(db: Database) -> str:
    return children.claim_name(db)


@opkit.references(V1StatefulSet, of=Database)  # finds a restored one, which has no owner yet
def used_stateful_set(db: Database) -> str:
    return db.name


@opkit.secondary(PODS, of=Database)
@opkit.secondary(JOBS, of=Database)
def database_of(labels: dict[str, str]) -> str | None:
    return labels.get(children.PART_OF)


@opkit.rbac(V1PersistentVolumeClaim, verbs=["create", "patch"])  # the operator can't delete data
@opkit.reconcile(Database, owns=OWNS, health=True)
async def reconcile(
    db: Database, cluster: opkit.Cluster, secondary: opkit.Secondary, patch: opkit.Patch, conditions: opkit.Conditions
) -> opkit.Result:
    """Create or repair the children of a Database, and report their state."""
    live = await cluster.get("databases.v1.example.com", db.name, missing_ok=True)
    if live is None or "deletionTimestamp" in live["metadata"]:
        return opkit.success()  # the cache is behind, and a foreground deletion may have removed the server already
    claim = await get_claim(db, cluster)
    if claim and not children.is_claim_of(db, claim):
        fix = f"Use another name, or give it the label {children.DATABASE}={db.name}"
        conditions.set("Ready", False, "ClaimTaken", f"The claim {claim.name} is not this Database's. {fix}")
        return opkit.success()
    password = await cluster.get("secrets", children.password_name(db), missing_ok=True)
    if claim and not password:
        # The data volume was initialized with the old password, so a new one would not work.
        conditions.set("Ready", False, "PasswordMissing", f"Restore the Secret {children.password_name(db)}")
        return opkit.success()
    config = await cluster.get(V1Secret, db.spec.configSecret, missing_ok=True) if db.spec.configSecret else None
    if db.spec.configSecret and config is None:
        conditions.set("Ready", False, "ConfigMissing", f"Create the Secret {db.spec.configSecret}")
        return opkit.success()

    # The password and the claim outlive the Database. A user may supply either, so they are only created if missing.
    if not password:
        secret = opkit.create_only(children.password_secret(db, generate_password()))
        (password,) = await cluster.sync([opkit.retain(secret)], group="password")
    claim = claim or await cluster.create(children.data_claim(db))

    # The server runs the recorded image, and gets every other change at once.
    upgrade = Upgrade(db, claim, secondary)
    await upgrade.record_image(cluster)
    checksum = children.config_checksum(config, password["data"]["password"])
    stateful_set = children.stateful_set(db, upgrade.image, checksum, secondary(V1StatefulSet, db.name))
    budget = children.disruption_budget(db) if db.spec.disruptionBudget else None
    *_, server = await cluster.sync([budget, children.service(db), stateful_set])

    status = patch.edit_status(DatabaseStatus)
    status.host = f"{db.name}.{db.namespace}.svc"
    status.image = upgrade.image
    retry_after = await storage.grow(db, claim, cluster, conditions)
    reason, message = await upgrade.advance(server, cluster)
    conditions.set("Upgraded", reason == "UpToDate", reason, message)
    await monitor(db, cluster, conditions)
    conditions.set(*health_of(server, secondary(V1Pod, f"{db.name}-0"), conditions))
    return opkit.success(requeue_after=retry_after)


def health_of(server: opkit.Body, pod: V1Pod | None, conditions: opkit.Conditions) -> tuple[str, bool, str, str]:
    """Return the condition that tells Helm and Flux whether the spec is in effect. `Stalled` makes `Ready` false."""
    messages = {part.reason: part.message for part in conditions if part.type in ("Upgraded", "StorageReady")}
    for reason in ("MigrationFailed", "ShrinkRefused"):  # waiting can't help
        if reason in messages:
            return "Stalled", True, reason, messages[reason]
    if not opkit.is_ready(server):
        return "Ready", False, "Starting", workloads.problem_of(pod) or "Waiting for the Pod to become ready"
    for reason in ("WaitingForPod", "Migrating", "ExpansionRefused"):
        if reason in messages:
            return "Ready", False, reason, messages[reason]
    return "Ready", True, "Running", "The server accepts connections"


async def get_claim(db: Database, cluster: opkit.Cluster) -> opkit.Body | None:
    """Read the data volume's claim from the API server, because steps that can't be undone depend on it."""
    return await cluster.get("persistentvolumeclaims", children.claim_name(db), missing_ok=True)


async def monitor(db: Database, cluster: opkit.Cluster, conditions: opkit.Conditions) -> None:
    """Create or delete the ServiceMonitor. If its CRD is missing, installing it triggers a run."""
    try:
        await cluster.sync([children.service_monitor(db) if db.spec.exporterImage else None], group="monitoring")
    except opkit.NotFound:
        conditions.set("Monitored", False, "CRDMissing", "Install the Prometheus operator, or unset spec.exporterImage")
        return
    if db.spec.exporterImage:
        conditions.set("Monitored", True, "ServiceMonitorCreated")
    else:
        conditions.remove("Monitored")


@opkit.finalizer(Database, name="example.com/final-backup")
async def final_backup(
    db: Database | None, cluster: opkit.Cluster, secondary: opkit.Secondary, conditions: opkit.Conditions
) -> opkit.Result:
    """Keep a deleted Database until its migration has ended and its backup has completed."""
    if db is None:
        raise opkit.TemporaryError("the spec is invalid; correct it so that the backup can start")
    claim = await get_claim(db, cluster)
    if claim is None or not children.is_claim_of(db, claim):
        return opkit.success()  # there is no data
    upgrade = Upgrade(db, claim, secondary)
    if upgrade.is_running:
        conditions.set("Ready", False, "Migrating", f"Waiting for the Job {upgrade.job_name}; delete it to cancel")
        return opkit.success(requeue_after=WAIT)
    await upgrade.record_image(cluster)
    if upgrade.image != db.spec.image:
        message = f"The image stays {upgrade.image}. If a migration had started, the data may be partly migrated"
        conditions.set("Upgraded", False, "Unfinished", message)

    if db.spec.finalBackup and not await provide_server(db, upgrade.image, cluster, secondary, conditions):
        return opkit.success(requeue_after=WAIT)
    backup = opkit.create_only(children.backup_job(db, upgrade.image)) if db.spec.finalBackup else None
    (job,) = await cluster.sync([backup], group="backup")
    if job is None or opkit.is_ready(job):
        return opkit.success()
    if workloads.has_failed(job):
        message = f"Delete the Job {job.name} to try again, or set spec.finalBackup to false"
        conditions.set("Ready", False, "BackupFailed", message)
        raise opkit.TemporaryError(f"the backup failed. {message}", delay=WAIT)
    conditions.set("Ready", False, "BackingUp", f"Waiting for the Job {job.name}")
    return opkit.success(requeue_after=WAIT)


async def provide_server(
    db: Database, image: str, cluster: opkit.Cluster, secondary: opkit.Secondary, conditions: opkit.Conditions
) -> bool:
    """Start a server if a foreground deletion has removed the old one, and return whether the backup can run."""
    server = await cluster.get("statefulsets.apps", db.name, missing_ok=True)
    is_stopping = server is not None and "deletionTimestamp" in server["metadata"]
    if is_stopping or "foregroundDeletion" in db.metadata["finalizers"]:
        conditions.set("Ready", False, "Stopping", "The backup starts when Kubernetes has deleted the old children")
        return False
    if server is not None and children.FOR_BACKUP not in server.labels:
        return True
    _, restarted = await cluster.sync([children.service(db), children.backup_server(db, image)], group="backup-server")
    if opkit.is_ready(restarted):
        return True
    problem = workloads.problem_of(secondary(V1Pod, f"{db.name}-0")) or "Waiting for the Pod to become ready"
    conditions.set("Ready", False, "StartingForBackup", f"{problem}. To skip the backup, set spec.finalBackup to false")
    return False
