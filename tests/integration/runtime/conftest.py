"""Reuse the fixtures of the unit tier."""

from tests.unit.runtime.conftest import registry, webapps

__all__ = ["registry", "webapps"]
