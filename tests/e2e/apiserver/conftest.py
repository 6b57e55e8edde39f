"""Reuse the servers of the faster tiers."""

from tests.integration.behaviour.conftest import embedded, newest
from tests.unit.apiserver.conftest import files, server

__all__ = ["embedded", "files", "newest", "server"]
