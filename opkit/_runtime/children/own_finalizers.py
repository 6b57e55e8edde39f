"""Recognize an owner's finalizers on a child, where nothing would remove them. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, finalizers, metadata
from opkit._core.api.children import CHILDREN_FINALIZER, IN_USE_INFIX, group_of
from opkit._core.api.marks import GROUP_LABEL
from opkit._core.api.owner_references import qualified_kind
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import dns_label
from opkit._runtime.writer.field_managers import entries_of, managers_of_finalizer, managers_of_label


def finalizer_name(operator: str) -> str:
    """Return the name of the finalizer that deletes an operator's cross-namespace children."""
    return CHILDREN_FINALIZER + dns_label(operator)[:51].rstrip("-")


class OwnFinalizers:
    """Record which finalizers the operator puts on which objects."""

    def __init__(self, operator: str = "") -> None:
        self._operator = operator
        self._selectors: dict[tuple[str, str], list[Callable[[Raw], bool]]] = {}
        """By kind and finalizer: the functions that return whether a controller handles an object."""

    def declare(self, resource: Resource, names: Collection[str], is_selected: Callable[[Raw], bool]) -> None:
        """Record the finalizers of a resource."""
        kind = qualified_kind({"apiVersion": resource.api_version, "kind": resource.kind})
        for name in names:
            self._selectors.setdefault((kind, name), []).append(is_selected)

    def copied(self, target: Raw, source: Raw, stored: Raw, *, is_child: bool) -> list[str]:
        """Return the finalizers of a target that the operator puts on its source, but not on the stored target."""
        # On an unrelated object, a handler may use its own finalizer to delay a deletion.
        is_copy = is_child or qualified_kind(target) == qualified_kind(source)
        found = []
        for name in map(str, finalizers(target)):
            is_declared = is_copy and (qualified_kind(source), name) in self._selectors
            is_protecting = name.startswith(f"{dns_label(self._operator)}{IN_USE_INFIX}")
            if name == finalizer_name(self._operator) or (
                name in finalizers(source) and (is_declared or is_protecting)
            ):
                found.append(name)
        return [name for name in found if not self._is_handled(stored, name)]

    def stuck(self, child: Raw, owner: Raw, listed: Collection[str] = ()) -> list[str]:
        """
        Return the finalizers that `sync` has copied to a stored child. Without `managedFields`, those that it may have.

        A create-only child may have a handler's finalizer from a patch, so its manifest must have `listed` that.
        """
        names = self.copied(child, owner, child, is_child=True) if group_of(child) else []
        if "managedFields" not in metadata(child):
            return names
        return [name for name in names if self._was_synced(child, name, listed)]

    def _is_handled(self, stored: Raw, name: str) -> bool:
        selectors = self._selectors.get((qualified_kind(stored), name), ())
        return name in finalizers(stored) and any(is_selected(stored) for is_selected in selectors)

    def _was_synced(self, child: Raw, name: str, listed: Collection[str]) -> bool:
        """Return whether a finalizer belongs only to the operator's write that has also set the group label."""
        may_be_created = name in listed or name == finalizer_name(self._operator)
        results = []
        for entry in entries_of(child):
            written = {"metadata": {"managedFields": [entry]}}
            if managers_of_finalizer(written, name):
                is_ours = str(entry.get("manager")).startswith(f"{self._operator}/")
                is_manifest = may_be_created or entry.get("operation") == "Apply"
                results.append(is_ours and is_manifest and bool(managers_of_label(written, GROUP_LABEL)))
        return bool(results) and all(results)
