"""Test the ini options for real libraries, their hints, and the fault search with real I/O."""

import textwrap

import pytest

pytest_plugins = ["pytester"]

HANDLERS = """
import asyncio, anyio, opkit, provider, socket, threading

async def work():
    await anyio.to_thread.run_sync(threading.Event().wait, 0.01)

@opkit.reconcile("shops.v1.example.com")
async def reconcile(patch, attempt):
{}
"""
TEST = """
import provider

def test_it(event_injector, monkeypatch):
    monkeypatch.setattr(provider, "created", [])
    monkeypatch.setattr(provider, "get", lambda found=provider.Bucket(): found)
    op = event_injector("handlers.py")
    shop = op.add("shops", "books")
    {}
    assert op.get(shop).status == {{"ok": True}}
"""
SEARCH = ("--opkit-faults", "-oopkit_real_io=true")


@pytest.fixture
def session(pytester, monkeypatch):
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")

    def run(body, *options, steps="op.drain()"):
        pytester.makepyfile(
            provider="import itertools\ncreated = []\ndef get(): ...\nraces = itertools.count()\nclass Bucket: ...",
            handlers=HANDLERS.format(textwrap.indent(textwrap.dedent(body), "    ")),
            test_it=TEST.format(steps),
        )
        return pytester.runpytest_subprocess("-p", "opkit", *options)

    return run


@pytest.mark.parametrize(
    ("body", "option"),
    [
        ("await anyio.to_thread.run_sync(threading.Event().wait, 1); patch.status['ok'] = True", "opkit_real_io=true"),
        ("patch.status['ok'] = isinstance(provider.get(), provider.Bucket)", "opkit_load_once=provider"),
    ],
    ids=["real_io", "load_once"],
)
def test_a_failed_assertion_names_the_option_that_helps(session, body, option):
    steps = "op.restart(); op.drain()"
    session(body, steps=steps).stdout.fnmatch_lines(["*opkit hints*", f"*ini option {option.partition('=')[0]}*"])
    session(body, "-o", option, steps=steps).assert_outcomes(passed=1)


def test_the_search_skips_a_failure_that_comes_and_goes_with_concurrent_work(session):
    body = """
        await asyncio.gather(work(), work())
        patch.status["ok"] = attempt == 1 or next(provider.races) % 6 == 5
    """
    result = session(body, *SEARCH)
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*rule real-order: *"])


def test_the_search_reports_a_repeatable_bug_despite_concurrent_work(session):
    body = """
        await asyncio.gather(work(), work())
        assert not provider.created or attempt == 1
        provider.created.append("role")
        patch.status["ok"] = True
    """
    session(body, *SEARCH).stdout.fnmatch_lines(["*the operator does not recover*"])


@pytest.mark.parametrize("condition", ["True", "attempt > 1"])
def test_the_search_declines_a_host_beyond_loopback(session, condition):
    body = f"""
        with socket.socket() as sock:
            sock.setblocking(False)
            if {condition}:
                await asyncio.get_running_loop().sock_connect(sock, ("192.0.2.1", 5432))
        patch.status["ok"] = True
    """
    steps = "monkeypatch.setattr('socket.socket.connect', lambda *_: None); op.drain()"
    result = session(body, *SEARCH, steps=steps)
    result.stdout.fnmatch_lines(["not searched, because its handlers connect to 192.0.2.1:5432*"])


def test_the_search_says_that_a_service_keeps_the_real_clock(session):
    body = """
        await (await asyncio.create_subprocess_exec("true")).wait()
        patch.status["ok"] = True
    """
    session(body, *SEARCH).stdout.fnmatch_lines(["real services *keep the real clock*"])
