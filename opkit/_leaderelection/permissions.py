"""
Rights: whether this process may take part in an election, asked before it does.

Takes a connection; raises one error with the rule to add. A server that gives no answer is asked again.
"""

from __future__ import annotations

from collections.abc import Sequence

from opkit._client.access_review import is_allowed
from opkit._core.api.protocol import ClusterApi
from opkit._leaderelection.election_loop import LEASES
from opkit.errors import ApiError, StartupError

NEEDED = ("get", "create", "update")
"""The verbs on its Lease without which a replica can't lead."""

NEEDED_TO_SHARE = (*NEEDED, "delete", "list", "watch")
"""Those on all Leases of the namespace, for replicas that share the objects."""

WANTED = ("list", "watch")
"""Beside those that are needed: without a watch the Lease has to be read again and again."""


async def review(cluster: ClusterApi, name: str | None, namespace: str, needed: Sequence[str]) -> None:
    """
    Check that the Lease can be used; without a name, all of the namespace.

    Raises `StartupError` if a right is missing, `ApiError` if there is no answer.
    """
    missing = [verb for verb in needed if not await _may(cluster, verb, name, namespace)]
    if missing:
        what = f"the Lease {namespace}/{name}" if name is not None else f"Leases in {namespace}"
        raise StartupError(
            f"the leader election has no right to {', '.join(missing)} {what}: add to a Role in the namespace "
            f"{namespace}: {{apiGroups: [{LEASES.group}], resources: [{LEASES.plural}], "
            f"verbs: [{', '.join(dict.fromkeys((*needed, *WANTED)))}]}}"
        )


async def _may(cluster: ClusterApi, verb: str, name: str | None, namespace: str) -> bool:
    # No rule can allow a creation for one name only.
    named = name if verb != "create" else None
    try:
        return await is_allowed(cluster, verb, LEASES.group, LEASES.plural, namespace=namespace, name=named)
    except ApiError as error:
        if error.status in (403, 404, 405):
            return True  # who may not even ask finds out by trying
        raise
