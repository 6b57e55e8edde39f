"""Reuse the fixtures of the unit tier."""

from tests.unit.state.conftest import registry, seen

__all__ = ["registry", "seen"]
