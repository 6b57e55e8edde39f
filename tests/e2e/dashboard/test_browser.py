"""Test that the browser fixtures render pages and detect errors."""

import pytest
from playwright import sync_api

from tests.e2e.dashboard import barriers, shoot

WIDTHS = """font => {
    const canvas = document.createElement("canvas").getContext("2d");
    canvas.font = `20px ${font}`;
    return Array.from("iW", letter => canvas.measureText(letter).width);
}"""


def test_browser_shows_the_overview_response(page, shop):
    page.goto(f"{shop.url}/api/v1/overview")
    sync_api.expect(page.locator("body")).to_contain_text("webapps.example.com")
    shoot(page, "overview-api")


def test_fonts_are_available(page):
    """Without fonts, every letter would be a box of the same width."""
    narrow, wide = page.evaluate(WIDTHS, "sans-serif")
    assert 0 < narrow < wide
    narrow, wide = page.evaluate(WIDTHS, "monospace")
    assert 0 < narrow == wide


def test_accessibility_check_finds_violations(page, shop):
    """A JSON response has no title or language, and has the strictest Content-Security-Policy."""
    page.goto(f"{shop.url}/api/v1/overview")
    assert {"document-title", "html-has-lang"} <= {rule.partition(":")[0] for rule in barriers(page)}


@pytest.mark.parametrize(
    ("event", "script", "complaint"),
    [
        ("console", "console.error('no such order')", "console: no such order"),
        ("weberror", "setTimeout(() => { throw new Error('no such order') })", "error: no such order"),
        ("request", "fetch('http://shop.invalid/').catch(() => {})", "request: http://shop.invalid/"),
    ],
    ids=["console", "error", "request"],
)
def test_browser_errors_and_external_requests_are_recorded(page, complaints, event, script, complaint):
    with page.context.expect_event(event):
        page.evaluate(script)
    assert complaints[0] == complaint
    complaints.clear()
