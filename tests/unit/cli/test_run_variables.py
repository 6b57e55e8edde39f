"""Test that `opkit run` and `opkit dev` reject an `OPKIT_RUN_*` variable that matches no option."""

import click
import pytest

from opkit._cli import main

COMMANDS = pytest.mark.parametrize("command", ["run", "dev"])


@pytest.fixture
def start(opkit_command, monkeypatch):
    """Return a function that runs a command with variables. It prints `started` in place of the operator."""
    for name in ("run", "dev"):
        monkeypatch.setattr(main.get_command(None, name), "callback", lambda **_: click.echo("started"))

    def start(*words, **variables):
        for name, value in variables.items():
            monkeypatch.setenv(f"OPKIT_RUN_{name}", value)
        return opkit_command(*words)

    return start


@COMMANDS
@pytest.mark.parametrize(
    ("name", "meant"),
    [("NAMESPACES", "WATCH_NAMESPACE"), ("LEADER_ELECTON", "LEADER_ELECTION"), ("lease", "LEASE")],
)
def test_an_unknown_variable_is_named_with_similar_ones(start, command, name, meant):
    result = start(command, **{name: "s3cret"})
    assert (result.exit_code, result.stdout) == (2, "")
    problem, _, similar = result.stderr.partition("similar:")
    assert f"OPKIT_RUN_{name} matches no option; unset it" in problem
    assert f"OPKIT_RUN_{meant}" in similar
    assert "s3cret" not in result.stderr


def test_all_unknown_variables_are_named_at_once(start):
    """PATHS is an argument, and has no variable."""
    result = start("run", PATHS="handlers.py", XYZ="1")
    assert "OPKIT_RUN_PATHS matches no option" in result.stderr
    assert result.stderr.endswith("XYZ matches no option; unset it, or name it after an option in `opkit run --help`\n")


def test_an_option_that_is_always_rejected_is_not_suggested(start):
    assert "OPKIT_RUN_PEERING" not in start("run", PEERNG="a").stderr


@COMMANDS
@pytest.mark.parametrize("service", ["", "FOO_", "METRICS_", "WEBHOOK_SERVICE_"])
@pytest.mark.parametrize("protocol", ["tcp", "udp", "sctp"])
def test_the_variables_of_a_service_are_ignored(start, command, service, protocol):
    url = f"{protocol}://[fd00::1]:8080"
    port = f"PORT_8080_{protocol.upper()}"
    variables = {
        "SERVICE_HOST": "fd00::1",
        "SERVICE_PORT": "8080",
        "SERVICE_PORT_HTTP_2": "8080",
        "PORT": url,
        port: url,
        f"{port}_ADDR": "fd00::1",
        f"{port}_PORT": "8080",
        f"{port}_PROTO": protocol,
    }
    assert start(command, **{service + name: value for name, value in variables.items()}).output == "started\n"


@pytest.mark.parametrize("name", ["METRICS_PORT", "PORT", "UI_HOST", "SERVICE"])
def test_a_name_that_only_resembles_that_of_a_service_is_rejected(start, name):
    assert f"OPKIT_RUN_{name} matches no option" in start("run", **{name: "8080"}).stderr


@COMMANDS
def test_each_command_accepts_the_variables_of_the_other(start, command):
    assert start(command, CLUSTER="0", BROWSER="0", UNTIL_IDLE="0", QUEUE_NAME="shop").output == "started\n"


def test_an_empty_variable_is_unset(start):
    assert start("run", NAMESPACES="").output == "started\n"


@COMMANDS
def test_the_help_is_shown_despite_an_unknown_variable(start, command):
    result = start(command, "--help", NAMESPACES="shop")
    assert result.exit_code == 0 and "--watch-namespace" in result.stdout
