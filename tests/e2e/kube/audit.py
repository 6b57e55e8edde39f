"""What service accounts have asked of a real server, by its audit log."""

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
    """The log of one server, in a folder of its own."""

    def __init__(self, folder):
        self._log = folder / "audit.log"
        self._policy = folder / "policy.yaml"
        self._policy.write_text(POLICY)

    @property
    def options(self):
        """Those that the server needs to be started with."""
        return [f"--audit-policy-file={self._policy}", f"--audit-log-path={self._log}"]

    def requests(self, namespace, account):
        """All requests of a service account."""
        user = f"system:serviceaccount:{namespace}:{account}"
        lines = self._log.read_text().splitlines() if self._log.exists() else []
        return [one for one in map(json.loads, lines) if one["user"]["username"] == user]


def refused(requests):
    """Verb and path of those that were forbidden."""
    return [(one["verb"], one["requestURI"]) for one in requests if one["responseStatus"].get("code") == 403]


def verbs(requests):
    """What was asked of which resource, as rules name both."""
    found = collections.defaultdict(set)
    for one in requests:
        if about := one.get("objectRef"):
            names = filter(None, (about["resource"], about.get("subresource")))
            key = about.get("apiGroup", ""), "/".join(names)
            found[key].add(one["verb"])
            # An apply of what is not there yet is a creation to the authorizer, too.
            if one["verb"] == "patch" and one["responseStatus"].get("code") == 201:
                found[key].add("create")
    return found
