"""Test how the command line finds its subcommands and their variables."""

import click
import pytest
from click.testing import CliRunner

from opkit._cli import main


@pytest.mark.parametrize(("name", "hint"), [("rnu", "Did you mean 'run'?"), ("handlers.py", "Run `opkit --help`")])
def test_unknown_command_gets_a_hint(name, hint):
    result = CliRunner().invoke(main, [name])
    assert result.exit_code == 2 and f"No such command {name!r}. {hint}" in result.output


def test_the_variables_of_queue_select_no_object(monkeypatch):
    """click derives `OPKIT_QUEUE_*` from the command's name, and the command has an argument NAME."""
    monkeypatch.setenv("OPKIT_QUEUE", "redis://queue.invalid")
    monkeypatch.setenv("OPKIT_QUEUE_NAME", "shop")
    root = click.Context(main, info_name="opkit", **main.context_settings)
    options = main.get_command(root, "queue").make_context("queue", [], parent=root).params
    assert (options["queue"], options["queue_name"], options["name"]) == ("redis://queue.invalid", "shop", None)
