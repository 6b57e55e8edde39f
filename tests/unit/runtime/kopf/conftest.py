"""Provide handler files whose handlers write notes."""

import textwrap

import pytest

HEAD = """
import asyncio, os
import kopf, opkit

THINGS = ("example.com", "v1", "things")

def note(text):
    with open(__file__ + ".notes", "a") as file:
        print(text, file=file)
"""


@pytest.fixture
def write(tmp_path):
    def write(*parts):
        (tmp_path / "handlers.py").write_text(HEAD + "".join(map(textwrap.dedent, parts)))
        return str(tmp_path / "handlers.py")

    return write


@pytest.fixture
def notes(tmp_path):
    file = tmp_path / "handlers.py.notes"
    file.touch()
    return lambda: file.read_text().splitlines()
