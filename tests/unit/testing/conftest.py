"""Provide handler files for the tests of kopf handlers and of handlers' own clients."""

import sys
import textwrap
import types

import pytest

PRELUDE = """
import asyncio, time
import opkit
from notebook import notes

THINGS = ("example.com", "v1", "things")
"""


@pytest.fixture
def notes(monkeypatch):
    """Return a list that handlers can append to, and that outlasts their restarts."""
    notebook = types.ModuleType("notebook")
    notebook.notes = []
    monkeypatch.setitem(sys.modules, "notebook", notebook)
    return notebook.notes


@pytest.fixture
def handlers(tmp_path, notes):
    """Return a function that writes a handler file, and returns its path."""

    def write(*parts, name="handlers"):
        path = tmp_path / f"{name}.py"
        path.write_text(PRELUDE + "".join(map(textwrap.dedent, parts)))
        return path

    return write
