"""
Refused: what an API server would refuse of the definitions that typed classes make.

Takes a registry; gives its plan, or problems at the lines of the classes. Asks the rules of the simulated server, so it
needs no network.
"""

from __future__ import annotations

from collections.abc import Iterator

from opkit._core.api.body import clone
from opkit._registry.declarations.declarations import Place
from opkit._registry.plan.crds import declared_classes
from opkit._registry.plan.plan import Plan
from opkit._registry.plan.resources import named
from opkit._registry.registry import Registry
from opkit.errors import Problem, RegistrationError


def checked_plan(registry: Registry) -> Plan:
    """
    Compile a registry for people who want to know whether it would do on a cluster.

    Raises `RegistrationError` with every problem, also for definitions that an API server would refuse.
    """
    plan = registry.compile()
    if plan.definitions and (problems := list(_problems(registry, plan))):
        raise RegistrationError(problems)
    return plan


def _problems(registry: Registry, plan: Plan) -> Iterator[Problem]:
    # Not before there is a definition: these rules are a good part of a server.
    from opkit._apiserver.crd_validation import crd

    places: dict[str, Place] = {}
    for one in declared_classes(registry.declarations):
        selector = named(one.function)
        places.setdefault(f"{selector.name}.{selector.group}", one.place)
    for body in map(clone, plan.definitions):
        name = body["metadata"]["name"]
        crd.complete(body, None)
        for cause in crd.causes(body, None):
            text = f"the API server refuses the definition of {name}: {cause.field}: {cause.message}"
            yield Problem(places[name].file, places[name].line, text)
