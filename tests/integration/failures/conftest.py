"""Reuse the fixtures of the unit tier."""

from tests.unit.runtime.failures.conftest import registry, webapps

__all__ = ["registry", "webapps"]
