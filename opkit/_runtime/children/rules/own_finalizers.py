"""Recognize an owner's finalizers on a child, where nothing would remove them. No I/O."""

from collections.abc import Callable, Collection

from opkit._core.api.body import Raw, finalizers, metadata
from opkit._core.api.children import CHILDREN_FINALIZER, IN_USE_INFIX
from opkit._core.api.marks import GROUP_LABEL, group_of
from opkit._core.api.owner_references import qualified_kind
from opkit._core.api.resource import Resource
from opkit._core.config.operator_name import dns_label
from opkit._runtime.writer.field_managers import entries_of, managers_of_finalizer, managers_of_label


def finalizer_name(operator: str) -> str:
    """Return the name of the finalizer that deletes an operator's cross-namespace children."""
    return CHILDREN_FINALIZER + dns_label(operator)[:51].rstrip("-")


class OwnFinalizers:
    def __init__(self, operator: str = "") -> None:
        self._operator = operator
        self._selectors: dict[tuple[str, str], list[Callable[[Raw], bool]]] = {}
        """By kind and finalizer: the functions that return whether a controller handles an object."""
        self._marked: dict[str, str] = {}
        """By name: an equal string that only the bodies of handled objects have."""

    def declare(self, resource: Resource, names: Collection[str], is_selected: Callable[[Raw], bool]) -> None:
        kind = qualified_kind({"apiVersion": resource.api_version, "kind": resource.kind})
        for name in names:
            self._selectors.setdefault((kind, name), []).append(is_selected)
            self._marked.setdefault(name, name.encode().decode())

    def withdraw(self, is_selected: Callable[[Raw], bool]) -> None:
        """Undo each call of `declare` with this function."""
        remaining = {key: [one for one in found if one != is_selected] for key, found in self._selectors.items()}
        self._selectors = {key: found for key, found in remaining.items() if found}

    def mark(self, raw: Raw) -> None:
        """
        Make the operator's finalizers recognizable in a body that a handler is about to get. Its value stays the same.

        Deep copies and models keep the identity of a string, whereas a name that a handler spells out is only equal.
        """
        names = finalizers(raw)
        for index, name in enumerate(names):
            if self._marked.get(name, name) is not name and self._is_handled(raw, name):
                names[index] = self._marked[name]

    def copied(self, target: Raw, source: Raw, stored: Raw, *, is_child: bool) -> list[str]:
        """Return the operator's finalizers that a target has from its source, unless it handles them on the target."""
        # On an unrelated object, a handler may use its own finalizer to delay a deletion.
        is_copy = is_child or qualified_kind(target) == qualified_kind(source)
        found = []
        for name in map(str, finalizers(target)):
            is_given = any(name is other for other in (self._marked.get(name), *finalizers(source)))
            if (is_copy and is_given and self._is_declared(source, name)) or self._is_reserved(source, name):
                found.append(name)
        return [name for name in found if not self._is_handled(stored, name)]

    def stuck(self, child: Raw, owner: Raw) -> list[str]:
        """
        Return the reserved finalizers that `sync` has copied to a child. Without `managedFields`, the possible ones.

        A declared finalizer stays, because nothing shows whether the handler has spelled it out.
        """
        copied = self.copied(child, owner, child, is_child=True) if group_of(child) else []
        names = [name for name in copied if self._is_reserved(owner, name)]
        if "managedFields" not in metadata(child):
            return names
        return [name for name in names if self._was_synced(child, name)]

    def unhandled(self, child: Raw, owner: Raw) -> list[str]:
        """Return a child's finalizers that are declared for its owner, and that no controller removes from it."""
        return [
            name for name in finalizers(child) if self._is_declared(owner, name) and not self._is_handled(child, name)
        ]

    def _is_declared(self, raw: Raw, name: str) -> bool:
        return (qualified_kind(raw), name) in self._selectors

    def _is_reserved(self, source: Raw, name: str) -> bool:
        """Return whether a finalizer is one that only opkit puts on a source."""
        is_protecting = name.startswith(f"{dns_label(self._operator)}{IN_USE_INFIX}") and name in finalizers(source)
        return is_protecting or name == finalizer_name(self._operator)

    def _is_handled(self, stored: Raw, name: str) -> bool:
        selectors = self._selectors.get((qualified_kind(stored), name), ())
        return name in finalizers(stored) and any(is_selected(stored) for is_selected in selectors)

    def _was_synced(self, child: Raw, name: str) -> bool:
        """Return whether a finalizer belongs only to the operator's write that has also set the group label."""
        may_be_created = name == finalizer_name(self._operator)
        results = []
        for entry in entries_of(child):
            written = {"metadata": {"managedFields": [entry]}}
            if managers_of_finalizer(written, name):
                is_ours = str(entry.get("manager")).startswith(f"{self._operator}/")
                is_manifest = may_be_created or entry.get("operation") == "Apply"
                results.append(is_ours and is_manifest and bool(managers_of_label(written, GROUP_LABEL)))
        return bool(results) and all(results)
