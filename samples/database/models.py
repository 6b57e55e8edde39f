"""Define the Database resource. `opkit generate crd` turns these classes into its CRD."""

from typing import Annotated

from kubernetes.client import V1ResourceRequirements, V1Toleration
from pydantic import BaseModel, Field

import opkit
from opkit.schema import Quantity

# PostgreSQL can't read the files of another major version, so the default migration rejects such an image.
CHECK_VERSION = (
    r"""psql -Atc 'SHOW server_version' | grep "^$PG_MAJOR\." || { echo "not version $PG_MAJOR"; exit 1; }"""
)

# CEL's `quantity()` needs a newer Kubernetes than 1.25.
POSITIVE = opkit.schema.rule("type(self) == int ? self > 0 : self.matches('^[+]?[0.]*[1-9]')", "must be more than zero")

NonEmpty = Annotated[str, Field(min_length=1)]
Toleration = Annotated[
    V1Toleration,
    opkit.schema.rule(
        "has(self.key) && self.key != '' || has(self.operator) && self.operator == 'Exists'",
        "a toleration without a key needs the operator Exists",
    ),
]


class DatabaseSpec(BaseModel):
    """Desired state."""

    image: Annotated[NonEmpty, Field(description="The PostgreSQL image. A change waits for a migration.")] = (
        "postgres:17"
    )
    migrationCommand: Annotated[
        list[str], Field(description="What a Job runs in the new image, against the old server.", min_length=1)
    ] = ["sh", "-c", CHECK_VERSION]
    storage: Annotated[Quantity, Field(description="The size of the data volume. It can only grow."), POSITIVE] = (
        Quantity("1Gi")
    )
    configSecret: Annotated[str | None, Field(description="A Secret with environment variables.")] = None
    resources: Annotated[V1ResourceRequirements | None, Field(description="The server's CPU and memory.")] = None
    tolerations: Annotated[list[Toleration] | None, Field(description="The tolerations of all Pods.")] = None
    exporterImage: Annotated[
        str | None, Field(description="An image of postgres_exporter, for a sidecar and a ServiceMonitor.")
    ] = None
    disruptionBudget: Annotated[bool, Field(description="Whether to block evictions of the Pod.")] = False
    finalBackup: Annotated[bool, Field(description="Whether deletion waits for a backup.")] = True
    backupClaim: Annotated[NonEmpty, Field(description="The PersistentVolumeClaim that receives the backup.")] = (
        "backups"
    )


class DatabaseStatus(BaseModel):
    """Observed state."""

    host: Annotated[str | None, Field(description="The DNS name of the server.")] = None
    image: Annotated[str | None, Field(description="The image that the data has been migrated to.")] = None
    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


@opkit.resource(
    "databases.v1.example.com",
    columns=[
        opkit.column("Image", ".status.image"),
        opkit.column("Upgrade", '.status.conditions[?(@.type=="Upgraded")].reason'),
    ],
)
# The Service and the StatefulSet get this name. A StatefulSet with a longer one can't create Pods.
@opkit.schema.metadata_name(max_length=52, pattern="^[a-z][-a-z0-9]*$")
class Database(opkit.Object):
    """A PostgreSQL server that is migrated before an upgrade, and backed up before it is deleted."""

    spec: DatabaseSpec
    status: DatabaseStatus | None = None
