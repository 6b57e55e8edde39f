"""Reuse the fixtures of the unit tier."""

from tests.unit.endpoints.status.conftest import registry, seen

__all__ = ["registry", "seen"]
