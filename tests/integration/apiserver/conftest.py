"""Reuse the fixtures of the unit tier."""

from tests.unit.apiserver.http.conftest import files, server

__all__ = ["files", "server"]
