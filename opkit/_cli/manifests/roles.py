"""
Roles: rules as the objects that give them to the operator's service account.

Takes the rules of each place; gives the account, and a role with its binding for each place.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.rules import Place, Rule
from opkit._core.api.body import Raw

_GROUP = "rbac.authorization.k8s.io"


def account(installation: Installation) -> Raw:
    """The service account that the operator runs as."""
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": installation.metadata(installation.namespace)}


def roles(installation: Installation, rules: Mapping[Place, Sequence[Rule]]) -> Iterator[Raw]:
    """The roles and their bindings."""
    subject = {"kind": "ServiceAccount", "name": installation.name, "namespace": installation.namespace}
    for place, found in rules.items():
        kind = "ClusterRole" if place is None else "Role"
        metadata = {**installation.metadata(place), "name": installation.role_name}
        yield {"apiVersion": f"{_GROUP}/v1", "kind": kind, "metadata": metadata, "rules": _written(found)}
        yield {
            "apiVersion": f"{_GROUP}/v1",
            "kind": f"{kind}Binding",
            "metadata": metadata,
            "roleRef": {"apiGroup": _GROUP, "kind": kind, "name": installation.role_name},
            "subjects": [subject],
        }


def _written(rules: Iterable[Rule]) -> list[Raw]:
    """The rules of a role; resources of one group with the same verbs share one, as controller-gen writes them."""
    shared: dict[tuple[str, tuple[str, ...], tuple[str, ...]], list[str]] = {}
    for rule in rules:
        shared.setdefault((rule.group, rule.verbs, rule.names), []).append(rule.resource)
    return [
        {
            "apiGroups": [group],
            "resources": resources,
            **({"resourceNames": list(names)} if names else {}),
            "verbs": list(verbs),
        }
        for (group, verbs, names), resources in shared.items()
    ]
