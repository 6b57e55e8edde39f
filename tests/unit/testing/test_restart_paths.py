"""Test that a restart executes each module once, however the path of the handlers is spelled."""

import pytest

MAIN = """
import opkit
from site_config import Config
from site_urls import url_of

@opkit.startup()
def configure():
    Config.domain = "example.com"

@opkit.reconcile("sites.v1.example.com")
def reconcile(name, patch):
    patch.status["url"] = url_of(name)
"""
URLS = """
from notebook import notes
from site_config import Config

notes.append("imported")

def url_of(name):
    return f"{name}.{Config.domain}"
"""


@pytest.mark.parametrize(
    "path", ["src/main.py", "../src/main.py", "../tests/./../src/main.py", "../link/main.py", "../link/../src/main.py"]
)
@pytest.mark.full(keep=2)
def test_a_restart_imports_each_module_once(event_injector, tmp_path, monkeypatch, notes, path):
    source = tmp_path / "src"
    source.mkdir()
    (source / "main.py").write_text(MAIN)
    (source / "site_urls.py").write_text(URLS)
    (source / "site_config.py").write_text("class Config:\n    pass\n")
    (tmp_path / "link").symlink_to(source)
    (tmp_path / "tests").mkdir()
    monkeypatch.chdir(tmp_path / "tests" if path.startswith("..") else tmp_path)
    op = event_injector(path)
    op.restart(kill=True)
    site = op.add("sites", "a")
    op.settle()
    assert op.get(site).status["url"] == "a.example.com"
    assert notes == ["imported", "imported"]
