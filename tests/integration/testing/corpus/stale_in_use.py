"""Delete a retired dataset as soon as no Pod uses it.

The bug looks for Pods only in the cache, so it deletes a dataset that a new Pod uses if the watch of Pods is behind.
"""

from variants import SEEDED

import opkit

DATASETS = ("example.com", "v1", "datasets")


@opkit.secondary("v1", "pods", of=DATASETS)
def dataset_of(body):
    return body.labels.get("dataset")


@opkit.reconcile(*DATASETS)
async def reconcile(name, namespace, spec, cluster, secondary, patch):
    readers = secondary("pods")
    if spec.get("retired") and not readers:
        if not SEEDED and await cluster.list("pods", namespace, label_selector=f"dataset={name}"):
            return opkit.success(requeue_after=5)
        await cluster.delete("datasets", name, missing_ok=True)
        return
    patch.status["readers"] = len(readers)
