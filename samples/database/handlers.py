"""Run a PostgreSQL server for each Database, and back it up before the Database is deleted."""

import secrets

import children
from models import Database, DatabaseStatus

import opkit

BACKUP_POLL = 30
SECRETS = opkit.watch("secrets", metadata_only=True)  # keeps the data of all Secrets out of the cache
OWNS = (SECRETS, "services.v1", "statefulsets.apps", "poddisruptionbudgets.policy", "jobs.batch")


def generate_password() -> str:
    return secrets.token_urlsafe(24)


@opkit.references(SECRETS, of=Database)
def used_secrets(db: Database) -> list[str | None]:
    return [f"{db.name}-password", db.spec.configSecret]


@opkit.reconcile(Database, owns=OWNS, error_condition="Ready")
async def reconcile(
    db: Database, cluster: opkit.Cluster, secondary: opkit.Secondary, patch: opkit.Patch, conditions: opkit.Conditions
) -> None:
    """Create or repair the children of a Database, and report whether it is ready."""
    password = secondary("secrets", f"{db.name}-password")
    if not password and secondary("statefulsets", db.name):
        # The data volume was initialized with the old password, so a new one would not work.
        conditions.set("Ready", False, "PasswordMissing", f"Restore the Secret {db.name}-password")
        return
    config = await cluster.get("secrets", db.spec.configSecret, missing_ok=True) if db.spec.configSecret else None
    if db.spec.configSecret and config is None:
        conditions.set("Ready", False, "ConfigMissing", f"Create the Secret {db.spec.configSecret}")
        return
    # The server rejects the creation of a stored body, so even a stale cache can't cause a second password.
    secret = opkit.retain(opkit.create_only(password or children.password_secret(db, generate_password())))
    budget = children.disruption_budget(db) if db.spec.disruptionBudget else None
    *_, server = await cluster.sync([secret, budget, children.service(db), children.stateful_set(db, config)])
    status = patch.edit_status(DatabaseStatus)
    status.host = f"{db.name}.{db.namespace}.svc"
    if opkit.is_ready(server):
        conditions.set("Ready", True, "Running", "The server accepts connections")
    else:
        conditions.set("Ready", False, "Starting", "Waiting for the Pod to become ready")


@opkit.finalizer(Database, name="example.com/final-backup")  # an explicit name survives a rename of the function
async def final_backup(db: Database | None, cluster: opkit.Cluster, conditions: opkit.Conditions) -> opkit.Result:
    """Keep a deleted Database, and so its children, until its backup Job has completed."""
    if db is None:
        raise opkit.TemporaryError("the spec is invalid; correct it so that the backup can start")
    backup = opkit.create_only(children.backup_job(db)) if db.spec.finalBackup else None
    (job,) = await cluster.sync([backup], group="backup")
    if job is None or opkit.is_ready(job):
        return opkit.success()
    if any((one["type"], one["status"]) == ("Failed", "True") for one in job.status.get("conditions", [])):
        message = f"Delete the Job {job.name} to try again, or set spec.finalBackup to false"
        conditions.set("Ready", False, "BackupFailed", message)
        raise opkit.TemporaryError(f"the backup failed. {message}", delay=BACKUP_POLL)
    conditions.set("Ready", False, "BackingUp", f"Waiting for the Job {job.name}")
    return opkit.success(requeue_after=BACKUP_POLL)
