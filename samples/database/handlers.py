"""Run a PostgreSQL server for each Database, and back it up before the Database is deleted."""

import secrets
from collections.abc import Callable

import children
from models import Database

import opkit

Secondary = Callable[[str], list[opkit.Body]]

BACKUP_POLL = 30

# The Secret that each Database refers to, by namespace and name. Reconciling refills it after a restart.
config_secrets: dict[tuple[str | None, str], str | None] = {}


def generate_password() -> str:
    """Return a new random password."""
    return secrets.token_urlsafe(24)


@opkit.secondary("v1", "secrets", of=Database)
def databases_using(namespace: str, name: str) -> list[str]:
    """Return the Databases that refer to a Secret, so that they are reconciled when it changes."""
    return [db for (db_namespace, db), secret in config_secrets.items() if (db_namespace, secret) == (namespace, name)]


@opkit.reconcile(
    Database,
    owns=["secrets.v1", "services.v1", "statefulsets.apps", "poddisruptionbudgets.policy", "jobs.batch"],
)
async def reconcile(db: Database, cluster: opkit.Cluster, secondary: Secondary, conditions: opkit.Conditions) -> None:
    """Create or repair the children of a Database, and report whether it is ready."""
    config_secrets[db.namespace, db.name] = db.spec.configSecret

    if not any(secret.name == f"{db.name}-password" for secret in secondary("secrets")):
        if secondary("statefulsets"):
            # The data volume was initialized with the old password, so a new one would not work.
            conditions.set("Ready", False, "PasswordMissing", f"Restore the Secret {db.name}-password")
            return
        await cluster.create(children.password_secret(db, generate_password()), owner=db)

    config = {}
    if db.spec.configSecret:
        try:
            # Not `secondary()`: the mapper may have seen this Secret before the index had the Database.
            config = (await cluster.get("secrets.v1", db.spec.configSecret)).get("data", {})
        except opkit.NotFound:
            conditions.set("Ready", False, "ConfigMissing", f"Create the Secret {db.spec.configSecret}")
            return

    # `force` reverts manual edits.
    await cluster.apply(children.service(db), owner=db, force=True)
    server = await cluster.apply(children.stateful_set(db, config), owner=db, force=True)
    if db.spec.disruptionBudget:
        await cluster.apply(children.disruption_budget(db), owner=db, force=True)
    else:
        for budget in secondary("poddisruptionbudgets"):
            await cluster.delete("poddisruptionbudgets.policy", budget["metadata"]["name"], uid=budget.uid)

    if server.status.get("readyReplicas"):
        conditions.set("Ready", True, "Running", "The server accepts connections")
    else:
        conditions.set("Ready", False, "Starting", "Waiting for the Pod to become ready")


# With an explicit name, the function can be renamed.
@opkit.finalizer(Database, name="example.com/final-backup")
async def final_backup(
    db: Database | None, cluster: opkit.Cluster, secondary: Secondary, conditions: opkit.Conditions
) -> opkit.Result:
    """Keep a deleted Database, and so its children, until its backup Job has completed."""
    if db is None:
        return opkit.failure("the spec is invalid; correct it so that the backup can start")
    if db.spec.finalBackup:
        jobs = secondary("jobs")
        job = jobs[0] if jobs else await cluster.create(children.backup_job(db), owner=db)
        reached = {one["type"] for one in job.status.get("conditions", []) if one["status"] == "True"}
        if "Failed" in reached:
            message = f"Delete the Job {job.name} to try again, or set spec.finalBackup to false"
            conditions.set("Ready", False, "BackupFailed", message)
            return opkit.failure(f"the backup failed. {message}", requeue_after=BACKUP_POLL)
        if "Complete" not in reached:
            conditions.set("Ready", False, "BackingUp", f"Waiting for the Job {job.name}")
            return opkit.success(requeue_after=BACKUP_POLL)
    config_secrets.pop((db.namespace, db.name), None)
    return opkit.success()
