"""
Remove the marks that a handler has copied from an owner, or from the handled object, to another object. No I/O.

Templates are left as they are: a change would roll Pods, and a selector may name the copied labels.
"""

import dataclasses
from collections.abc import Sequence
from typing import Any

from opkit._core.api.body import Raw, identity, metadata, reference
from opkit._core.api.external_records import ExternalRecord, is_set, record_key, stored_id
from opkit._core.api.marks import EXTERNAL_PREFIX, PARTS, InManifest, annotation_of, find_mark, labeled_owner_of
from opkit._core.api.owner_references import qualified_kind, reference_to
from opkit._core.api.tool_marks import LEFT_OUT
from opkit._runtime.children.rules.marks import RELEASED, RETAINED


@dataclasses.dataclass(eq=False, slots=True)
class CopiedMarks:
    """Recognize the marks of some objects in a write to another one."""

    sources: Sequence[Raw]
    target: Raw
    """The manifest, or what is known about a patched object."""
    is_child: bool = False
    """Whether the target is a child, although its manifest does not show that yet."""
    stored: Raw = dataclasses.field(default_factory=dict)
    """The stored target, whose own marks take the place of the copies where a write replaces a whole map."""

    def removed_from(self, payload: Any) -> Any:
        """Return a manifest, or a patch of any type, without the copied marks."""
        if not isinstance(payload, list):
            return self._cleaned(payload, [])
        return [cleaned for operation in payload for cleaned in self._cleaned_operation(operation)]

    def _cleaned_operation(self, operation: Any) -> list[Any]:
        """Return the operations, one or none, that take the place of one in a JSON patch."""
        match operation:
            case {"op": "add" | "replace", "path": str(pointer), "value": value}:
                path = [step.replace("~1", "/").replace("~0", "~") for step in pointer.split("/")[1:]]
                if len(path) == 3 and path[0] == "metadata" and self._is_copied(path[1], path[2], value):
                    return []
                return [{**operation, "value": self._cleaned(value, path)}]
        return [operation]

    def _cleaned(self, value: Any, path: list[str]) -> Any:
        """Return the value at a path of the target without the copied marks."""
        match path, value:
            case [], {"metadata": meta}:
                return {**value, "metadata": self._cleaned(meta, ["metadata"])}
            case ["metadata"], dict():
                return value | {part: self._cleaned_map(part, value[part]) for part in PARTS if part in value}
            case ["metadata", part], _:
                return self._cleaned_map(part, value)
        return value

    def _cleaned_map(self, part: str, values: Any) -> Any:
        if not isinstance(values, dict):
            return values  # the server reports that
        cleaned = {}
        for key, value in values.items():
            if not self._is_copied(part, key, value):
                cleaned[key] = value
            elif (own := _value_of(self.stored, part, key)) is not None:
                cleaned[key] = own
        return cleaned

    def _is_copied(self, part: str, key: str, value: Any) -> bool:
        if (tool_mark := LEFT_OUT.get((part, key))) is not None:
            return any(tool_mark.is_inherited(value, source, self.target) for source in self.other_sources())
        if (mark := find_mark(part, key)) is None or not isinstance(value, str):
            return False
        if mark.in_manifest is InManifest.WITH_USER_VALUE and value not in (RETAINED, RELEASED):
            return False  # the handler may mean it, and a wrong guess would delete the child
        sources = self.other_sources()
        if mark.key == EXTERNAL_PREFIX:
            return any(_is_record_of(source, key, value) and not self._is_clone(source, key) for source in sources)
        return any(value == _value_of(source, part, key) for source in sources)

    def other_sources(self) -> list[Raw]:
        target = (qualified_kind(self.target), reference(self.target))
        return [source for source in self.sources if (qualified_kind(source), reference(source)) != target]

    def is_child_of(self, source: Raw) -> bool:
        """Return whether the target is synced, or has an owner reference to a source."""
        return self.is_child or reference_to(self.target, identity(source)) is not None

    def _is_clone(self, source: Raw, key: str) -> bool:
        """Return whether the target may get a source's ID. The record then keeps it from deleting that resource."""
        status = self.target.get("status")
        for field, value in status.items() if isinstance(status, dict) else ():
            if record_key(field) == key and is_set(value) and stored_id(source, field) in (None, value):
                return True
        is_child = self.is_child_of(source) or labeled_owner_of(self.target) == identity(source)
        return not is_child and qualified_kind(source) == qualified_kind(self.target)


def _value_of(raw: Raw, part: str, key: str) -> Any:
    return (metadata(raw).get(part) or {}).get(key)


def _is_record_of(source: Raw, key: str, text: str) -> bool:
    """Return whether the record of an external resource is a source's, in its current or any other state."""
    record = ExternalRecord.parse(text)
    current = ExternalRecord.parse(annotation_of(source, key) or "")
    is_from_before_restore = record.crd is not None and (record.crd, record.path) == (current.crd, current.path)
    return record.uid in (identity(source), current.uid) or is_from_before_restore
