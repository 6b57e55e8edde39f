"""The browser shows what the operator serves, and what goes wrong in it does not go unnoticed."""

import pytest
from playwright import sync_api

from tests.e2e.dashboard import barriers, shoot

WIDTHS = """font => {
    const canvas = document.createElement("canvas").getContext("2d");
    canvas.font = `20px ${font}`;
    return Array.from("iW", letter => canvas.measureText(letter).width);
}"""


def test_shows_the_overview(page, shop):
    """As it is served, without any complaint."""
    page.goto(f"{shop.url}/api/v1/overview")
    sync_api.expect(page.locator("body")).to_contain_text("webapps.example.com")
    shoot(page, "overview-api")


def test_letters_are_drawn(page):
    """Without fonts each would be a box of the same width."""
    narrow, wide = page.evaluate(WIDTHS, "sans-serif")
    assert 0 < narrow < wide
    narrow, wide = page.evaluate(WIDTHS, "monospace")
    assert 0 < narrow == wide


def test_barriers_are_found(page, shop):
    """Under the strictest policy, too: bare JSON has neither a title nor a language."""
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
def test_what_goes_wrong_is_noticed(page, complaints, event, script, complaint):
    """An error in the console or in a script, and a request to another host."""
    with page.context.expect_event(event):
        page.evaluate(script)
    assert complaints[0] == complaint
    complaints.clear()
