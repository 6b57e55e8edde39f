"""Build the conditions to store from the stored ones, the handler's changes and opkit's own (rules 7.35 and 17.8)."""

from __future__ import annotations

import logging
from typing import NamedTuple, Protocol

from opkit._core.api import health
from opkit._core.api.body import Raw, reference
from opkit._core.api.conditions import Conditions, applied, stored
from opkit._core.api.patch_fields import patch_of
from opkit._runtime.patching.facts import Facts, StalePatch
from opkit._runtime.patching.partial_status import conditions_without_success
from opkit.errors import ApiError

logger = logging.getLogger("opkit.objects")

CONDITIONS = ("status", "conditions")


class Managed(Protocol):
    """Add the conditions that opkit maintains for `error_condition=` and `health=True`."""

    @property
    def observed_generation(self) -> int | None: ...

    @property
    def needs_read(self) -> bool: ...

    @property
    def has_failed(self) -> bool: ...

    def complete(self, before: list[Raw], wanted: list[Raw], edit: ConditionsEdit) -> list[Raw]: ...

    def note_rejected(self, error: ApiError) -> None: ...


class ConditionsEdit(NamedTuple):
    """Describe a change of the conditions, which is applied again after a conflict."""

    changes: Conditions | None = None
    listed: list[Raw] | None = None
    """The whole list, if the handler has put it into its patch."""
    managed: Managed | None = None

    @property
    def needs_read(self) -> bool:
        return self.managed is not None and self.managed.needs_read

    def stale_list(self, facts: Facts, current: Raw) -> StalePatch | None:
        """Return the conflict of the handler's whole list with the object `current`, if there is one."""
        if self.listed is None:
            return None
        patch = patch_of({CONDITIONS: facts.list_to_store(CONDITIONS, self.listed)})
        return facts.stale(patch, patch_of({CONDITIONS: stored(current) or []}))

    def status_fields(self, facts: Facts, current: Raw, *, is_partial: bool) -> Raw:
        """Return the conditions and the observed generation as status fields, without those that `current` has."""
        before = stored(current)
        if before is None:
            logger.warning(
                "The conditions of %s are not a valid list of conditions, and will be replaced.", reference(current)
            )
        wanted = before or [] if self.listed is None else facts.list_to_store(CONDITIONS, self.listed)
        if self.changes is not None:
            wanted = applied(self.changes, wanted)
        if self.managed is not None:
            wanted = self.managed.complete(before or [], wanted, self)
        allowed = conditions_without_success(before or [], wanted) if is_partial else wanted
        fields: Raw = {} if allowed == before else {"conditions": allowed}
        # The generation describes all of the conditions, so it is stored only with them.
        generation = self.managed.observed_generation if self.managed is not None and allowed == wanted else None
        if generation not in (None, health.observed_generation(current)):
            fields[health.OBSERVED_GENERATION] = generation
        return fields
