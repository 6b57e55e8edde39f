"""
Maintain `metadata.managedFields`, which records the fields that each manager owns.

Each entry has a manager, an operation (Update or Apply), a version and a subresource. With a conversion webhook, the
fields of another version have other paths. Conflicts are detected in `server_side_apply`.
"""

import dataclasses
from collections.abc import Callable
from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.fieldsets import Fields, rules_of
from opkit._core.api.body import Raw, clone, without_nulls

UPDATE, APPLY = "Update", "Apply"


@dataclasses.dataclass(frozen=True, slots=True)
class ManagerEntry:
    manager: str
    operation: str
    api_version: str
    subresource: str
    fields: Fields
    time: str = ""

    @property
    def owner(self) -> tuple[str, str, str]:
        """Return the (manager, operation, subresource) that identifies this `managedFields` entry."""
        return (self.manager, self.operation, self.subresource)

    def as_json(self) -> Raw:
        entry = {
            "manager": self.manager,
            "operation": self.operation,
            "apiVersion": self.api_version,
            **({"time": self.time} if self.time else {}),  # a client may write an entry without one
            "fieldsType": "FieldsV1",
            "fieldsV1": fieldsets.to_json(self.fields),
        }
        return entry | ({"subresource": self.subresource} if self.subresource else {})


def read(meta: Raw) -> list[ManagerEntry]:
    """Parse an object's `managedFields`. An entry with an unreadable `fieldsV1` owns no fields."""
    return [_read_entry(entry) for entry in meta.get("managedFields") or ()]


def are_valid(entries: list[Raw] | None) -> bool:
    """Return whether the `managedFields` that a client sent are valid, and so replace the stored ones."""
    return bool(entries) and all(
        one.get("operation") in (UPDATE, APPLY) and one.get("apiVersion") and one.get("fieldsType") == "FieldsV1"
        for one in entries or ()
    )


def _read_entry(entry: dict[str, Any]) -> ManagerEntry:
    return ManagerEntry(
        manager=str(entry.get("manager") or ""),
        operation=str(entry.get("operation") or UPDATE),
        api_version=str(entry.get("apiVersion") or ""),
        subresource=str(entry.get("subresource") or ""),
        fields=fieldsets.from_json(entry.get("fieldsV1")),
        time=str(entry.get("time") or ""),
    )


def write(meta: Raw, entries: list[ManagerEntry]) -> None:
    """Set `managedFields` in an object's metadata, omitting the entries that own no fields."""
    kept = [entry.as_json() for entry in in_order(entries) if entry.fields]
    if kept:
        meta["managedFields"] = kept
    else:
        meta.pop("managedFields", None)


def in_order(entries: list[ManagerEntry]) -> list[ManagerEntry]:
    """Sort `managedFields` entries as kube-apiserver does, so that a no-op write keeps their order."""

    def place(entry: ManagerEntry) -> tuple[str, ...]:
        return (entry.operation, entry.time, entry.manager, entry.api_version, entry.subresource)

    return sorted(entries, key=place)


def created(endpoint: Endpoint, body: Raw, manager: str, time: str) -> list[ManagerEntry]:
    """Return the `managedFields` entries of a newly created object, whose fields belong to `manager`."""
    if endpoint.version.has_status:  # a create can't write the status, so no manager owns its default
        body = {key: value for key, value in body.items() if key != "status"}
    fields = fieldsets.of(body, rules_of(endpoint))
    return [ManagerEntry(manager, UPDATE, endpoint.api_version, "", fields, time)]


def updated(endpoint: Endpoint, old: Raw, new: Raw, manager: str, subresource: str, time: str) -> list[ManagerEntry]:
    """
    Return the `managedFields` entries after an update.

    `manager` becomes the owner of the changed fields, and removed fields lose their owners.
    """
    entries = read((new if are_valid(new["metadata"].get("managedFields")) else old)["metadata"])
    changed, removed = fieldsets.changed(old, new, rules_of(endpoint))
    if not changed and not removed:
        return entries
    # An update takes ownership without a conflict. A manager that applied these fields gets one on its next apply.
    lost = changed | removed
    mine = ManagerEntry(manager, UPDATE, endpoint.api_version, subresource, changed, time)
    kept = []
    for entry in entries:
        if (other := other_version(endpoint, entry.api_version)) is not None:
            before, after = (in_version(endpoint, other, body) for body in (old, new))
            theirs = frozenset().union(*fieldsets.changed(before, after, rules_of(other)))
            kept.append(dataclasses.replace(entry, fields=entry.fields - theirs))
        elif entry.owner == mine.owner:
            # Only removing fields leaves the entry's time unchanged.
            mine = dataclasses.replace(mine if changed else entry, fields=(entry.fields - removed) | changed)
        else:
            kept.append(dataclasses.replace(entry, fields=entry.fields - lost))
    return [*kept, mine]


def other_version(endpoint: Endpoint, api_version: str) -> Endpoint | None:
    """Return the version of a `managedFields` entry if its paths may differ from the endpoint's, or else `None`."""
    if api_version == endpoint.api_version or not endpoint.has_converter:
        return None
    return endpoint.sibling(api_version.rpartition("/")[2])


def in_version(endpoint: Endpoint, other: Endpoint, body: Raw) -> Raw:
    """Convert an object that has not been validated, and may be incomplete."""
    return endpoint.convert(body, other, is_partial=True)


def translated(endpoint: Endpoint, other: Endpoint, body: Raw, remove: Callable[[Raw], None]) -> Fields:
    """Return the fields of `body` that change when `remove` deletes fields from it in the version `other`."""
    whole = in_version(endpoint, other, body)
    reduced = clone(whole)
    remove(reduced)
    reduced = without_nulls(reduced)
    before, after = in_version(other, endpoint, whole), in_version(other, endpoint, reduced)
    rules = rules_of(endpoint)
    changed, removed = fieldsets.changed(before, after, rules)
    return (changed | removed) & fieldsets.of(body, rules)
