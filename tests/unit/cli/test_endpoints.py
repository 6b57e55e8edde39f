"""Test the endpoint options that need no running operator."""

import asyncio
from pathlib import Path

import click
import click.testing
import pytest

from opkit._cli.run_options.endpoints import endpoint_options
from opkit._endpoints.server.routes import RouteGroup
from tests.support.tokens import replace_token


class Shown:
    """Fake the operator's routes, and keep the status API's authenticator."""

    def token_reviewer(self, url):
        async def judge(token, now):
            return 403, f"the server says so of {token}"

        return judge

    def state(self, guard):
        self.guard = guard
        return RouteGroup("the state", ())


def asked(*arguments):
    """Parse the options, and return the web UI's listener and authenticator."""
    found = []
    command = click.command()(endpoint_options(lambda endpoints: found.append(endpoints)))
    result = click.testing.CliRunner().invoke(command, ["--ui", ":0", *map(str, arguments)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    shown = Shown()
    (listener,) = found[0].listeners(shown)
    return listener, shown.guard


def check_request(guard, token):
    headers = {"Host": "localhost", "Authorization": f"Bearer {token}"}
    return asyncio.run(guard.check_request(headers, "", 0.0))


@pytest.mark.parametrize(
    ("file", "expected"), [("kubernetes", (403, "the server says so of t")), ("./kubernetes", None)]
)
def test_ui_token_kubernetes_delegates_to_the_api_server(tmp_path, monkeypatch, file, expected):
    """A file with that name can still be given as `./kubernetes`."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "kubernetes").write_text("t\n")
    assert check_request(asked("--ui-token", file)[1], "t") == expected


@pytest.mark.parametrize("has_tls", [False, True])
def test_ui_tls_sets_the_certificates_and_a_secure_cookie(tmp_path, has_tls):
    (tmp_path / "token").write_text("t")
    options = ["--ui-tls", tmp_path] if has_tls else []
    listener, guard = asked("--ui-token", tmp_path / "token", *options)
    assert listener.certificates == (tmp_path if has_tls else None)
    cookie = guard.cookie({"Host": "localhost", "Authorization": "Bearer t"}, 0.0)
    assert cookie.endswith("; Secure") == has_tls


def signed_in(guard, token):
    """Start a browser session, and return a function that checks a request with its cookie."""
    cookie = guard.cookie({"Host": "localhost", "Authorization": f"Bearer {token}"}, 0.0).partition(";")[0]
    return lambda: asyncio.run(guard.check_request({"Host": "localhost", "Cookie": cookie}, "", 0.0))


def test_replacing_the_ui_token_ends_the_old_token_and_its_sessions(tmp_path):
    replace_token(tmp_path / "token", "old")
    _, guard = asked("--ui-token", tmp_path / "token")
    check_session = signed_in(guard, "old")
    assert check_session() is None
    replace_token(tmp_path / "token", "new")
    assert check_session() == check_request(guard, "old") == (401, "invalid token")
    assert check_request(guard, "new") is None


@pytest.mark.parametrize("damage", [Path.unlink, lambda file: file.write_text("\n")], ids=["missing", "empty"])
def test_a_ui_token_file_without_a_token_admits_no_one(tmp_path, damage):
    (tmp_path / "token").write_text("old")
    _, guard = asked("--ui-token", tmp_path / "token")
    check_session = signed_in(guard, "old")
    damage(tmp_path / "token")
    refusal = 500, "cannot read the token file; see the operator's log"
    assert check_session() == check_request(guard, "old") == check_request(guard, "") == refusal
