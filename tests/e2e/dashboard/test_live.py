"""How the page stays up to date: with many tabs, when it is left at any moment, and with answers that break off."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright import sync_api

from tests.e2e.dashboard.shop import REFUSED, SILENT, WAITING

OBJECT = f"#/object/webapps.example.com/{REFUSED}"

HIDDEN = "Object.defineProperty(document, 'hidden', { get: () => true })"

STREAMS = """
const Stream = EventSource, opened = window.opened = [];
window.EventSource = class extends Stream { constructor(url) { super(url); opened.push(this); } };
"""
OPEN = "opened.filter(one => one.readyState !== EventSource.CLOSED).map(one => new URL(one.url).search)"


@pytest.fixture
def expect():
    """Looks at the page again until it is as expected."""
    return sync_api.expect


def test_tabs_in_the_background_keep_nobody_waiting(context, shop, expect):
    """A browser has six connections to a host: each stream takes one, so only who is looked at has one."""
    context.add_init_script(HIDDEN)
    for _ in range(7):
        page = context.new_page()
        page.goto(f"{shop.url}/{OBJECT}", timeout=10_000)
        expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()


def test_a_view_that_was_left_is_not_followed(page, shop, expect):
    """Also if that was while the operator was asked whether a stream may be opened again."""
    page.add_init_script(STREAMS)
    page.goto(f"{shop.url}/{OBJECT}")
    expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()
    held = []
    page.route("**/api/v1/overview", held.append, times=1)
    with page.expect_request("**/api/v1/overview"):
        page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    page.evaluate("location.hash = '#/objects'")
    expect(page.get_by_role("link", name=REFUSED)).to_be_visible()
    with page.expect_response("**/api/v1/overview"):
        held[0].continue_()
    # Until the answer to one more question it has been read.
    page.evaluate("fetch('/api/v1/overview').then(answer => answer.text())")
    assert page.evaluate(OPEN) == [""]


def test_an_object_that_is_made_is_shown(page, shop, complaints, expect):
    """Whoever waits for it has been told that nobody knows it."""
    event = f"event: decisions\ndata: {json.dumps(shop.explain(REFUSED))}\n\n"
    page.route("**/api/v1/stream**", lambda route: route.fulfill(content_type="text/event-stream", body=event))
    page.route("**/api/v1/objects/**", lambda route: route.fulfill(status=404, json={"message": "not known here"}))
    page.goto(f"{shop.url}/{OBJECT}")
    expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()
    assert all("404 (Not Found)" in complaint for complaint in complaints)
    complaints.clear()


def test_an_answer_that_breaks_off_is_none(page, shop, expect):
    """As when the operator is killed: what was shown stays, and is called old."""
    page.route("**/api/v1/stream**", lambda route: route.fulfill(content_type="text/event-stream", body=": quiet\n\n"))
    page.goto(shop.url)
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()
    page.route("**/api/v1/overview", lambda route: route.fulfill(content_type="application/json", body='{"operator": '))
    expect(page.get_by_role("status")).to_contain_text("Stale since", timeout=30_000)
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()


def test_more_objects_stay(page, shop, expect):
    """The list is asked for again each second, and each time as long as it was. It ends where a browser would."""
    row = shop.get("objects")["objects"][0]

    def answer(route):
        limit = int(parse_qs(urlsplit(route.request.url).query)["limit"][0])
        route.fulfill(json={"objects": [{**row, "uid": str(number)} for number in range(limit)], "next": "there"})

    page.route("**/api/v1/objects?**", answer)
    page.goto(f"{shop.url}/#/objects")
    for count in (100, 200):
        expect(page.locator("tbody tr")).to_have_count(count)
        page.get_by_role("button", name="Show more").click()
    expect(page.get_by_text("Showing the first 300")).to_be_visible()
    with page.expect_response("**/api/v1/objects?**") as again:
        pass
    assert "limit=300" in again.value.url


def test_filters_say_what_is_listed(page, shop, expect):
    """After a step back, and after a search from above, too."""
    page.goto(f"{shop.url}/#/objects")
    state, name = page.get_by_label("State"), page.get_by_label("Namespace or name")
    state.select_option("failing")
    expect(page.locator("tbody tr")).to_have_count(3)
    page.go_back()
    expect(page.get_by_role("link", name=WAITING)).to_be_visible()
    expect(state).to_have_value("")
    name.fill("docs")
    name.press("Enter")
    expect(page.locator("tbody tr")).to_have_count(2)
    page.get_by_role("searchbox", name="Find an object").fill("calendar")
    page.keyboard.press("Enter")
    expect(page.locator("tbody tr")).to_have_count(1)
    expect(name).to_have_value("calendar")


def test_an_address_with_a_mistake_leads_somewhere(page, shop, expect):
    """People type and shorten them."""
    page.goto(f"{shop.url}/#/object/%")
    expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
