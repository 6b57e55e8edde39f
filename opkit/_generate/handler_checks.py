"""
Find the declarations that would not work as they are written, for `opkit check` and `opkit generate`.

These are warnings, because the rest of the operator works. A resource that may exist in some cluster is not reported.
"""

import difflib
from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._core.api.resource import ResourceSelector
from opkit._files.crd_files import is_v1
from opkit._generate import builtin_api
from opkit._generate.kinds import Kinds, RbacKind
from opkit._registry.declarations.source import external_calls
from opkit._registry.plan.external_fields import UNKNOWN_FIELD, declared_fields, unclear_handlers
from opkit._registry.plan.missing_names import may_name_operator, missing_names
from opkit._registry.plan.parts import (
    AdmissionWebhook,
    ControllerPlan,
    ConversionWebhook,
    Handler,
    KopfHandler,
    ResourcePlan,
)
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.printing import short_path
from opkit._registry.plan.webhook_manifests import is_satisfiable
lazy from opkit._crd.schemas.health import version_gaps

_NEVER = "is never called"


def notes(plan: Plan, kinds: Kinds) -> Iterator[str]:
    """Yield a line with the place, the cause and the fix for each such declaration."""
    for handler, effect, resource in _watches(plan):
        if reason := _why_missing(resource, kinds) or _why_unwatchable(resource, kinds):
            yield _note(handler, f"{handler.name}() {effect}: {reason}")
    for handler, problem in (*_external_problems(plan, kinds), *_health_problems(plan, kinds)):
        yield _note(handler, f"{handler.name}() {problem}")
    for webhook in plan.webhooks:
        yield from (_note(webhook.handler, f"{webhook.name} {one}") for one in _webhook_problems(webhook, kinds))
    for conversion in plan.conversions:
        for handler, reason in _unused_converters(conversion, kinds):
            yield _note(handler, f"{handler.name}() {_NEVER}: {reason}")


def name_notes(plan: Plan) -> Iterator[str]:
    """Yield a line for each missing name. It is no error, because tests and the embedded API server need no names."""
    for line in missing_names(plan, has_operator_name=may_name_operator(plan)):
        yield f"{line}. Until then, the operator does not start on a real cluster"


def _note(handler: Handler | KopfHandler, text: str) -> str:
    return f"{short_path(handler.file)}:{handler.line}: {text}"


def _watches(plan: Plan) -> Iterator[tuple[Handler | KopfHandler, str, ResourceSelector]]:
    """Yield each watched resource with its handler, and the effect on the handler if there is no such resource."""
    for resource in plan.resources:
        for controller in resource.controllers:
            if not resource.resource.is_wildcard:
                yield controller.reconcile, _NEVER, resource.resource
            yield from ((controller.reconcile, f"can't own {one}", one) for one in controller.owns)
        yield from ((one.mapper, _NEVER, one.resource) for one in resource.secondaries)
        for one in (*resource.references, *resource.chained):
            yield one.function, f"can't refer to {one.resource}", one.resource
    yield from ((one, _NEVER, one.resource) for one in plan.kopf_handlers if one.needs_watch and one.resource)


def _why_missing(resource: ResourceSelector, kinds: Kinds) -> str | None:
    """Return the cause and the fix if a resource is known not to exist."""
    kind, version = kinds.get(resource), resource.version
    if kind is not None and kind.definition is not None:
        if version is None or version in kind.versions:
            return None
        return f"{_crd(kind)} does not serve {version}; use {' or '.join(kind.versions) or 'a served version'}"
    if (builtin := _builtin(resource, kinds)) is not None:
        if version is None or builtin_api.has_version(builtin[0], version):
            return None
        served = (
            kind.versions[0] if kind is not None and kind.versions else "a version that `kubectl api-versions` lists"
        )
        return f"Kubernetes does not serve {builtin[1]} as {version}; use {served}"
    if resource.group is None:
        return None
    return _why_not_custom(resource.group, resource.name, kinds) or _why_not_builtin(resource.group, resource.name)


def _why_not_custom(group: str, name: str, kinds: Kinds) -> str | None:
    for kind in kinds.custom:
        if kind.group == group and _is_typo(name, kind.plural, kind.other_names):
            return f"{_crd(kind)} does not have the name {name}; unless another CRD defines it, use {kind.plural}"
    return None


def _why_not_builtin(group: str, name: str) -> str | None:
    table = builtin_api.resources()
    if group not in table and "." in group:
        return None
    alike = [(group, plural) for plural, names in table.get(group, {}).items() if _is_typo(name, plural, names)]
    alike += [(other, name.lower()) for other in table if other != "extensions" and name.lower() in table[other]]
    # A later release or an aggregated API may add resources to the other groups.
    if not alike and group not in builtin_api.CLOSED_GROUPS:
        return None
    fix = f"use {alike[0][1]} in {_group(alike[0][0])}" if alike else "`kubectl api-resources` lists the names"
    return f"Kubernetes has no resource {name} in {_group(group)}; {fix}"


def _group(name: str) -> str:
    return f"the group {name}" if name else "the core group"


