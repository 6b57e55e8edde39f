"""Keep a status model from undoing the run's own writes, except in the fields that the handler has set."""

from collections.abc import Iterable, Sequence
from typing import Any

import pydantic

from opkit._core.api.patches import with_written_fields
from opkit._crd import models
from opkit._crd.changes import changes
from opkit._crd.write_back.readings import Reading


class _ReadFields(set[str]):
    """Replace the `model_fields_set` of a model that was read, and record later additions. Copies inherit them."""

    assigned: frozenset[str] = frozenset()

    def add(self, name: str) -> None:
        self.update([name])

    def update(self, *names: Iterable[str]) -> None:
        self.assigned = self.assigned.union(*names)
        super().update(self.assigned)


def track(model: Any) -> Any:
    """Start recording the assignments to a model that was just read, and return it."""
    if isinstance(model, pydantic.BaseModel):
        object.__setattr__(model, "__pydantic_fields_set__", _ReadFields(model.model_fields_set))
    return model


def changes_after_writes(
    received: Any, written: Any, model: Any, readings: Sequence[Reading], *, is_foreign: bool = False
) -> dict[str, Any]:
    """
    Return the merge patch for a status model, after the run has changed the `received` status to the `written` one.

    Only a field that the handler has set may undo such a change, because the rest of the model knows nothing of it.
    """
    if not isinstance(model, pydantic.BaseModel):  # other models don't record which fields were set
        return changes(received, model, readings=readings, is_foreign=is_foreign)
    given = assigned = models.given(type(model), model)
    if isinstance(fields := model.model_fields_set, _ReadFields):
        # Nested models are not tracked, but a null was assigned rather than read, because the server drops nulls.
        assigned = _nulls(given) | models.given(type(model), model, only=set(fields.assigned))
    stored = with_written_fields(received, assigned, written) if assigned else received
    return _without_defaults(changes(stored, model, readings=readings, is_foreign=is_foreign), given, received, written)


def _without_defaults(patch: dict[str, Any], given: Any, received: Any, written: Any) -> dict[str, Any]:
    """Return a merge patch without the fields that the run has written, unless the model was given a value for them."""
    given, received, written = (one if isinstance(one, dict) else {} for one in (given, received, written))
    left = {}
    for key, value in patch.items():
        if isinstance(value, dict) and value and isinstance(written.get(key), dict):
            if inner := _without_defaults(value, given.get(key), received.get(key), written[key]):
                left[key] = inner
        elif key in given or received.get(key) == written.get(key):
            left[key] = value
    return left


def _nulls(fields: dict[str, Any]) -> dict[str, Any]:
    found = {key: _nulls(one) if isinstance(one, dict) else one for key, one in fields.items()}
    return {key: one for key, one in found.items() if one is None or (one and isinstance(one, dict))}
