"""Find what can't work for a resource that a controller watches with `metadata_only=True`."""

from collections.abc import Iterator

from opkit._registry.declarations.arguments import NEED_CONTENT
from opkit._registry.plan.parts import ControllerPlan, Handler, ResourcePlan


def metadata_only_problems(controller: ControllerPlan, resource: ResourcePlan) -> Iterator[str]:
    """Yield the conflicts of a metadata-only controller with its own options and with the rest of its resource."""
    for what in _needs_of_content(controller, resource):
        yield f"metadata_only=True caches no spec or status, but {what}; remove that, or watch whole objects"
    if not all(other.metadata_only for other in resource.controllers):
        for what in _shared_functions(resource):
            yield (
                f"{what} would get whole objects from one controller of {resource.resource}, and only metadata from "
                "another; set metadata_only=True for all of them, or for none"
            )


def _needs_of_content(controller: ControllerPlan, resource: ResourcePlan) -> Iterator[str]:
    if controller.error_condition and not controller.health:
        yield "error_condition= needs the status"
    # Every controller of a resource takes part in these two.
    for other in resource.controllers:
        if other.health:
            yield f"{other.name} has health=True"
        if other.external_fields:
            yield f"{other.name} has external_fields="
    yield from (f"{handler.name}() takes 'external'" for handler in resource.external_handlers)
    handlers = [controller.reconcile, controller.on_invalid, controller.delete]
    handlers += [reference.function for reference in (*resource.references, *resource.any_references)]
    handlers += [poll.handler for poll in resource.polls]
    for handler in filter(None, handlers):
        yield from (f"{handler.name}() takes {name!r}" for name in _content_parameters(handler))
    for poll in resource.polls:
        handler = poll.handler
        # Nothing would keep a poll from writing its partial body back.
        if poll.each and _takes_body(handler):
            yield f"the poll {handler.name}() takes the whole object"


def _content_parameters(handler: Handler) -> list[str]:
    """Return the parameters that would show an absent spec or status as empty, or as its defaults."""
    typed = {argument.parameter for argument in handler.typed if not argument.is_kubernetes_object}
    return sorted(typed | (handler.arguments & NEED_CONTENT))


def _shared_functions(resource: ResourcePlan) -> Iterator[str]:
    """Yield the functions that get their object from the cache of any controller."""
    yield from (f"when= of {finalizer.name}" for finalizer in resource.finalizers if finalizer.when is not None)
    references = (*resource.references, *resource.any_references)
    yield from (f"{reference.function.name}()" for reference in references if _takes_body(reference.function))


def _takes_body(handler: Handler) -> bool:
    return bool(handler.object_argument or handler.typed or handler.takes_all or "body" in handler.arguments)
