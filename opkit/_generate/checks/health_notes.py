"""Find what keeps `health=True` from working as expected, for `opkit check` and `opkit generate`."""

from collections.abc import Iterator

from opkit._core.api.resource import ResourceSelector
from opkit._files.crd_files import is_v1
from opkit._generate.kinds import Kinds
from opkit._registry.plan.parts import ControllerPlan, Handler
from opkit._registry.plan.plan import Plan
lazy from opkit._crd.health_checks import version_gaps


def problems(plan: Plan, kinds: Kinds) -> Iterator[tuple[Handler, str]]:
    """Yield each affected handler, with the cause and the fix."""
    for resource in plan.resources:
        controllers = [controller for controller in resource.controllers if controller.health]
        for controller in controllers:
            texts = list(_handler_problems(controller))
            if controller is controllers[0]:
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
