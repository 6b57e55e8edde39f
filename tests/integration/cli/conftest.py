"""Reuse the fixtures of the unit tier, and guard the default port of `opkit dev`."""

import fcntl

import pytest

from tests.unit.cli.conftest import folder, logs_as_before, opkit_command, write

__all__ = ["folder", "logs_as_before", "opkit_command", "write"]


@pytest.fixture
def default_page_port(tmp_path_factory):
    """Keep other pytest workers from starting `opkit dev`, which probes its default port long before it binds it."""
    with open(tmp_path_factory.getbasetemp().parent / "page-port.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
