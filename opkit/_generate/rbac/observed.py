"""Grant kopf handlers the requests in `--observed`, which they can't declare, and report what that option changes."""

from collections.abc import Iterator, Mapping, Sequence

from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds
from opkit._generate.rbac.rules import RoleScope, Rule, Rules, permitted_resource, rbac_call, rules_for
from opkit._generate.rbac.usage import Usage
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resource_names import rbac_name

RulesByScope = Mapping[RoleScope, Sequence[Rule]]


def granted_rules(
    plan: Plan, installation: Installation, kinds: Kinds, usage: Usage | None
) -> tuple[dict[RoleScope, list[Rule]], dict[RoleScope, list[Rule]]]:
    """Return the operator's RBAC rules, and those of them that only `--observed` asks for."""
    rules = rules_for(plan, installation, usage, kinds)
    if usage is None or not plan.kopf_handlers:
        return rules, {}
    recorded = recorded_rules(plan, installation, kinds, usage, rules)
    return merged(installation, rules, recorded), recorded


def recorded_rules(
    plan: Plan, installation: Installation, kinds: Kinds, usage: Usage, derived: RulesByScope
) -> dict[RoleScope, list[Rule]]:
    """Return the RBAC rules, by namespace, for the recorded requests that the `derived` rules don't allow."""
    rules = Rules(installation)
    for (group, resource), verbs in usage.used.items():
        # The record has no names or namespaces, so it can't show that a narrower declaration is too narrow.
        declared = [one for one in plan.permissions if (one.group, permitted_resource(one, kinds)) == (group, resource)]
        undeclared = verbs.difference(*(one.verbs for one in declared))
        for scope in rules.namespaces_of(kinds.named(group, resource.partition("/")[0])) if undeclared else ():
            present = [*derived.get(scope, ()), *derived.get(None, ())]
            allowed = [one.verbs for one in present if (one.group, one.resource, one.names) == (group, resource, ())]
            if missing := undeclared.difference(*allowed):
                rules.add(group, resource, missing, at=(scope,))
    return rules.by_namespace()


def merged(installation: Installation, *parts: RulesByScope) -> dict[RoleScope, list[Rule]]:
    rules = Rules(installation)
    for part in parts:
        for scope, found in part.items():
            for one in found:
                rules.add(one.group, one.resource, one.verbs, names=one.names, at=(scope,))
    return rules.by_namespace()


def notes(recorded: RulesByScope) -> Iterator[str]:
    """Yield a line for each RBAC rule that comes from the record."""
    places: dict[Rule, list[str]] = {}
    for scope, found in recorded.items():
        for rule in found:
            places.setdefault(rule, []).append("cluster-wide" if scope is None else f"in {scope}")
    for rule, where in places.items():
        plural, slash, subresource = rule.resource.partition("/")
        resource = f"{plural}{'.' if rule.group else ''}{rule.group}{slash}{subresource}"
        yield f"granted from the record: {', '.join(rule.verbs)} on {resource} {' and '.join(where)}"
    if recorded.keys() - {None}:
        yield (
            "the record has no namespaces, so its requests are granted only in those after --watch-namespace; if "
            "a handler uses another one, declare that with opkit.rbac(..., namespace=NAME), or omit that option"
        )


def owner_reference_notes(unrestricted: RulesByScope, restricted: RulesByScope) -> Iterator[str]:
    """
    Yield a line for each kind of child that has lost `delete`, which some clusters need to change owner references.

    Their other requirement, `update` on the owner's finalizers, is never dropped.
    """
    for (group, resource), verbs in sorted(_dropped_verbs(unrestricted, restricted).items()):
        if "delete" in verbs:
            needed = verbs & {"delete", "patch"}  # the change itself is a patch
            yield (
                f"--observed drops delete on {rbac_name(group, resource)}, which clusters with "
                "OwnerReferencesPermissionEnforcement, such as OpenShift, require to adopt or release a child, and "
                f"all clusters to prune one; to keep it, add {rbac_call(group, resource, needed)}"
            )


def _dropped_verbs(unrestricted: RulesByScope, restricted: RulesByScope) -> dict[tuple[str, str], set[str]]:
    """Return the verbs that `restricted` lacks in any namespace, by API group and resource."""
    dropped: dict[tuple[str, str], set[str]] = {}
    for scope, rules in unrestricted.items():
        present = [*restricted.get(scope, ()), *restricted.get(None, ())]
        for rule in rules:
            if rule not in present:
                key = (rule.group, rule.resource)
                missing = {verb for verb in rule.verbs if not any(kept.allows(verb, *key) for kept in present)}
                dropped.setdefault(key, set()).update(missing)
    return dropped
