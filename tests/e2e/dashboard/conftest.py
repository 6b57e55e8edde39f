"""Provide a browser, pages that fail the test on any error, and an operator to inspect."""

import os
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect, sync_playwright

from opkit._endpoints.server.address import is_loopback
from tests.e2e.dashboard import chromium
from tests.e2e.dashboard.shop import opened
from tests.e2e.dashboard.widgets import running_widgets

# The page pauses for up to 10 s after a slow response.
expect.set_options(timeout=30_000)


# Not session-scoped: while Playwright runs, no other test can run an event loop in this thread.
@pytest.fixture(scope="package")
def browser(tmp_path_factory):
    """Start Chromium."""
    program, environment = chromium(tmp_path_factory.mktemp("chromium"))
    with sync_playwright() as driver:
        running = driver.chromium.launch(
            # The sandbox is unavailable to root, and to most users in containers.
            executable_path=program,
            env={**os.environ, **environment},
            chromium_sandbox=False,
        )
        yield running
        running.close()


@pytest.fixture
def complaints():
    """Collect browser errors. A test that expects errors checks and clears this list."""
    return []


@pytest.fixture
def context(browser, complaints):
    """Yield a new browser context, and fail the test if any browser errors remain."""
    made = browser.new_context(viewport={"width": 1280, "height": 800})
    made.on("console", lambda event: complaints.append(f"console: {event.text}") if event.type == "error" else None)
    made.on("weberror", lambda event: complaints.append(f"error: {event.error}"))
    made.on("request", lambda sent: complaints.append(f"request: {sent.url}") if _leaves(sent.url) else None)
    yield made
    made.close()
    assert complaints == []


def _leaves(url):
    """Return whether a URL points to a host other than loopback."""
    host = urlsplit(url).hostname
    return host is not None and not is_loopback(host)


@pytest.fixture
def page(context):
    """Open an empty page of 1280 x 800 pixels."""
    return context.new_page()


@pytest.fixture(scope="package")
def shop(tmp_path_factory):
    """Start an operator with several faults. All tests share it, so do not change its state."""
    with opened(tmp_path_factory.mktemp("shop")) as running:
        yield running


@pytest.fixture
def widgets(page, tmp_path):
    """Start an operator without objects for one test."""
    with running_widgets(tmp_path) as running:
        yield running
        page.close()  # before the operator ends, which the page would report
