"""Test how the command line finds its subcommands."""

import pytest
from click.testing import CliRunner

from opkit._cli import main


@pytest.mark.parametrize(("name", "hint"), [("rnu", "Did you mean 'run'?"), ("handlers.py", "Run `opkit --help`")])
def test_unknown_command_gets_a_hint(name, hint):
    result = CliRunner().invoke(main, [name])
    assert result.exit_code == 2 and f"No such command {name!r}. {hint}" in result.output
