"""Test the token files of --trigger-token, --metrics-token and --ui-token."""

import asyncio

import click
import pytest
from click.testing import CliRunner

from opkit._cli.run_options.endpoints import endpoint_options


class Tokens:
    def triggers(self, check_token):
        return [token for token in ("hunter2", "hunter3") if asyncio.run(check_token(token, 0.0)) is None]


@click.command()
@endpoint_options
def command(endpoints):
    click.echo(repr(endpoints.requested[0].group(Tokens())))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_token_file_may_be_saved_on_windows(tmp_path, encoding):
    (path := tmp_path / "token").write_text("hunter2\r\n", encoding)
    result = CliRunner().invoke(command, ["--trigger", "127.0.0.1:0", "--trigger-token", str(path)])
    assert result.output == "['hunter2']\n"


@pytest.mark.parametrize("option", ["--trigger", "--metrics", "--ui"])
@pytest.mark.parametrize("content", [b"hunter2\nhunter3\n", b"hunter2\xff", b"\xef\xbb\xbf\r\n"])
def test_an_invalid_token_file_is_named_and_not_quoted(tmp_path, option, content):
    (path := tmp_path / "token").write_bytes(content)
    result = CliRunner().invoke(command, [option, "127.0.0.1:0", f"{option}-token", str(path)])
    assert result.exit_code == 2 and str(path) in result.output and "hunter2" not in result.output
