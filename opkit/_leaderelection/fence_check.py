"""
The trial: whether the fence in the API server lets a process write that has just got its Lease.

Takes a cluster and the name of the Lease; gives the refusal, if there is one. Never changes anything: it asks by a dry
run, which `admission` makes the one request for Leases that the fence looks at.

It is for a fence that goes by old Leases. Up to Kubernetes 1.37, API servers stop following them for good when the last
policy that reads Leases is deleted; with a new one, they refuse the wrong processes until they are started again.
"""

from __future__ import annotations

import asyncio

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._leaderelection.fence_policy import is_refused
from opkit._leaderelection.record import empty_lease
from opkit.errors import ApiError

LEASES = Resource("coordination.k8s.io", "v1", "leases", kind="Lease")

# Seconds between two questions.
_PAUSE = 0.5


async def refusal(cluster: ClusterApi, lease: str, namespace: str, *, patience: float = 3.0) -> ApiError | None:
    """
    What the fence says to this process, which holds the Lease or has a part in the ring; `None` if it lets it write.

    API servers hear of a new holder within milliseconds, so a refusal counts if it lasts for `patience` seconds. `None`
    is also the answer if there is no fence, or if nobody can tell: the server can't be reached, or the right to create
    Leases is missing. Of several API servers only the one that answers is asked.
    """
    loop = asyncio.get_running_loop()
    end = loop.time() + patience
    error = await _refused(cluster, lease, namespace)
    while error is not None and loop.time() < end:
        await asyncio.sleep(_PAUSE)
        error = await _refused(cluster, lease, namespace)
    return error


async def _refused(cluster: ClusterApi, lease: str, namespace: str) -> ApiError | None:
    try:
        await cluster.create(LEASES, empty_lease(lease, namespace), namespace, dry_run=True)
    except ApiError as error:
        # The fence is asked first: whom it lets through is told that there is such a Lease already.
        return error if is_refused(error) else None
    return None
