"""Test that the tables in the migration guide are complete and correct."""

import inspect
import re

import click.testing
import kopf.cli
import pytest
from kopf._core.intents import callbacks

import opkit
from opkit._cli import main
from opkit._registry.declarations.arguments import ARGUMENTS
from tests.integration.migration.test_examples import DOCUMENT


def table(head):
    """Return the names in both cells of each row of the table with this header."""
    rows = DOCUMENT.read_text().partition(f"| {head} |")[2].partition("\n\n")[0].splitlines()[2:]
    return [[re.findall(r"`([^`]+)`", cell) for cell in row.strip("|").split(" | ")] for row in rows]


def test_settings_table_covers_kopf_and_names_existing_settings():
    ours, theirs = opkit.Settings(), kopf.OperatorSettings()
    named = set()
    for left, right in table("setting in kopf"):
        for root, name in [*((theirs, one) for one in left), *((ours, one) for one in right)]:
            for part in name.removeprefix("settings.").split(".") if name.startswith("settings.") else ():
                root = getattr(root, part)
        named |= {one.split(".")[1] for one in left}
    assert named == set(vars(theirs))


def test_arguments_table_covers_all_kopf_handler_arguments():
    rows = table("argument in kopf")
    named = {name for left, _ in rows for name in left}
    known = {
        parameter.name
        for protocol in (callbacks.ChangingFn, callbacks.WatchingFn, callbacks.DaemonFn, callbacks.ActivityFn)
        for parameter in inspect.signature(protocol.__call__).parameters.values()
        if parameter.kind is parameter.KEYWORD_ONLY
    }
    assert known <= named
    assert set(rows[0][0]) <= set(ARGUMENTS)


def test_every_kopf_run_option_is_documented_and_recognized():
    named = {name for left, _ in table("`kopf run`") for name in left}
    known = {max(option.opts, key=len) for option in kopf.cli.run.params if isinstance(option, click.Option)}
    assert named == known
    outputs = {one: click.testing.CliRunner().invoke(main, ["run", one, "1", "--help"]).output for one in known}
    assert [option for option, output in outputs.items() if "No such option" in output] == ["--namespace"]
    assert "--watch-namespace" in outputs["--namespace"]


@pytest.mark.parametrize(
    ("arguments", "expected_text"),
    [
        (["--dev", "handlers.py"], "--dev is a kopf option that opkit does not support: use `opkit dev`"),
        (
            ["-p", "100", "handlers.py"],
            "--priority is a kopf option that opkit does not support: for several replicas, use --leader-election",
        ),
    ],
)
def test_unsupported_kopf_options_suggest_a_replacement(arguments, expected_text):
    result = click.testing.CliRunner().invoke(main, ["run", *arguments])
    assert result.exit_code == 2
    assert expected_text in result.stderr
