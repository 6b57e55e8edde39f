"""Define the finalizer that `cross_namespace=True` adds to a namespaced resource."""

from collections.abc import Iterable

from opkit._registry.plan.parts import Finalizer, Handler
from opkit._runtime.children.rules.own_finalizers import finalizer_name
from opkit._runtime.handlers.cluster import Cluster
lazy from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren


def children_finalizer(operator: str, declared: Iterable[Finalizer]) -> Finalizer:
    """Return the finalizer that deletes cross-namespace children. It must follow the `declared` ones."""
    code = delete_children.__code__
    handler = Handler(
        delete_children, "opkit.delete_children", code.co_filename, code.co_firstlineno, True, frozenset({"cluster"})
    )
    # A user's finalizer may sync such a child, when it is too late to add this one.
    may_sync = tuple(
        finalizer for finalizer in declared if finalizer.handler.takes_all or "cluster" in finalizer.handler.arguments
    )
    return Finalizer(finalizer_name(operator), handler, is_builtin=True, accompanies=may_sync)


async def delete_children(cluster: Cluster) -> None:
    """Delete the cross-namespace children of the handled object, or release them in an orphan deletion."""
    await CrossNamespaceChildren(cluster._object_call()).finalize()
