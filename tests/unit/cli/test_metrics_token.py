"""Test `opkit run --metrics-token` and `--metrics-tls auto`, with a fake API server."""

import asyncio
import contextlib
import os
import sys
import types
from pathlib import Path

import aiohttp.web
import click
import pytest

from opkit._cli.run_options.endpoints import OperatorRoutes, endpoint_options
from opkit._endpoints.server.listeners import opened
from opkit._endpoints.server.routes import RouteGroup
from opkit.errors import Unreachable
from tests.unit.endpoints.status.test_token_review import Server


class Routes(OperatorRoutes):
    def metrics(self):
        async def serve(request):
            return aiohttp.web.Response(text="samples")

        return RouteGroup("metrics", (aiohttp.web.get("/metrics", serve),))


def listeners(*options, server=None):
    command = click.command()(endpoint_options(lambda endpoints: endpoints))
    endpoints = command.main(list(map(str, options)), standalone_mode=False)
    return endpoints.listeners(Routes(types.SimpleNamespace(cluster=server)))


@contextlib.contextmanager
def scraping(source, server=None):
    """Serve the metrics over HTTPS, and yield a function that returns the status for a token."""

    async def scrape(token, method="GET"):
        headers = {"Host": "pod.example"} | ({} if token is None else {"Authorization": f"Bearer {token}"})
        async with aiohttp.ClientSession() as session:
            response = await session.request(method, f"https://{address}/metrics", headers=headers, ssl=False)
            assert (await response.text() == "samples") == (response.status == 200 and method == "GET")
        assert ("WWW-Authenticate" in response.headers) == (response.status == 401)
        return response.status

    stack = contextlib.AsyncExitStack()
    configured = listeners("--metrics=:0", "--metrics-tls=auto", "--metrics-token", source, server=server)
    with asyncio.Runner() as runner:
        (address,) = runner.run(stack.enter_async_context(opened(configured)))
        try:
            yield lambda *arguments: runner.run(scrape(*arguments))
        finally:
            runner.run(stack.aclose())


@pytest.mark.parametrize("method", ["GET", "HEAD"])
def test_the_api_server_decides_who_reads_the_metrics(method):
    expected = {None: 401, "": 401, "é": 401, "token-of-eve": 401, "token-of-bob": 403, "token-of-ann": 200}
    with scraping("kubernetes", Server()) as scrape:
        assert {token: scrape(token, method) for token in expected} == expected


def test_scrapes_share_one_review_of_the_metrics_url():
    server = Server()
    with scraping("kubernetes", server) as scrape:
        assert [scrape("token-of-ann") for _ in range(3)] == [200] * 3
    _, (_, access) = server.asked
    assert access["nonResourceAttributes"] == {"path": "/metrics", "verb": "get"}


@pytest.mark.parametrize("server", [None, Server(error=Unreachable("no response"))])
def test_a_failed_review_admits_no_one(server):
    with scraping("kubernetes", server) as scrape:
        assert scrape("token-of-ann") == 500


def test_wrong_tokens_do_not_lock_out_a_scraper_at_the_same_address():
    with scraping("kubernetes", Server()) as scrape:
        assert {scrape(f"wrong-{number}") for number in range(12)} == {401}
        assert scrape("token-of-ann") == 200


def test_only_the_current_token_in_the_file_is_accepted(tmp_path, caplog):
    file = tmp_path / "token"
    file.write_text("old\n")
    with scraping(file) as scrape:
        assert (scrape("old"), scrape("new")) == (200, 401)
        file.write_text("")
        assert (scrape("old"), scrape("")) == (500, 401)
        file.unlink()
        assert scrape("old") == 500
        file.write_text("new\n")
        assert (scrape("old"), scrape("new")) == (401, 200)
    assert caplog.text.count("Rejecting all tokens") == 1


def test_a_pipe_is_read_once():
    readable, writable = os.pipe()
    os.write(writable, b"piped")
    os.close(writable)
    with open(readable), scraping(f"/dev/fd/{readable}") as scrape:
        assert (scrape("piped"), scrape("other")) == (200, 401)


@pytest.mark.parametrize(
    ("options", "is_exposed"), [(["*:0"], True), ([":0"], False), (["*:0", "--metrics-tls=auto"], False)]
)
def test_unencrypted_cluster_tokens_get_a_warning(caplog, options, is_exposed):
    listeners("--metrics-token=kubernetes", "--metrics", *options)
    assert ("unencrypted" in caplog.text) == is_exposed


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--metrics-token=kubernetes"], "--metrics-token only works with --metrics"),
        (["--metrics=:0", "--metrics-token=missing"], "cannot read the token from missing"),
        (["--metrics=:0", "--metrics-token="], "cannot read the token"),
        (["--metrics=:0", "--metrics-tls=auto"], "pip install cryptography"),
    ],
)
def test_unusable_options_are_rejected(monkeypatch, options, message):
    monkeypatch.setitem(sys.modules, "cryptography", None)
    with pytest.raises(click.UsageError, match=message):
        listeners(*options)


def test_a_certificate_directory_called_auto_needs_a_path(write):
    write({"auto/tls.crt": ""})
    assert listeners("--metrics=:0", "--metrics-tls=./auto")[0].certificates == Path("auto")
    assert not isinstance(listeners("--metrics=:0", "--metrics-tls=auto")[0].certificates, Path)
