"""Tell the fields of a status model that a handler has set from those that were read from the object."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import pydantic

from opkit._core.crd import models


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


def assigned(model: Any) -> dict[str, Any]:
    """Return as JSON the fields that a handler has passed or assigned to a pydantic model. Others record none."""
    given = models.given(type(model), model)
    if not given or not isinstance(fields := model.model_fields_set, _ReadFields):
        return given if isinstance(given, dict) else {}
    # Nested models are not tracked, but a null was assigned rather than read, because the server drops nulls.
    return _nulls(given) | models.given(type(model), model, only=set(fields.assigned))


def _nulls(fields: dict[str, Any]) -> dict[str, Any]:
    found = {key: _nulls(one) if isinstance(one, dict) else one for key, one in fields.items()}
    return {key: one for key, one in found.items() if one is None or (one and isinstance(one, dict))}
