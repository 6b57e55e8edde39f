"""
Build a plan's webhook configurations and conversion settings, and decide in which namespaces they apply.

Real and simulated API servers get the same ones.
"""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.api.selector import LabelSelector, Requirement
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook, Parts

API_VERSION = "admissionregistration.k8s.io/v1"
KINDS = {"mutate": "MutatingWebhookConfiguration", "validate": "ValidatingWebhookConfiguration"}

_OPERATORS = {"in": "In", "notin": "NotIn", "exists": "Exists", "!": "DoesNotExist"}

ClientConfig = Callable[[str], Raw]
"""A function that returns the `clientConfig` for a webhook's URL path."""


NAMESPACE_LABEL = "kubernetes.io/metadata.name"

OTHER = "*"
"""A stand-in for all the values of a label that no selector mentions. It is not a valid value itself."""


def configurations(
    plan: Parts,
    name: str,
    resolve: Callable[[AdmissionWebhook], Resource],
    client_config: ClientConfig,
    installed: Callable[[AdmissionWebhook], Requirement | None] = lambda webhook: installed_in(),
) -> list[Raw]:
    """
    Return the mutating and the validating webhook configuration, or only those that have webhooks.

    `installed` returns the requirement that selects the installation's namespaces for a webhook, or `None` for all.
    """
    found = []
    for kind in KINDS:
        declared = (webhook for webhook in plan.webhooks if webhook.kind == kind)
        webhooks = [_webhook(webhook, resolve(webhook), client_config, installed(webhook)) for webhook in declared]
        if webhooks:
            found.append(
                {"apiVersion": API_VERSION, "kind": KINDS[kind], "metadata": {"name": name}, "webhooks": webhooks}
            )
    return found


def conversion(webhook: ConversionWebhook, client_config: ClientConfig) -> Raw:
    settings = {"clientConfig": client_config(webhook.path), "conversionReviewVersions": ["v1"]}
    return {"strategy": "Webhook", "webhook": settings}


def _webhook(
    one: AdmissionWebhook, resource: Resource, client_config: ClientConfig, installed: Requirement | None
) -> Raw:
    rule = {
        "apiGroups": [resource.group],
        "apiVersions": [resource.version],
        "operations": [operation.upper() for operation in one.operations],
        "resources": [f"{resource.plural}/{one.subresource}" if one.subresource else resource.plural],
        "scope": "Namespaced" if resource.namespaced else "Cluster",
    }
    found = {
        "name": one.name,
        "admissionReviewVersions": ["v1"],
        "clientConfig": client_config(one.path),
        "rules": [rule],
        "matchPolicy": "Equivalent",
        "failurePolicy": one.on_failure.capitalize(),
        "timeoutSeconds": one.timeout,
        "sideEffects": "None" if one.dry_run_safe else "NoneOnDryRun",
    }
    if namespaces := effective_selector(one, installed):
        found["namespaceSelector"] = _selector(namespaces)
    if one.label_selector:
        found["objectSelector"] = _selector(one.label_selector)
    if one.match:
        found["matchConditions"] = [
            {"name": f"match-{number}", "expression": text} for number, text in enumerate(one.match, 1)
        ]
    if one.kind == "mutate":
        found["reinvocationPolicy"] = "IfNeeded" if one.again else "Never"
    return found


def _selector(selector: LabelSelector) -> Raw:
    expressions = [
        {"key": one.key, "operator": _OPERATORS[one.op], **({"values": list(one.values)} if one.values else {})}
        for one in selector.requirements
    ]
    return {"matchExpressions": expressions}


def installed_in(namespaces: Collection[str] = (), own_namespace: str | None = None) -> Requirement:
    """
    Return the requirement that selects an installation's namespaces.

    Without `namespaces`, these are all but kube-system and `own_namespace`, so that an outage of the operator can't
    keep it or the cluster from recovering.
    """
    excluded = {"kube-system", own_namespace or "kube-system"}
    return Requirement.of(NAMESPACE_LABEL, "in" if namespaces else "notin", namespaces or excluded)


def effective_selector(webhook: AdmissionWebhook, installed: Requirement | None) -> LabelSelector:
    """Return the `namespaceSelector` of a webhook: its own one, within the installation's namespaces."""
    own = (webhook.namespace_selector or LabelSelector()).requirements
    return LabelSelector(
        own if webhook.all_namespaces or installed is None else tuple(dict.fromkeys((installed, *own)))
    )


def accepted_values(selector: LabelSelector, key: str, *others: LabelSelector) -> set[str | None]:
    """
    Return the values of one label that a selector accepts, among those that it and `others` mention.

    `None` stands for an absent label, and `OTHER` for any further value.
    """
    mentioned = {
        value for one in (selector, *others) for it in one.requirements if it.key == key for value in it.values
    }
    candidates = {*mentioned, OTHER, OTHER if key == NAMESPACE_LABEL else None}  # every namespace has a name
    own = [one for one in selector.requirements if one.key == key]
    return {value for value in candidates if all(one.matches({key: value}) for one in own)}


def is_satisfiable(selector: LabelSelector) -> bool:
    return all(accepted_values(selector, one.key) for one in selector.requirements)


def lost_values(before: LabelSelector, after: LabelSelector) -> dict[str, set[str | None]]:
    """Return the values that only `before` accepts, by label. It is empty if `after` selects all that `before` does."""
    keys = sorted({one.key for one in after.requirements}) if is_satisfiable(before) else []
    lost = {key: accepted_values(before, key, after) - accepted_values(after, key, before) for key in keys}
    return {key: values for key, values in lost.items() if values}


def excluded_note(webhook: AdmissionWebhook, installed: Requirement | None) -> str | None:
    """Return a warning if a webhook's selector asks for namespaces that are not the installation's."""
    asked = webhook.namespace_selector
    if asked is None or installed is None or not is_satisfiable(asked):
        return None
    selector = effective_selector(webhook, installed)
    names = sorted(map(str, lost_values(asked, selector).get(NAMESPACE_LABEL, ())))
    if not is_satisfiable(selector):
        effect = "is never called"
    elif names and OTHER not in accepted_values(asked, NAMESPACE_LABEL):
        effect = f"is not called in {', '.join(names)}"
    elif names and not asked:
        effect = "is not called in all namespaces"
    else:
        return None
    own = f"{'' if installed.op == 'in' else 'all but '}{', '.join(installed.values)}"
    return (
        f'{webhook.name} {effect}, because namespace_selector="{asked}" only narrows the namespaces of the '
        f"installation ({own}); list the namespaces after --watch-namespace, or pass all_namespaces=True"
    )
