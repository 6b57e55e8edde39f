"""Find the resources that hosted kopf handlers name, and describe the permissions that can't be derived from them."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from opkit._cli.manifests.installation import Installation
from opkit._cli.manifests.kinds import Kinds, RbacKind
from opkit._registry.plan.parts import KopfHandler
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path


def watched_kinds(plan: Plan, kinds: Kinds) -> Iterator[tuple[KopfHandler, RbacKind]]:
    """Yield each kopf handler with the resource that kopf watches for it, if that is known without a cluster."""
    for handler in _watching(plan):
        if handler.resource is not None:
            with contextlib.suppress(ValueError):  # reported by `notes`
                yield handler, kinds.find(handler.resource)


def notes(plan: Plan, kinds: Kinds, installation: Installation) -> Iterator[str]:
    """Yield a line for each thing that the user must add or know to deploy the kopf handlers."""
    if not plan.kopf_handlers:
        return
    unknown: dict[str, tuple[KopfHandler, str]] = {}
    for handler in _watching(plan):
        if (reason := _why_unknown(handler, kinds)) is not None:
            unknown.setdefault(handler.target, (handler, reason))
    for handler, reason in unknown.values():
        yield f"{short_path(handler.file)}:{handler.line}: no RBAC rules for the kopf handler {handler.name}: {reason}"
    if any(handler.is_webhook for handler in plan.kopf_handlers):
        yield (
            "kopf's admission webhooks need a Service, a certificate and a webhook configuration, which are not "
            "generated; with settings.admission.managed, declare create and patch on both kinds of webhook "
            "configurations with opkit.rbac"
        )
    if None not in installation.role_scopes:
        yield (
            "kopf watches Namespaces and CRDs, so a ClusterRole is generated in spite of -n; to do without those "
            "rules, set settings.scanning.disabled in a kopf startup handler, or kopf retries a 403 for about a minute"
        )
    if not plan.permissions:
        yield "the RBAC rules cover kopf's own requests; declare those of your kopf handlers' clients with opkit.rbac"


def _watching(plan: Plan) -> list[KopfHandler]:
    return [handler for handler in plan.kopf_handlers if handler.needs_watch]


def _why_unknown(handler: KopfHandler, kinds: Kinds) -> str | None:
    if handler.resource is None:
        return f"it selects {handler.target}; declare list, watch and patch on each of them with opkit.rbac"
    try:
        kinds.find(handler.resource)
    except ValueError as error:
        return f"{error}, or save its CRD beside the handlers"
    return None