def _is_typo(name: str, plural: str, other_names: frozenset[str]) -> bool:
    """Return whether a name differs from a plural only in its ending, or in about one letter."""
    name = name.lower()
    stems = (one.lower() for one in other_names if len(one) >= len(plural) - 2)  # not the short names
    if any(name.startswith(stem) and len(name) <= len(stem) + 2 for stem in stems):
        return True
    return abs(len(name) - len(plural)) <= 2 and difflib.SequenceMatcher(None, name, plural).ratio() >= 0.85


def _why_unwatchable(resource: ResourceSelector, kinds: Kinds) -> str | None:
    if (builtin := _builtin(resource, kinds)) is not None and builtin[1] in builtin_api.UNWATCHABLE:
        return f"{builtin[1]} are not stored, so they can't be watched; name another resource"
    return None


def _builtin(resource: ResourceSelector, kinds: Kinds) -> tuple[str, str] | None:
    """Return the group and the plural of a built-in resource."""
    kind = kinds.get(resource)
    group, name = (kind.group, kind.plural) if kind is not None else (resource.group, resource.name)
    if group is None or (kind is not None and not kind.is_builtin):
        return None
    for plural, names in builtin_api.resources().get(group, {}).items():
        # A kind has capitals, but a plural has none.
        if name == plural or name.lower() in names - {plural}:
            return group, plural
    return None


def _crd(kind: RbacKind) -> str:
    return f"the CRD {kind}, as its file defines it," if kind.is_external else f"the CRD {kind}"


def _versions(crd: Raw) -> dict[str, Raw]:
    """Return the versions of a CRD by name, including those that it does not serve."""
    return {str(one.get("name")): one for one in crd["spec"].get("versions") or () if isinstance(one, dict)}


def _webhook_problems(webhook: AdmissionWebhook, kinds: Kinds) -> Iterator[str]:
    """Yield the ways in which the API server does not call a webhook as it is declared."""
    builtin, kind = _builtin(webhook.resource, kinds), kinds.get(webhook.resource)
    plural, subresource = builtin and builtin[1], webhook.subresource
    if reason := _why_missing(webhook.resource, kinds) or _why_no_requests(webhook, builtin, kind):
        yield f"{_NEVER}: {reason}"
        return
    # An aggregated API may have other subresources, with any operations.
    if builtin is not None or subresource in ("scale", "status"):
        yield from _operation_problems(webhook, builtin_api.operations(plural, subresource))
    if plural in builtin_api.REVIEWS:
        yield f"{_NEVER} on Kubernetes 1.37, which does not send {plural} to webhooks; use an authorization webhook"
    if webhook.label_selector and not builtin_api.has_labels(plural, subresource):
        effect = "is called for all objects" if webhook.label_selector.matches({}) else _NEVER
        yield (
            f"{effect}: label_selector= is matched against the {subresource or 'binding'} request, which lacks the "
            "object's labels; remove it, and read the object with cluster.get() in the function"
        )
    for option, selector in (("label", webhook.label_selector), ("namespace", webhook.namespace_selector)):
        if selector and not is_satisfiable(selector):
            yield f'{_NEVER}: no labels meet all of {option}_selector="{selector}"; for alternatives, use `in (a,b)`'
    if webhook.namespace_selector and kind is not None and not kind.has_namespace_labels:
        yield f"is called for all objects: {kind} are cluster-scoped; use label_selector=, not namespace_selector="


def _why_no_requests(webhook: AdmissionWebhook, builtin: tuple[str, str] | None, kind: RbacKind | None) -> str | None:
    """Return the cause and the fix if the API server sends no requests for an existing resource to a webhook."""
    if builtin is not None and builtin[0] == "admissionregistration.k8s.io":
        return f"the API server does not send {builtin[1]} to webhooks; restrict them with RBAC"
    if builtin is not None:
        subject, known = f"the resource {builtin[1]}", builtin_api.subresources(*builtin)
    elif kind is not None and kind.definition is not None:
        version = webhook.resource.version or next(iter(kind.versions), None)
        found = _versions(kind.definition).get(str(version), {}).get("subresources")
        subject, known = _crd(kind), frozenset(found or kind.definition["spec"].get("subresources") or ())
    else:
        return None
    if webhook.subresource is None or webhook.subresource in known:
        return None
    usable = [f'"{one}"' for one in sorted(known) if builtin_api.operations(None, one)]
    fix = f"use {' or '.join(usable)}" if usable else "remove subresource="
    return f"{subject} has no subresource {webhook.subresource}; {fix}"


def _operation_problems(webhook: AdmissionWebhook, possible: tuple[str, ...]) -> Iterator[str]:
    target = f"{webhook.resource.name}/{webhook.subresource}" if webhook.subresource else webhook.resource.name
    impossible = [one for one in webhook.operations if one not in possible]
    listed = ", ".join(f'"{one}"' for one in possible)
    if not possible:
        yield f"{_NEVER}: {target} can only be read, and reads are not sent to webhooks; restrict them with RBAC"
    elif len(impossible) == len(webhook.operations):
        yield f"{_NEVER}: {target} gets no {' or '.join(impossible)} requests; use operations=[{listed}]"
    elif "delete" in impossible:  # unlike the other two, it is not among the default operations
        yield f"{_NEVER} for a deletion: {target} gets no delete requests; use operations=[{listed}]"


