"""Track which status fields of a kind hold the IDs of external resources (rule 24.7)."""

import dataclasses
from collections.abc import Mapping
from typing import Any

from opkit._core.api.external_records import stored_record


@dataclasses.dataclass(eq=False, slots=True)
class ExternalFields:
    """Store what declarations, source code and handler calls have shown about the status fields of one kind."""

    names: set[str] = dataclasses.field(default_factory=set)
    is_incomplete: bool = False
    """Whether a handler may pass other fields to `external`."""
    written: set[str] = dataclasses.field(default_factory=set)
    """The fields to which a handler's status model has given a value, while `is_incomplete` is true."""

    @property
    def is_used(self) -> bool:
        """Return whether any handler of the kind uses `external`."""
        return self.is_incomplete or bool(self.names)

    def holds_id(self, raw: Mapping[str, Any], field: str) -> bool:
        return field in self.names or stored_record(raw, field) is not None
