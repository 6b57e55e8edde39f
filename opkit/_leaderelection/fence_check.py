"""
Check that the fencing admission policy accepts writes from a process that has just acquired its Lease.

The check is a dry-run create, which is the only Lease request that the policy in `fence_policy` evaluates.

It detects a policy that uses stale Leases. Up to Kubernetes 1.37, an API server permanently stops watching Leases for
policies when the last policy that reads them is deleted. A new policy then rejects the wrong processes until the server
restarts.
"""

import asyncio

from opkit._core.api.protocol import ClusterApi
from opkit._core.api.resource import Resource
from opkit._leaderelection.fence_policy import is_refused
from opkit._leaderelection.record import empty_lease
from opkit.errors import ApiError

LEASES = Resource("coordination.k8s.io", "v1", "leases", kind="Lease")

# Seconds between attempts.
_PAUSE = 0.5


async def refusal(cluster: ClusterApi, lease: str, namespace: str, *, timeout: float = 3.0) -> ApiError | None:
    """
    Return the error with which the fencing admission policy rejects this process's writes, or `None`.

    API servers learn of a new holder within milliseconds, so only a rejection that persists until the timeout counts.
    The result is also `None` if there is no policy, the server is unreachable, or the permission to create Leases is
    missing. With several API servers, only the one that responds is checked.
    """
    loop = asyncio.get_running_loop()
    end = loop.time() + timeout
    error = await _refused(cluster, lease, namespace)
    while error is not None and loop.time() < end:
        await asyncio.sleep(_PAUSE)
        error = await _refused(cluster, lease, namespace)
    return error


async def _refused(cluster: ClusterApi, lease: str, namespace: str) -> ApiError | None:
    try:
        await cluster.create(LEASES, empty_lease(lease, namespace), namespace, dry_run=True)
    except ApiError as error:
        # Admission comes first, so a process that passes it gets AlreadyExists.
        return error if is_refused(error) else None
    return None
