"""
Build the ValidatingAdmissionPolicy that rejects writes from a replica that does not hold its Lease.

It covers the one case that a process can't detect itself: being suspended between checking the clock and sending a
request.
"""

import dataclasses
import json
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._leaderelection import lease_metadata

_NAME = "opkit-fence"

# The API server takes the pod name from the bound service account token, so it can't be forged.
_POD = 'request.userInfo.?extra[?"authentication.kubernetes.io/pod-name"][?0].orValue("")'

_HOLDER = 'params.?spec.?holderIdentity.orValue("")'

# Only dry runs of Lease requests are evaluated, to probe the policy. Standbys must create real Leases.
_IS_NO_LEASE = 'request.resource.group != "coordination.k8s.io" || request.dryRun'

# Match the whole name before the last "_", so that `web-1` does not match `web-10`.
_HOLDS = 'variables.holder.startsWith(variables.pod) && variables.holder.lastIndexOf("_") == size(variables.pod)'


@dataclasses.dataclass(frozen=True, slots=True)
class Fence:
    """Describe an admission policy that accepts the operator's writes only from a pod that holds a Lease."""

    lease: str
    namespace: str
    """The namespace of the Lease."""
    account: str
    """The service account of the operator, as NAMESPACE/NAME."""
    is_sharded: bool = False
    """Whether the replicas are sharded, as opposed to having a single leader."""

    @property
    def name(self) -> str:
        """
        Return the name of the ValidatingAdmissionPolicy and its binding.

        The name is the same with and without sharding, so that a change of mode replaces the old policy.
        """
        return f"{_NAME}.{self.namespace}.{self.lease}"

    def bodies(self) -> list[Raw]:
        """Return the manifests of the ValidatingAdmissionPolicy and its binding."""
        return [
            _object("ValidatingAdmissionPolicy", self.name, self._policy()),
            _object("ValidatingAdmissionPolicyBinding", self.name, self._binding()),
        ]

    def _policy(self) -> dict[str, Any]:
        user = f"system:serviceaccount:{self.account.replace('/', ':')}"
        return {
            # With Fail, an error before the user is matched would reject the requests of all users.
            "failurePolicy": "Ignore",
            "paramKind": {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"},
            "matchConstraints": {
                "resourceRules": [_rule(["*"], ["*/*"])],
                "excludeResourceRules": [
                    # Nodes renew Leases constantly. Creates are exempted by a match condition below.
                    _rule(["coordination.k8s.io"], ["leases"], ["UPDATE", "DELETE"]),
                    _rule(["", "events.k8s.io"], ["events"]),
                ],
            },
            "matchConditions": [
                {"name": "is-the-operator", "expression": f"request.userInfo.username == {json.dumps(user)}"},
                {"name": "is-no-lease", "expression": _IS_NO_LEASE},
            ],
            "variables": [{"name": "pod", "expression": _POD}, {"name": "holder", "expression": _HOLDER}],
            "validations": [
                _validation(
                    'variables.pod != ""',
                    "the service account token is not bound to a pod, so the request can't be matched to a "
                    "Lease holder",
                ),
                self._validation(),
            ],
        }

    def _validation(self) -> dict[str, str]:
        if not self.is_sharded:
            return _validation(_HOLDS, f"this pod does not hold the Lease {self.namespace}/{self.lease}")
        # The expression is evaluated for each Lease of the sharded replicas, and must be true for all.
        other = f"params.metadata.name != {json.dumps(f'{self.lease}-')} + variables.pod"
        return _validation(
            f'{other} || variables.holder != ""',
            f"this pod is a sharded replica of {self.namespace}/{self.lease}, but does not hold its own Lease",
        )

    def _binding(self) -> dict[str, Any]:
        leases = (
            {"selector": {"matchLabels": lease_metadata.labels(self.lease)}}
            if self.is_sharded
            else {"name": self.lease}
        )
        return {
            "policyName": self.name,
            "validationActions": ["Deny"],
            # Without a Lease the leader is unknown, and Deny would reject the requests of all users.
            "paramRef": {**leases, "namespace": self.namespace, "parameterNotFoundAction": "Allow"},
        }


def _object(kind: str, name: str, spec: dict[str, Any]) -> Raw:
    return {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def _rule(groups: list[str], resources: list[str], operations: Sequence[str] = ("*",)) -> dict[str, list[str]]:
    # All admission operations count as writes. That includes CONNECT, because exec in a pod has side effects.
    return {"apiGroups": groups, "apiVersions": ["*"], "operations": [*operations], "resources": resources}


def _validation(expression: str, message: str) -> dict[str, str]:
    return {"expression": expression, "message": message, "reason": "Forbidden"}
