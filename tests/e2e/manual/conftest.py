"""Put Helm on the path for the pages that need it."""

import os

import pytest

from tests.e2e.requirements import helm


@pytest.fixture(autouse=True)
def helm_on_path(request, monkeypatch):
    page = request.getfixturevalue("page") if "page" in request.fixturenames else None
    if page and "`helm` on your `PATH`" in page.read_text():
        monkeypatch.setenv("PATH", os.path.dirname(helm()), prepend=os.pathsep)
