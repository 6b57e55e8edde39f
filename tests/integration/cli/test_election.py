"""Test how the leader election options change the settings."""

import pytest

HANDLERS = """
import opkit

@opkit.startup()
def show(settings):
    election = settings.leader_election
    print("got", election.mode, election.lease_name, election.lease_namespace, election.identity)
    raise opkit.PermanentError("enough")

@opkit.reconcile("v1", "configmaps")
def reconcile():
    pass
"""


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], "none None None None"),
        (["--lease-namespace", "ns"], "none None ns None"),
        (["--lease", "op"], "single op None None"),
        (["--lease", "op", "--lease-namespace", "ns", "--identity", "me"], "single op ns me"),
        (["--leader-election", "single"], "single None None None"),
        (["--standalone", "--lease", "op"], "none op None None"),
        (["--processes", "1", "--lease", "op"], "scoped op None None"),
        (["--standalone", "--leader-election", "none"], "none None None None"),
    ],
)
def test_options_become_settings(write, opkit_command, arguments, expected):
    """`--lease` turns on leader election unless another option turns it off."""
    write(handlers=HANDLERS)
    result = opkit_command("run", "handlers.py", "--embedded", *arguments)
    assert f"got {expected}\n" in result.output


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (
            ["--standalone", "--leader-election", "single"],
            "--standalone and --leader-election single can't be combined",
        ),
        (["--until-idle", "--lease", "op"], "--until-idle only works with a single replica"),
        (["--leader-election", "maybe"], "'maybe' is not one of"),
    ],
)
def test_invalid_election_options_are_rejected(write, opkit_command, arguments, expected):
    write(handlers=HANDLERS)
    result = opkit_command("run", "handlers.py", *arguments)
    assert result.exit_code == 2 and expected in result.output
