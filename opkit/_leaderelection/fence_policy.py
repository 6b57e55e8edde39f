"""
The fence in the API server: a policy by which it refuses what a replica writes without its Lease.

Takes names; gives the policy and its binding as bodies, and tells their refusals from others. Pure. It is for what no
process can know of itself: that it was stopped between its last look at the clock and the sending of a request.
"""

from __future__ import annotations

import dataclasses
import json
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import Raw
from opkit._leaderelection import lease_metadata
from opkit.errors import ApiError, Forbidden

_NAME = "opkit-fence"

# Whose token it is. Servers take it from tokens that are bound to a pod, so that nobody can claim another name.
_POD = 'request.userInfo.?extra[?"authentication.kubernetes.io/pod-name"][?0].orValue("")'

_HOLDER = 'params.?spec.?holderIdentity.orValue("")'

# A dry run is a question to this policy: see `trial`. Standbys create Leases in earnest.
_IS_NO_LEASE = 'request.resource.group != "coordination.k8s.io" || request.dryRun'

# Exactly up to the last "_": `web-1` is not `web-10`.
_HOLDS = 'variables.holder.startsWith(variables.pod) && variables.holder.lastIndexOf("_") == size(variables.pod)'


@dataclasses.dataclass(frozen=True, slots=True)
class Fence:
    """Whose writes need which Lease."""

    lease: str
    namespace: str
    """That of the Lease."""
    account: str
    """The service account of the operator, as NAMESPACE/NAME."""
    is_ring: bool = False
    """Whether the replicas share the objects; else one of them has all."""

    @property
    def name(self) -> str:
        """The name of the policy and of its binding: the same for both modes, so that one takes the other's place."""
        return f"{_NAME}.{self.namespace}.{self.lease}"

    def bodies(self) -> list[Raw]:
        """The policy and its binding."""
        return [
            _object("ValidatingAdmissionPolicy", self.name, self._policy()),
            _object("ValidatingAdmissionPolicyBinding", self.name, self._binding()),
        ]

    def _policy(self) -> dict[str, Any]:
        user = f"system:serviceaccount:{self.account.replace('/', ':')}"
        return {
            # What goes wrong before a policy has looked at the user would else be refused to everybody.
            "failurePolicy": "Ignore",
            "paramKind": {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"},
            "matchConstraints": {
                "resourceRules": [_rule(["*"], ["*/*"])],
                "excludeResourceRules": [
                    # Nodes renew theirs all the time. Who creates one is let through below.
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
                _validation('variables.pod != ""', "the token is not bound to a pod, so its holder is not known"),
                self._validation(),
            ],
        }

    def _validation(self) -> dict[str, str]:
        if not self.is_ring:
            return _validation(_HOLDS, f"this pod does not hold the Lease {self.namespace}/{self.lease}")
        # It is asked for each Lease of the ring, and has to be true of all.
        other = f"params.metadata.name != {json.dumps(f'{self.lease}-')} + variables.pod"
        return _validation(
            f'{other} || variables.holder != ""', f"this pod has no part in the ring {self.namespace}/{self.lease}"
        )

    def _binding(self) -> dict[str, Any]:
        leases = (
            {"selector": {"matchLabels": lease_metadata.labels(self.lease)}} if self.is_ring else {"name": self.lease}
        )
        return {
            "policyName": self.name,
            "validationActions": ["Deny"],
            # Without a Lease there is nobody to be told from others. To deny would be to deny it to everybody.
            "paramRef": {**leases, "namespace": self.namespace, "parameterNotFoundAction": "Allow"},
        }


def is_refused(error: ApiError) -> bool:
    """Whether such a policy has refused a write: by then, the server had seen that its Lease is another's."""
    return isinstance(error, Forbidden) and f"ValidatingAdmissionPolicy '{_NAME}." in error.message


def _object(kind: str, name: str, spec: dict[str, Any]) -> Raw:
    return {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def _rule(groups: list[str], resources: list[str], operations: Sequence[str] = ("*",)) -> dict[str, list[str]]:
    # All operations are writes, also CONNECT: what is executed in a pod changes things.
    return {"apiGroups": groups, "apiVersions": ["*"], "operations": [*operations], "resources": resources}


def _validation(expression: str, message: str) -> dict[str, str]:
    return {"expression": expression, "message": message, "reason": "Forbidden"}
