"""Validate generated CRDs offline, with the rules of the embedded API server."""

from collections.abc import Iterator

from opkit._core.api.body import clone
from opkit._registry.declarations.declarations import SourceLocation
from opkit._registry.plan.crd_ownership import rejection_hint
from opkit._registry.plan.crds import declared_classes
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resources import named
from opkit._registry.registry import Registry
from opkit.errors import Problem, RegistrationError
lazy from opkit._apiserver.crd_validation import crd


def checked_plan(registry: Registry) -> Plan:
    """
    Compile a registry and validate its CRDs.

    Raises `RegistrationError` with all problems, including CRDs that an API server would reject.
    """
    plan = registry.compile()
    if plan.definitions and (problems := list(_problems(registry, plan))):
        raise RegistrationError(problems)
    return plan


def _problems(registry: Registry, plan: Plan) -> Iterator[Problem]:
    places: dict[str, SourceLocation] = {}
    for one in declared_classes(registry.declarations):
        selector = named(one.function)
        places.setdefault(f"{selector.name}.{selector.group}", one.place)
    for body in map(clone, plan.definitions):
        name = body["metadata"]["name"]
        crd.complete(body, None)
        for cause in crd.causes(body, None):
            text = f"the API server would reject the CRD {name}: {cause.field}: {cause.message}{rejection_hint(body)}"
            yield Problem(places[name].file, places[name].line, text)
