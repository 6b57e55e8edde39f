"""Build the webhook configurations and CRD conversion settings of a plan, for real and for simulated API servers."""

from collections.abc import Callable

from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._core.api.selector import LabelSelector, Requirement
from opkit._registry.plan.parts import AdmissionWebhook, ConversionWebhook, Parts
from opkit._registry.plan.webhook_namespaces import effective_selector, installed_in

API_VERSION = "admissionregistration.k8s.io/v1"
KINDS = {"mutate": "MutatingWebhookConfiguration", "validate": "ValidatingWebhookConfiguration"}

_OPERATORS = {"in": "In", "notin": "NotIn", "exists": "Exists", "!": "DoesNotExist"}

ClientConfig = Callable[[str], Raw]
"""A function that returns the `clientConfig` for a webhook's URL path."""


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
    """Return the `spec.conversion` of a CRD."""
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
