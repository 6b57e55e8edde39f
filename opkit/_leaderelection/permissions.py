"""Check the RBAC permissions on Leases before joining an election."""

from collections.abc import Sequence

from opkit._client.access_review import is_allowed
from opkit._core.api.protocol import ClusterApi
from opkit._leaderelection.election_loop import LEASES
from opkit.errors import ApiError, StartupError

NEEDED = ("get", "create", "update")
"""The verbs that a replica needs on its Lease to become the leader."""

NEEDED_FOR_SHARDING = (*NEEDED, "delete", "list", "watch")
"""The verbs that sharded replicas need on all Leases in the namespace."""

RECOMMENDED = ("list", "watch")
"""The optional RBAC verbs that let a replica watch its Lease instead of polling it."""


async def review(cluster: ClusterApi, name: str | None, namespace: str, needed: Sequence[str]) -> None:
    """
    Check the RBAC permissions on one Lease, or without `name` on all Leases in the namespace.

    Raises `StartupError` with the rule to add if a permission is missing, or `ApiError` if the check itself fails.
    """
    missing = [verb for verb in needed if not await _may(cluster, verb, name, namespace)]
    if missing:
        what = f"the Lease {namespace}/{name}" if name is not None else f"Leases in {namespace}"
        raise StartupError(
            f"leader election lacks the RBAC permission to {', '.join(missing)} {what}; add this rule to "
            f"a Role in the namespace {namespace}: "
            f"{{apiGroups: [{LEASES.group}], resources: [{LEASES.plural}], "
            f"verbs: [{', '.join(dict.fromkeys((*needed, *RECOMMENDED)))}]}}"
        )


async def _may(cluster: ClusterApi, verb: str, name: str | None, namespace: str) -> bool:
    # RBAC can't restrict create to one name.
    named = name if verb != "create" else None
    try:
        return await is_allowed(cluster, verb, LEASES.group, LEASES.plural, namespace=namespace, name=named)
    except ApiError as error:
        if error.status in (403, 404, 405):
            return True  # access reviews are unavailable, so just try the request
        raise
