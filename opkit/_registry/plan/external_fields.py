"""Determine which status fields of a resource hold the IDs of external resources."""

from opkit._registry.declarations.source import external_calls, shows_all_fields
from opkit._registry.plan.parts import Handler, ResourcePlan

UNKNOWN_FIELD = (
    "uses external with a status field that opkit can't determine, so a status model's default could erase an imported "
    'ID; declare the fields, as in @opkit.reconcile(..., external_fields=["id"])'
)


def declared_fields(resource: ResourcePlan) -> list[str]:
    return [field for controller in resource.controllers for field in controller.external_fields or ()]


def known_fields(resource: ResourcePlan) -> list[str]:
    """Return the declared fields, and those that the handlers' source code names."""
    calls = (call for handler in resource.external_handlers for call in external_calls(handler.function))
    return [*declared_fields(resource), *(field for _, field in calls if field is not None)]


def unclear_handlers(resource: ResourcePlan) -> list[Handler]:
    """Return the handlers that may use other fields. A declaration covers its controller, and the finalizers."""
    declaring = [controller for controller in resource.controllers if controller.external_fields is not None]
    covered = [handler for controller in declaring for handler in (controller.reconcile, controller.on_invalid)]
    covered += [finalizer.handler for finalizer in resource.finalizers if declaring]
    handlers = (handler for handler in resource.external_handlers if handler not in covered)
    return [handler for handler in handlers if not shows_all_fields(handler.function)]
