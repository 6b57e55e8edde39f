"""Create Pods with generated names until a pool has enough.

A cache that lacks the operator's own writes would cause too many. Rule 13.8 prevents that, also after a lost response.
"""

from manifests import pod

import opkit


@opkit.reconcile("example.com", "v1", "pools", owns=["pods"])
async def reconcile(pool, name, spec, cluster, secondary, patch):
    for _ in range(spec["size"] - len(secondary("pods"))):
        await cluster.create({**pod(name, "runner:1"), "metadata": {"generateName": f"{name}-"}}, owner=pool)
    patch.status["size"] = len(secondary("pods"))