def _unused_converters(conversion: ConversionWebhook, kinds: Kinds) -> Iterator[tuple[Handler, str]]:
    """Yield each function that no conversion between the versions of its CRD uses, with the cause and the fix."""
    kind = kinds.get(ResourceSelector(conversion.plural, conversion.group))
    if kind is None or kind.definition is None or kind.plural != conversion.plural:
        if reason := _why_not_custom(conversion.group, conversion.plural, kinds):
            yield from ((one.handler, reason) for one in conversion.converters)
        return
    versions = _versions(kind.definition)
    used = {one for source in versions for target in versions for one in conversion.route(source, target) or ()}
    for one in conversion.converters:
        if one not in used and (unknown := [name for name in (one.source, one.target) if name not in versions]):
            yield one.handler, f"{_crd(kind)} has no version {unknown[0]}; add the version, or remove the function"


def _external_problems(plan: Plan, kinds: Kinds) -> Iterator[tuple[Handler, str]]:
    """Yield each handler whose use of `external` would fail or leak, with the cause and the fix."""
    for resource in plan.resources:
        yield from ((handler, UNKNOWN_FIELD) for handler in unclear_handlers(resource))
        for handler in resource.external_handlers:
            calls = external_calls(handler.function)
            fields = [*declared_fields(resource), *(field for _, field in calls if field is not None)]
            kind = kinds.get(resource.resource)
            is_used = calls or fields or handler.object_argument != "external"
            if is_used and kind is not None and kind.definition is not None:
                yield from ((handler, one) for one in _schema_problems(resource, kind, fields))
            if not resource.finalizers and any(method == "create_once" for method, _ in calls):
                fix = "add an @opkit.finalizer that calls external.lookup()"
                yield handler, f"creates an external resource that outlives its object; unless that is intended, {fix}"


def _schema_problems(resource: ResourcePlan, kind: RbacKind, fields: list[str]) -> Iterator[str]:
    if not kind.has_status:
        yield f"can't use external: the CRD {kind} has no status subresource; add one, or declare a status in its class"
        return
    assert kind.definition is not None
    wanted = resource.resource.version or next(iter(kind.versions), None)
    for version in kind.definition["spec"].get("versions") or ():
        if isinstance(version, dict) and version.get("name") == wanted:
            root = (version.get("schema") or {}).get("openAPIV3Schema") or {}
            for field in dict.fromkeys(fields) if root else ():
                if not _keeps(root, ["status", field]):
                    yield f"can't store status.{field}, which the CRD {kind} would drop; add that field to the status"


def _keeps(schema: Raw, path: list[str]) -> bool:
    """Return whether the API server would store the field at a path."""
    if not path:
        return True
    if (inner := (schema.get("properties") or {}).get(path[0])) is not None:
        return _keeps(inner, path[1:])
    return bool(schema.get("x-kubernetes-preserve-unknown-fields")) or "additionalProperties" in schema


def _health_problems(plan: Plan, kinds: Kinds) -> Iterator[tuple[Handler, str]]:
    """Yield each handler whose `health=True` would not work as expected, with the cause and the fix."""
    for resource in plan.resources:
        controllers = [controller for controller in resource.controllers if controller.health]
        for controller in controllers:
            texts = list(_handler_problems(controller))
            if controller is controllers[0] and not resource.resource.is_wildcard:
                texts += _crd_problems(resource.resource, kinds)
            yield from ((controller.reconcile, f"has health=True, but {text}") for text in texts)


def _handler_problems(controller: ControllerPlan) -> Iterator[str]:
    handler = controller.reconcile
    if not handler.takes_all and "conditions" not in handler.arguments:
        yield 'can\'t set Ready, so no object becomes healthy; take `conditions`, and call conditions.set("Ready", ...)'
    if controller.filters.update is not None:
        yield "its update filter can't reject a new generation; to skip work, check for that in the handler"


def _crd_problems(resource: ResourceSelector, kinds: Kinds) -> Iterator[str]:
    kind = kinds.get(resource)
    if kind is None or kind.definition is None:
        yield f"the CRD of {resource} could not be checked; pass it with --crds, or save it beside the handlers"
    elif not is_v1(kind.definition):
        yield f"the CRD {kind} could not be checked; convert it to apiextensions.k8s.io/v1"
    elif kind.is_external:
        for version in kind.definition["spec"].get("versions") or ():
            if isinstance(version, dict) and version.get("name") in kind.versions:
                place = f"{version['name']} of the CRD {kind}"
                try:
                    yield from (f"in {place}, {cause}; {fix}" for cause, fix in version_gaps(version))
                except AttributeError, TypeError:  # no server has validated the file
                    yield f"{place} is malformed; `kubectl apply --dry-run=server` shows where"
