"""
Field managers: who has set which fields, as recorded in `metadata.managedFields`.

Takes an object's states before and after a write, and who writes; gives entries. Never changes any field but
`managedFields`, and never judges who may write: that is up to `server_side_apply`.

An entry belongs to a manager, an operation (Update or Apply), a version and a subresource. Entries are kept as JSON in
the object and read into `Entry` where they are needed.
"""

from __future__ import annotations

import dataclasses
from typing import Any

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.field_rules import rules_of
from opkit._apiserver.merging.fieldsets import Fields
from opkit._core.api.body import Raw

UPDATE, APPLY = "Update", "Apply"


@dataclasses.dataclass(frozen=True, slots=True)
class Entry:
    """One manager's fields."""

    manager: str
    operation: str
    api_version: str
    subresource: str
    fields: Fields
    time: str = ""

    @property
    def owner(self) -> tuple[str, str, str]:
        """Who: entries with the same owner are one."""
        return (self.manager, self.operation, self.subresource)

    def as_json(self) -> Raw:
        entry = {
            "manager": self.manager,
            "operation": self.operation,
            "apiVersion": self.api_version,
            "time": self.time,
            "fieldsType": "FieldsV1",
            "fieldsV1": fieldsets.to_json(self.fields),
        }
        return entry | ({"subresource": self.subresource} if self.subresource else {})


def read(meta: Raw) -> list[Entry]:
    """The entries of an object. Those that can't be read count as empty."""
    return [_read_entry(entry) for entry in meta.get("managedFields") or ()]


def are_valid(entries: list[Raw] | None) -> bool:
    """Return whether a server accepts these entries from a client, in place of the stored ones."""
    return bool(entries) and all(
        one.get("operation") in (UPDATE, APPLY) and one.get("apiVersion") and one.get("fieldsType") == "FieldsV1"
        for one in entries or ()
    )


def _read_entry(entry: dict[str, Any]) -> Entry:
    return Entry(
        manager=str(entry.get("manager") or ""),
        operation=str(entry.get("operation") or UPDATE),
        api_version=str(entry.get("apiVersion") or ""),
        subresource=str(entry.get("subresource") or ""),
        fields=fieldsets.from_json(entry.get("fieldsV1")),
        time=str(entry.get("time") or ""),
    )


def write(meta: Raw, entries: list[Entry]) -> None:
    """Store the entries that have any fields left."""
    kept = [entry.as_json() for entry in in_order(entries) if entry.fields]
    if kept:
        meta["managedFields"] = kept
    else:
        meta.pop("managedFields", None)


def in_order(entries: list[Entry]) -> list[Entry]:
    """In a server's order, which does not depend on who wrote last: a write that changes nothing keeps it."""

    def place(entry: Entry) -> tuple[str, ...]:
        return (entry.operation, entry.time, entry.manager, entry.api_version, entry.subresource)

    return sorted(entries, key=place)


def created(endpoint: Endpoint, body: Raw, manager: str, time: str) -> list[Entry]:
    """The entry of the one who creates an object."""
    fields = fieldsets.of(body, rules_of(endpoint))
    return [Entry(manager, UPDATE, endpoint.api_version, "", fields, time)]


def updated(endpoint: Endpoint, old: Raw, new: Raw, manager: str, subresource: str, time: str) -> list[Entry]:
    """The entries after an update. Its manager owns what it changes; nobody owns what it removes."""
    entries = read((new if are_valid(new["metadata"].get("managedFields")) else old)["metadata"])
    changed, removed = fieldsets.changed(old, new, rules_of(endpoint))
    if not changed and not removed:
        return entries
    # An update takes fields without asking. Whoever had applied them gets a conflict at the next apply.
    lost = changed | removed
    mine = Entry(manager, UPDATE, endpoint.api_version, subresource, changed, time)
    kept = []
    for entry in entries:
        if entry.owner == mine.owner:
            mine = dataclasses.replace(mine, fields=(entry.fields - removed) | changed)
        else:
            kept.append(dataclasses.replace(entry, fields=entry.fields - lost))
    return [*kept, mine]
