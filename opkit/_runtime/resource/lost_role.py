"""Explain how to finish finalizers in a terminating namespace, whose deletion has removed the operator's Role."""

import re
import shlex

from opkit._core.api.resource import Resource
from opkit._logging import get_logger

logger = get_logger("opkit.finalizers")

# The authorizer's message. Admission control also returns 403, but no permission would help there.
_DENIED = re.compile(r'User "(?P<user>[^"]+)" cannot \S+ resource .*? in the namespace "(?P<namespace>[^"]+)"')


class LostRoles:
    """Log the remedy for one kind, once for each namespace."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def report(self, resource: Resource, message: str) -> None:
        """Log the remedy if an error message says that RBAC denies a request that the resource's finalizers need."""
        denied = _DENIED.search(message)
        if denied is not None and denied["namespace"] not in self._reported:
            self._reported.add(denied["namespace"])
            logger.warning("%s", _remedy(resource, denied["namespace"], denied["user"]))


def _remedy(resource: Resource, namespace: str, user: str) -> str:
    kind = resource.kind_name
    resources = f"{kind},{kind}/status" if "status" in resource.subresources else kind
    role = f"finalize-{namespace}-{kind}"
    return (
        f"Any finalizers of {kind} in the namespace {namespace} can't finish without the operator's Role. If that "
        "namespace is terminating, it accepts no new Role, so grant a temporary ClusterRole: "
        f"`kubectl create clusterrole {role} --verb=get,list,watch,patch --resource={resources}` and "
        f"`kubectl create clusterrolebinding {role} --clusterrole={role} --user={shlex.quote(user)}`. "
        "Add any other rules that the cleanup needs, and delete both afterwards. To skip the cleanup instead, remove "
        f"the finalizers with: kubectl edit {kind} -n {namespace}. If the namespace is already gone, remove it from "
        "--watch-namespace."
    )
