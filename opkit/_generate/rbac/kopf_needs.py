"""Find the resources that hosted kopf handlers name, and describe the permissions that can't be derived from them."""

import contextlib
from collections.abc import Iterator

from opkit._generate.deployment_options.installation import Installation
from opkit._generate.kinds import Kinds, RbacKind
from opkit._registry.plan.parts import KopfHandler
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path


def watched_kinds(plan: Plan, kinds: Kinds) -> Iterator[tuple[KopfHandler, RbacKind]]:
    """Yield each kopf handler with each resource that kopf watches for it, if that is known without a cluster."""
    for handler in _watching(plan):
        with contextlib.suppress(ValueError):  # reported by `notes`
            yield from ((handler, kind) for kind in _kinds_of(handler, kinds))


def notes(plan: Plan, kinds: Kinds, installation: Installation, *, is_observed: bool) -> Iterator[str]:
    """Yield a line for each thing that the user must add or know to deploy the kopf handlers."""
    if not plan.kopf_handlers:
        return
    unknown: dict[str, tuple[KopfHandler, str]] = {}
    for handler in _watching(plan):
        if (gap := _missing_rules(handler, kinds)) is not None:
            unknown.setdefault(handler.target, (handler, gap))
    for handler, gap in unknown.values():
        yield f"{short_path(handler.file)}:{handler.line}: {gap}"
    if any(handler.is_webhook for handler in plan.kopf_handlers):
        yield (
            "kopf's admission webhooks need a Service, a certificate and a webhook configuration, which are not "
            "generated; with settings.admission.managed, declare create and patch on both kinds of webhook "
            "configurations with opkit.rbac"
        )
    if None not in installation.role_scopes:
        yield (
            "kopf watches Namespaces and CRDs, so a ClusterRole is generated in spite of --watch-namespace; to "
            "do without those rules, set settings.scanning.disabled in a kopf startup handler, or kopf retries a 403 "
            "for about a minute"
        )
    if not plan.permissions and not is_observed:
        yield (
            "the RBAC rules cover only kopf's own requests; record those of your handlers' clients with `pytest "
            "--opkit-rbac FILE` and pass --observed FILE, or declare them with opkit.rbac"
        )


def _watching(plan: Plan) -> list[KopfHandler]:
    return [handler for handler in plan.kopf_handlers if handler.needs_watch]


def _kinds_of(handler: KopfHandler, kinds: Kinds) -> list[RbacKind]:
    """Return the known resources that a kopf handler selects. Raises `ValueError` if it names an unknown one."""
    resource = handler.resource
    if resource is None:
        return [kind for kind in kinds.custom if handler.source.selects(kind.group, kind.categories)]
    if handler.source.has_other_name and resource.name.islower() and kinds.get(resource) is None:
        raise ValueError(f"{resource.name} is not a plural, which RBAC rules need; use plural=")
    return [kinds.find(resource)]


def _missing_rules(handler: KopfHandler, kinds: Kinds) -> str | None:
    """Return the cause and the fix if a kopf handler may need RBAC rules that can't be derived."""
    start, declare = f"no RBAC rules for the kopf handler {handler.name}", "declare list, watch and patch on"
    try:
        found = _kinds_of(handler, kinds)
    except ValueError as error:
        return f"{start}: {error}, or pass its CRD with --crds"
    if handler.resource is not None:
        return None
    if not found:
        return f"{start}: it selects {handler.target}; {declare} each of them with opkit.rbac"
    return (
        f"the kopf handler {handler.name} selects {handler.target}, and has RBAC rules for "
        f"{', '.join(map(str, found))}; if the cluster has others, {declare} them with opkit.rbac"
    )
