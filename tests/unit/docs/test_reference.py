"""Check that the generated reference is current and complete."""

import importlib
import inspect
import runpy

import pytest

import opkit
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import HandlerRole
from opkit._runtime.handlers.run import Run
from tests.support import ROOT

FOLDER = ROOT / "docs" / "reference"
GENERATOR = runpy.run_path(str(FOLDER / "generate.py"))


def test_the_pages_are_current():
    for name, text in GENERATOR["pages"]().items():
        assert (FOLDER / name).read_text() == text, "run `python docs/reference/generate.py`"


@pytest.mark.parametrize("module", ["opkit", *(f"opkit.{name}" for name in GENERATOR["MODULES"])])
def test_every_exported_name_is_documented(module):
    page = (FOLDER / "api.md").read_text()
    names = [name for name in importlib.import_module(module).__all__ if not inspect.ismodule(getattr(opkit, name, 0))]
    assert [name for name in names if f"{module}.{name}`\n" not in page] == []


def test_declared_handler_arguments_match_those_a_run_provides():
    given = set(inspect.signature(Run).parameters) - {"raw", "controller", "tools", "number"}
    given |= {"errors"} & set(Run.__annotations__)  # set only if there are errors
    assert given | set(Run.makers) - {"calls"} == HandlerRole.DELETE.known | HandlerRole.INVALID.known
    assert set(ARGUMENTS) == {name for role in HandlerRole for name in role.known}
