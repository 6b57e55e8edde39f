"""Describe a plan's webhooks to the simulated API server, as JSON that needs no discovery."""

from collections.abc import Collection

from opkit._core.api import namespace_patterns
from opkit._core.api.body import Raw
from opkit._core.api.resource import Resource
from opkit._logging import get_logger
from opkit._registry.plan import webhook_manifests
from opkit._registry.plan.parts import AdmissionWebhook, Parts
from opkit._registry.plan.webhook_manifests import excluded_note, installed_in

logger = get_logger("opkit.webhooks")


def registration(plan: Parts, namespaces: Collection[str] = ()) -> Raw:
    """
    Return the registration that `opkit._apiserver.webhooks` describes, and warn of namespaces that it leaves out.

    `namespaces` are the names and patterns that the operator watches, or empty for all namespaces.
    """
    # As in generated manifests, where a label selector can't express a pattern.
    listed = namespaces if namespace_patterns.exact(namespaces) == set(namespaces) else ()
    for one in plan.webhooks:
        if note := excluded_note(one, installed_in(listed)):
            logger.warning("The webhook %s.", note)
    configurations = webhook_manifests.configurations(
        plan, "opkit", _unresolved, lambda path: {"url": path}, lambda webhook: installed_in(listed)
    )
    for configuration in configurations:
        for webhook in configuration["webhooks"]:
            for rule in webhook["rules"]:
                rule["scope"] = "*"
    return {"configurations": configurations, "conversions": {one.name: one.path for one in plan.conversions}}


def _unresolved(webhook: AdmissionWebhook) -> Resource:
    named = webhook.resource
    return Resource("*" if named.group is None else named.group, named.version or "*", named.name)
