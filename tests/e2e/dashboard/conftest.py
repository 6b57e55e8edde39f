"""A browser, pages that fail their test if anything in them goes wrong, and a shop to look at."""

import os
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import sync_playwright

from opkit._endpoints.server.address import is_loopback
from tests.e2e.dashboard import chromium
from tests.e2e.dashboard.shop import opened


# Not for the whole session: as long as playwright runs, no other test could have an event loop in this thread.
@pytest.fixture(scope="package")
def browser(tmp_path_factory):
    """A running Chromium."""
    program, environment = chromium(tmp_path_factory.mktemp("chromium"))
    with sync_playwright() as driver:
        running = driver.chromium.launch(
            # Root has no right to a sandbox, and in containers most others have none either.
            executable_path=program,
            env={**os.environ, **environment},
            chromium_sandbox=False,
        )
        yield running
        running.close()


@pytest.fixture
def complaints():
    """What went wrong in the test's pages. A test that wants it to go wrong looks at this, and clears it."""
    return []


@pytest.fixture
def context(browser, complaints):
    """A visitor who has never been here. The test fails at its end if there is any complaint left."""
    made = browser.new_context(viewport={"width": 1280, "height": 800})
    made.on("console", lambda told: complaints.append(f"console: {told.text}") if told.type == "error" else None)
    made.on("weberror", lambda told: complaints.append(f"error: {told.error}"))
    made.on("request", lambda sent: complaints.append(f"request: {sent.url}") if _leaves(sent.url) else None)
    yield made
    made.close()
    assert complaints == []


def _leaves(url):
    """Whether a request goes to another host than that of the operators that tests run."""
    host = urlsplit(url).hostname
    return host is not None and not is_loopback(host)


@pytest.fixture
def page(context):
    """An empty page of 1280 x 800 pixels."""
    return context.new_page()


@pytest.fixture(scope="package")
def shop(tmp_path_factory):
    """A running operator with all kinds of faults, shared by all tests: leave it as it is."""
    with opened(tmp_path_factory.mktemp("shop")) as running:
        yield running
