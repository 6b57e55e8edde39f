"""Validate a status whose model need not declare the fields that `health=True` adds."""

import contextlib
from typing import Any

from opkit._core.api.health import OBSERVED_GENERATION
lazy from opkit._crd import models
lazy from opkit._crd.schemas import structural

HEALTH_FIELDS = frozenset({"conditions", OBSERVED_GENERATION})


def validate_status(type_: Any, status: Any) -> Any:
    """Validate a status as a type that may forbid the health fields as extra ones. Raises `ModelValidationError`."""
    undeclared: frozenset[str] = frozenset()
    try:
        return models.read(type_, status, "status")
    except models.ModelValidationError:
        if isinstance(status, dict) and OBSERVED_GENERATION in status:
            with contextlib.suppress(Exception):  # a user's type may have no schema
                undeclared = HEALTH_FIELDS.difference(structural.schema_of(type_).get("properties", HEALTH_FIELDS))
        if not undeclared:
            raise
    return models.read(type_, {key: value for key, value in status.items() if key not in undeclared}, "status")
