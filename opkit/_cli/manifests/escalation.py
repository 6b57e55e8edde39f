"""Point out the roles and bindings that the API server lets an operator write only with `escalate` or `bind`."""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Mapping

from opkit._cli.manifests.kinds import Kinds
from opkit._cli.manifests.rules import RoleScope, Rule
from opkit._registry.plan.plan import Plan

_GROUP = "rbac.authorization.k8s.io"

_WRITES = {"create", "patch", "update"}

# For each written resource: the verb that lifts the restriction, and the resources on which it can be granted.
_NEEDS = {
    "roles": ("escalate", ("roles",)),
    "clusterroles": ("escalate", ("clusterroles",)),
    "rolebindings": ("bind", ("clusterroles", "roles")),
    "clusterrolebindings": ("bind", ("clusterroles",)),
}


def notes(
    plan: Plan, kinds: Kinds, rules: Mapping[RoleScope, Iterable[Rule]], recorded: Mapping[RoleScope, Iterable[Rule]]
) -> Iterator[str]:
    """Yield a line for each kind of role or binding that the handlers write without the verb that it may need."""
    owned = [kinds.find(one) for resource in plan.resources for each in resource.controllers for one in each.owns]
    # A reconciled role also has a rule for patches, but these usually change only its finalizers.
    declared = {(one.group, one.plural) for one in owned}
    declared |= {(one.group, one.resource) for one in plan.permissions if _WRITES.intersection(one.verbs)}
    declared |= {(one.group, one.resource) for found in recorded.values() for one in found if _WRITES & {*one.verbs}}
    granted = {
        (rule.resource, verb)
        for rule in itertools.chain.from_iterable(rules.values())
        if rule.group == _GROUP
        for verb in rule.verbs
    }
    for written, (verb, targets) in _NEEDS.items():
        is_written = (_GROUP, written) in declared and any((written, one) in granted for one in _WRITES)
        if is_written and not any((target, verb) in granted for target in targets):
            names = ', names=["ROLE"]' if verb == "bind" else ""
            calls = " or ".join(f'opkit.rbac("{one}.{_GROUP}", verbs=["{verb}"]{names})' for one in targets)
            yield (
                f"the operator writes {written}, which the API server rejects if they grant a permission that the "
                f"operator lacks; declare those permissions with opkit.rbac, or allow it to {verb} with {calls}"
            )
