"""Reuse the fixtures of the unit tier."""

from tests.unit.flow.conftest import registry, webapps

__all__ = ["registry", "webapps"]
