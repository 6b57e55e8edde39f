"""Read the requests of service accounts from a real server's audit log."""

import collections
import json

POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- {level: Metadata, userGroups: ["system:serviceaccounts"]}
- level: None
"""


class Audit:
    """Hold the audit policy and log of one server."""

    def __init__(self, folder):
        self._log = folder / "audit.log"
        self._policy = folder / "policy.yaml"
        self._policy.write_text(POLICY)

    @property
    def options(self):
        """Return the kube-apiserver flags that enable the audit log."""
        return [f"--audit-policy-file={self._policy}", f"--audit-log-path={self._log}"]

    def requests(self, namespace, account):
        """Return all requests of a service account."""
        user = f"system:serviceaccount:{namespace}:{account}"
        lines = self._log.read_text().splitlines() if self._log.exists() else []
        return [one for one in map(json.loads, lines) if one["user"]["username"] == user]


def refused(requests):
    """Return the verb and path of each forbidden request."""
    return [(one["verb"], one["requestURI"]) for one in requests if one["responseStatus"].get("code") == 403]


def verbs(requests):
    """Return the verbs used on each resource, as RBAC rules name them."""
    found = collections.defaultdict(set)
    for one in requests:
        if about := one.get("objectRef"):
            names = filter(None, (about["resource"], about.get("subresource")))
            key = about.get("apiGroup", ""), "/".join(names)
            found[key].add(one["verb"])
            # An apply that creates the object also needs the `create` permission.
            if one["verb"] == "patch" and one["responseStatus"].get("code") == 201:
                found[key].add("create")
    return found
