"""Reuse the fixtures of the runtime's tests."""

from tests.unit.runtime.conftest import loop, outcomes, registry, webapps

__all__ = ["loop", "outcomes", "registry", "webapps"]
