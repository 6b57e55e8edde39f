"""Run a Deployment for a typed resource, and skip generations that are already handled.

The bug records the generation before it writes the Deployment, so a kill in between skips that generation for good.
"""

from manifests import deployment
from pydantic import BaseModel
from variants import SEEDED

import opkit


class WorkerSpec(BaseModel):
    image: str
    replicas: int = 1


class WorkerStatus(BaseModel):
    observedGeneration: int = 0


@opkit.resource("example.com", "v1", "workers")
class Worker(opkit.Object):
    spec: WorkerSpec
    status: WorkerStatus | None = None


@opkit.reconcile(Worker)
async def reconcile(worker: Worker, meta, cluster, patch):
    generation = meta["generation"]
    if worker.status and worker.status.observedGeneration == generation:
        return
    if SEEDED:
        await cluster.patch_status(Worker, worker.name, worker.namespace, {"observedGeneration": generation})
    await cluster.apply(deployment(worker.name, worker.spec.image, worker.spec.replicas), owner=worker, force=True)
    patch.status = WorkerStatus(observedGeneration=generation)
