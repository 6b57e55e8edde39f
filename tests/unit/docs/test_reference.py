"""The reference: the page says what the code says, and leaves nothing out."""

import importlib.util
import inspect

import opkit
from opkit._registry.declarations.arguments import ARGUMENTS
from opkit._registry.declarations.signature import Role
from opkit._runtime.handlers.run import Run
from tests.support import ROOT

DOCS = ROOT / "docs"


def make():
    spec = importlib.util.spec_from_file_location("reference", DOCS / "reference.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_the_page_is_what_the_code_gives():
    """After a change: `python docs/reference.py > docs/reference.md`."""
    assert (DOCS / "reference.md").read_text() == make().page()


def test_the_tables_of_metrics_are_what_the_code_gives():
    """They are made anew with the reference."""
    text = (DOCS / "operating.md").read_text()
    assert "`workqueue_depth`" in text
    assert text == make().operating(text)


def test_every_decorator_and_setting_is_there():
    """What is public has its place in it."""
    page = (DOCS / "reference.md").read_text()
    for name in opkit.__all__:
        thing = getattr(opkit, name)
        if inspect.isfunction(thing) and thing.__module__ == "opkit._registry.decorators":
            assert f"`@opkit.{name}`" in page
    for group in ("reconcile", "watch", "parallel", "retry", "finalizers", "leader_election", "queue", "shutdown"):
        assert f"### `settings.{group}`" in page


def test_every_argument_can_be_made():
    """What a handler may ask for is what a run has, and nothing else."""
    given = set(inspect.signature(Run).parameters) - {"raw", "controller", "tools", "number"}
    given |= {"errors"} & set(Run.__annotations__)  # set only where there are any
    assert given | set(Run.makers) - {"calls"} == set(ARGUMENTS) == Role.DELETE.known | Role.INVALID.known
