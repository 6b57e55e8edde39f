"""Point out the roles and bindings that the API server lets an operator write only with `escalate` or `bind`."""

import itertools
from collections.abc import Iterable, Iterator, Mapping

from opkit._generate.kinds import Kinds
from opkit._generate.rbac.rules import RoleScope, Rule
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
    declared = _written(plan, kinds, recorded)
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


def _written(plan: Plan, kinds: Kinds, recorded: Mapping[RoleScope, Iterable[Rule]]) -> set[tuple[str, str]]:
    """Return the group and plural of each resource that the handlers own, or declare or were seen to write."""
    controllers = [controller for resource in plan.resources for controller in resource.controllers]
    owned = [kinds.find(selector) for controller in controllers for selector in controller.owns]
    # A reconciled role also has a rule for patches, but these usually change only its finalizers.
    written = {(kind.group, kind.plural) for kind in owned}
    written |= {(rule.group, rule.resource) for rule in plan.permissions if _WRITES.intersection(rule.verbs)}
    recorded_rules = itertools.chain.from_iterable(recorded.values())
    return written | {(rule.group, rule.resource) for rule in recorded_rules if _WRITES.intersection(rule.verbs)}
