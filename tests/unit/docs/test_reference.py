"""Check that the reference is complete, and agrees with the code."""

import re
import runpy

import click

import opkit
from opkit._cli import main
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import HandlerRole
from tests.support import ROOT

FOLDER = ROOT / "docs" / "reference"
REFERENCE = runpy.run_path(str(ROOT / "docs/site/reference.py"))
EXPORTS = REFERENCE["exports"]()


def filled(path):
    return REFERENCE["on_page_markdown"](path.read_text())


def test_every_exported_name_is_documented():
    shown = {name for path in FOLDER.rglob("*.md") for name in re.findall(r"^::: (.*)", filled(path), re.MULTILINE)}
    assert {"opkit.reconcile", "opkit.Operator", "opkit.testing.FakeEventInjector"} <= set(EXPORTS)
    assert [path for path in EXPORTS if REFERENCE["first_path"](path) not in shown] == []
    assert [path for path in EXPORTS if not REFERENCE["docstring"](path)] == []


def test_opkit_run_reads_the_documented_variables(monkeypatch):
    root = click.Context(main, info_name="opkit", **main.context_settings)
    run = main.get_command(root, "run")
    context = click.Context(run, info_name="run", parent=root, **run.context_settings)
    page = filled(FOLDER / "cli.md").partition("## opkit run")[2].partition("\n## ")[0]
    documented = re.findall(r"^\| `[^`]*?(--[\w-]+).*?<br>`(\w+)`", page, re.MULTILINE)
    assert ("--ui-tls", "OPKIT_RUN_UI_TLS") in documented
    for flag, variable in documented:
        (option,) = [option for option in run.params if flag in option.opts]
        monkeypatch.setenv(variable, flag)
        assert option.resolve_envvar_value(context) == flag


def test_declared_handler_arguments_match_those_a_run_provides(event_injector):
    registry, given = opkit.Registry(), set()

    @opkit.reconcile("webapps.v1.example.com", registry=registry)
    def reconcile(**arguments):
        given.update(arguments)

    op = event_injector(registry)
    op.add("webapps", "shop")
    op.drain()
    assert given | {"errors", "reason"} == HandlerRole.DELETE.known | HandlerRole.INVALID.known
    assert set(ARGUMENTS) == {name for role in HandlerRole for name in role.known}
