"""Test what `opkit check` and `opkit generate` say about the names that a real cluster needs."""

import pytest

from tests.unit.cli.test_generate import kinds

SYNCING = """
import opkit

@opkit.reconcile("shops.v1.example.com", owns=["configmaps"])
async def reconcile(cluster):
    await cluster.sync([])
"""


@pytest.mark.parametrize("command", ["check", "generate"])
def test_both_missing_names_get_a_note(write, opkit_command, command):
    write(handlers=f'{SYNCING}\n@opkit.finalizer("shops.v1.example.com")\ndef clean_up(): ...')
    result = opkit_command(command)
    assert result.exit_code == 0
    assert "cluster.sync() needs settings.name" in result.stderr
    assert 'name="example.com/clean-up"' in result.stderr
    if command == "generate":
        assert kinds(result.output) == kinds(result.stdout)


@pytest.mark.parametrize(
    ("startup", "is_noted"),
    [
        ("(memo): ...", True),
        ("(settings): settings.parallel.limit = 2", True),
        ('(settings): settings.name = "opkit"', False),
        ("(settings): shared_setup(settings)", False),
        ("(**arguments): shared_setup(**arguments)", False),
    ],
)
def test_a_startup_handler_that_may_assign_the_name_prevents_the_note(write, opkit_command, startup, is_noted):
    write(handlers=f"{SYNCING}\n@opkit.startup()\ndef configure{startup}")
    assert ("needs settings.name" in opkit_command("check").stderr) is is_noted
