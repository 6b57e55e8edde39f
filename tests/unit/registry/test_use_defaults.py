"""Test where `opkit.use_defaults` can be declared, and its errors."""

import json

import pytest
from click.testing import CliRunner

import opkit
from opkit._cli import main

pytestmark = pytest.mark.rule("25.1")

LINE = 'opkit.use_defaults("0.4")\n'
HANDLER = """
@opkit.reconcile("apps.v1.example.com")
async def reconcile(settings, patch):
    patch.status["timeout"] = settings.reconcile.timeout
"""


@pytest.fixture
def registry():
    registry = opkit.Registry()
    opkit.reconcile("apps.v1.example.com", registry=registry)(lambda: None)
    return registry


@pytest.mark.parametrize("source", [LINE + HANDLER, HANDLER + LINE, LINE + HANDLER + LINE, HANDLER + "import common"])
@pytest.mark.full(keep=2)
@pytest.mark.old_defaults
def test_the_declaration_applies_wherever_it_stands(event_injector, tmp_path, source):
    (tmp_path / "common.py").write_text(f"import opkit\n{LINE}")
    (tmp_path / "handlers.py").write_text(f"import opkit\n{source}")
    op = event_injector(tmp_path / "handlers.py")
    for name in ("before", "after"):
        app = op.add("apps", name)
        op.settle()
        assert op.get(app).status == {"timeout": 600}
        op.restart()


@pytest.mark.old_defaults
def test_another_registry_is_unaffected(registry):
    opkit.use_defaults("0.4", opkit.Registry())
    assert registry.compile().as_dict()["defaults"]["version"] is None


@pytest.mark.parametrize("version", ["0.3", "9.9", "0.4.0", "", 0.4, None, ["0.4"]])
def test_an_unknown_version_is_reported_with_the_valid_ones(registry, version):
    opkit.use_defaults(version, registry=registry)
    with pytest.raises(opkit.RegistrationError, match=r'test_use_defaults.py:\d+.* has no version .*valid.*"0.4"'):
        registry.compile()


@pytest.mark.old_defaults
def test_each_release_up_to_this_one_selects_its_newest_defaults(registry):
    """Files that were written for different releases can share a registry."""
    for minor in range(4, int(opkit.__version__.split(".")[1]) + 1):
        opkit.use_defaults(f"0.{minor}", registry=registry)
        assert registry.compile().as_dict()["defaults"]["version"] == "0.4"


def test_a_startup_handler_may_import_a_file_that_declares_the_same_defaults(event_injector, registry):
    opkit.use_defaults("0.4", registry)
    opkit.startup(registry=registry)(lambda: opkit.use_defaults("0.5", registry))
    op = event_injector(registry)
    op.add("apps", "a")
    op.settle()
    assert op.calls()


@pytest.mark.old_defaults
def test_a_declaration_in_a_startup_handler_is_not_ignored(event_injector, registry):
    opkit.startup(registry=registry)(lambda: opkit.use_defaults("0.4", registry))
    with pytest.raises(opkit.StartupError, match="call it at module level"):
        event_injector(registry).drain()


@pytest.mark.old_defaults
def test_check_names_the_declared_defaults_in_one_line(tmp_path):
    path = tmp_path / "handlers.py"
    path.write_text(f"import opkit\n{HANDLER}{LINE}")
    text = CliRunner().invoke(main, ["check", str(path)]).stdout
    assert "\n\ndefaults 0.4\n\n" in text
    data = json.loads(CliRunner().invoke(main, ["check", str(path), "--output=json"]).stdout)
    assert data["plan"]["defaults"]["version"] == "0.4"
