"""Choose the watches of objects that keep their finalizers after leaving a selector."""

from collections.abc import Iterator, Sequence

from opkit._core.api.selector import FieldSelector, FieldTerm
from opkit._core.api.watch import WatchOptions
from opkit._registry.plan.parts import NAMESPACES, ControllerPlan, Parts, Reference, Watched


def can_be_unselected(controllers: Sequence[ControllerPlan]) -> bool:
    """Return whether an object can stop matching all controllers, because each has a selector."""
    return bool(controllers) and all(plan.label_selector or plan.field_selector for plan in controllers)


def kept_watch(plan: ControllerPlan, kind_key: tuple[str, str]) -> WatchOptions:
    """Return the narrowest watch that no existing object can leave."""
    terms = FieldSelector.parse(plan.field_selector).terms
    lasting = FieldSelector(tuple(term for term in terms if _is_lasting(term, kind_key)))
    # opkit matches the other terms itself, and can't read them in the metadata.
    return WatchOptions(None, str(lasting) or None, plan.metadata_only and lasting.terms == terms)


def secondary_watches(plan: Parts) -> Iterator[Watched]:
    """Yield the watches of secondary resources. A controller's watch with the same options shares their cache."""
    for resource in plan.resources:
        for controller in resource.controllers:
            yield from controller.owned
        for relation in resource.relations:
            yield Watched(relation.resource, relation.watch)
            if isinstance(relation, Reference) and relation.protect:
                yield Watched(relation.resource, protection_watch(relation.watch))
        if resource.selects_namespaces:
            yield NAMESPACES


def protection_watch(options: WatchOptions) -> WatchOptions:
    """Return the watch of protected objects. They could leave a selector unobserved, and keep the finalizer forever."""
    return WatchOptions(metadata_only=True) if options.label_selector or options.field_selector else options


def _is_lasting(term: FieldTerm, kind_key: tuple[str, str]) -> bool:
    """Return whether an object that meets a term meets it until its deletion."""
    path, operator, value = term
    match kind_key, path:
        case (_, "metadata.name" | "metadata.namespace") | (("", "secrets"), "type"):
            return True
        case ("", "pods"), "spec.nodeName":  # it is empty until the Pod is assigned, and then never changes
            return bool(value) if operator == "=" else not value
    return False
