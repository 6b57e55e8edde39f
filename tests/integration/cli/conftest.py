"""Reuse the fixtures of the unit tier."""

from tests.unit.cli.conftest import folder, logs_as_before, opkit_command, write

__all__ = ["folder", "logs_as_before", "opkit_command", "write"]
