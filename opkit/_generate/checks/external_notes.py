"""Find the uses of the `external` argument that would fail or leak, for `opkit check` and `opkit generate`."""

from collections.abc import Iterator

from opkit._core.api.body import Raw
from opkit._generate.kinds import Kinds, RbacKind
from opkit._registry.declarations.external_calls import external_calls
from opkit._registry.plan.external_fields import UNKNOWN_FIELD, declared_fields, unclear_handlers
from opkit._registry.plan.parts import Handler, ResourcePlan
from opkit._registry.plan.plan import Plan


def problems(plan: Plan, kinds: Kinds) -> Iterator[tuple[Handler, str]]:
    """Yield each such handler, with the cause and the fix."""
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
