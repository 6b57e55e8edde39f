"""Test the endpoint options that need no running operator."""

import asyncio

import click
import click.testing
import pytest

from opkit._cli.run_options.endpoints import endpoint_options
from opkit._endpoints.server.routes import RouteGroup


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
