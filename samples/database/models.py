"""Define the Database resource. `opkit generate crd` turns these classes into its CRD."""

from typing import Annotated

from pydantic import BaseModel, Field

import opkit

IMMUTABLE = opkit.schema.rule("self == oldSelf", "is immutable")


class DatabaseSpec(BaseModel):
    """Desired state."""

    image: Annotated[str, Field(description="The PostgreSQL image.")] = "postgres:17"
    storage: Annotated[str, Field(description="The size of the data volume."), IMMUTABLE] = "1Gi"
    configSecret: Annotated[str | None, Field(description="A Secret with environment variables.")] = None
    disruptionBudget: Annotated[bool, Field(description="Whether to block evictions of the Pod.")] = False
    finalBackup: Annotated[bool, Field(description="Whether deletion waits for a backup.")] = True
    backupClaim: Annotated[str, Field(description="The PersistentVolumeClaim that receives the backup.")] = "backups"


class DatabaseStatus(BaseModel):
    """Observed state."""

    host: Annotated[str | None, Field(description="The DNS name of the server.")] = None
    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


@opkit.resource(
    "databases.v1.example.com",
    columns=[
        opkit.column("Ready", '.status.conditions[?(@.type=="Ready")].status'),
        opkit.column("Reason", '.status.conditions[?(@.type=="Ready")].reason'),
    ],
)
class Database(opkit.Object):
    """A PostgreSQL server that is backed up before it is deleted."""

    spec: DatabaseSpec
    status: DatabaseStatus | None = None
