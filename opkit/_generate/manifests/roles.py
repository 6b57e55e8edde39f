"""Generate the operator's ServiceAccount, roles and role bindings."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from opkit._core.api.body import Raw
from opkit._generate.deployment_options.installation import Installation
from opkit._generate.rbac.rules import RoleScope, Rule

_GROUP = "rbac.authorization.k8s.io"
RBAC_API = f"{_GROUP}/v1"


def account(installation: Installation) -> Raw:
    metadata = {**installation.metadata(installation.namespace), "name": installation.account_name}
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}


def roles(installation: Installation, rules: Mapping[RoleScope, Sequence[Rule]]) -> Iterator[Raw]:
    """Yield a Role and RoleBinding for each namespace, and a ClusterRole and its binding for cluster-wide rules."""
    for scope, found in rules.items():
        kind = "ClusterRole" if scope is None else "Role"
        metadata = {**installation.metadata(scope), "name": installation.role_name}
        role = {"apiVersion": RBAC_API, "kind": kind, "metadata": metadata, "rules": policy_rules(found)}
        yield role
        yield binding(role, installation.account_name, installation.namespace)


def binding(role: Raw, account_name: str, namespace: str) -> Raw:
    return {
        "apiVersion": RBAC_API,
        "kind": f"{role['kind']}Binding",
        "metadata": role["metadata"],
        "roleRef": {"apiGroup": _GROUP, "kind": role["kind"], "name": role["metadata"]["name"]},
        "subjects": [{"kind": "ServiceAccount", "name": account_name, "namespace": namespace}],
    }


def policy_rules(rules: Iterable[Rule]) -> list[Raw]:
    """Return a role's rules, merging resources with the same group and verbs as controller-gen does."""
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
