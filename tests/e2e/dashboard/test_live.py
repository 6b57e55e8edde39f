"""Test live updates of the web UI with many tabs, navigation and truncated responses."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright import sync_api

from tests.e2e.dashboard.shop import REFUSED, SILENT, WAITING, opened

OBJECT = f"#/object/webapps.example.com/{REFUSED}"

HIDDEN = "Object.defineProperty(document, 'hidden', { get: () => true })"

STREAMS = """
const Stream = EventSource, opened = window.opened = [];
window.EventSource = class extends Stream { constructor(url) { super(url); opened.push(this); } };
"""
OPEN = "opened.filter(one => one.readyState !== EventSource.CLOSED).map(one => new URL(one.url).search)"


@pytest.fixture
def expect():
    """Return Playwright's retrying `expect`."""
    return sync_api.expect


def test_background_tabs_do_not_exhaust_connections(context, shop, expect):
    """Browsers allow six connections per host, so only a visible tab opens an event stream."""
    context.add_init_script(HIDDEN)
    for _ in range(7):
        page = context.new_page()
        page.goto(f"{shop.url}/{OBJECT}", timeout=10_000)
        expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()


def test_event_stream_of_a_previous_view_is_not_reopened(page, shop, expect):
    """The view changes during the request that precedes a reconnect."""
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
    # One more round trip ensures that the page has processed the response.
    page.evaluate("fetch('/api/v1/overview').then(answer => answer.text())")
    assert page.evaluate(OPEN) == [""]


def test_object_appears_after_an_initial_404(page, shop, complaints, expect):
    event = f"event: decisions\ndata: {json.dumps(shop.explain(REFUSED))}\n\n"
    page.route("**/api/v1/stream**", lambda route: route.fulfill(content_type="text/event-stream", body=event))
    page.route("**/api/v1/objects/**", lambda route: route.fulfill(status=404, json={"message": "not known here"}))
    page.goto(f"{shop.url}/{OBJECT}")
    expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()
    assert all("404 (Not Found)" in complaint for complaint in complaints)
    complaints.clear()


def test_truncated_response_keeps_the_data_and_marks_it_stale(page, shop, expect):
    page.route("**/api/v1/stream**", lambda route: route.fulfill(content_type="text/event-stream", body=": quiet\n\n"))
    page.goto(shop.url)
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()
    page.route("**/api/v1/overview", lambda route: route.fulfill(content_type="application/json", body='{"operator": '))
    expect(page.get_by_role("status")).to_contain_text("Stale since", timeout=30_000)
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()


def test_show_more_survives_a_refresh_and_stops_at_300_rows(page, shop, expect):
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


def respond_late(page, route, **response):
    """Send the response of a held request, and wait until the page has processed it."""
    with page.expect_response(route.request.url):
        route.fulfill(**response)
    page.evaluate("fetch('/api/v1/overview').then(answer => answer.text())")


def test_a_late_response_does_not_replace_newer_rows(page, shop, expect):
    row, held = shop.get("objects")["objects"][0], []

    def listing(count):
        return {"objects": [{**row, "uid": str(number)} for number in range(count)], "next": "there"}

    page.route("**/api/v1/stream**", lambda route: None)  # an event would cause another request
    page.route("**/api/v1/objects?limit=100", lambda route: route.fulfill(json=listing(2)))
    page.route("**/api/v1/objects?limit=102", lambda route: route.fulfill(json=listing(4)))
    page.goto(f"{shop.url}/#/objects")
    expect(page.locator("tbody tr")).to_have_count(2)
    page.route("**/api/v1/objects?limit=100", lambda route: held.append(route))
    page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
    page.get_by_role("button", name="Show more").click()
    expect(page.locator("tbody tr")).to_have_count(4)
    respond_late(page, held[0], json=listing(2))
    assert page.locator("tbody tr").count() == 4


def test_a_late_404_does_not_replace_an_object_from_the_stream(page, shop, complaints, expect):
    event, held = f"event: decisions\ndata: {json.dumps(shop.explain(REFUSED))}\n\n", []
    page.route("**/api/v1/stream**", lambda route: route.fulfill(content_type="text/event-stream", body=event))
    page.route("**/api/v1/objects/**", lambda route: held.append(route))
    page.goto(f"{shop.url}/{OBJECT}")
    expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()
    respond_late(page, held[0], status=404, json={"message": "not known here"})
    assert page.get_by_role("heading", name=REFUSED).is_visible()
    assert all("404 (Not Found)" in complaint for complaint in complaints)
    complaints.clear()


def test_filter_controls_follow_navigation_and_search(page, shop, expect):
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


@pytest.mark.rule("2.19")
def test_a_failing_object_that_is_paused_is_shown_as_paused(page, tmp_path, expect):
    with opened(tmp_path) as shop:
        shop.change(REFUSED, {"spec": {"paused": True}})
        page.goto(f"{shop.url}/#/objects?state=paused")
        expect(page.locator("tbody tr")).to_have_count(1)
        expect(page.locator("tbody tr")).to_contain_text("after the pause")
        expect(page.locator("tbody tr")).not_to_contain_text("failing")
        page.get_by_role("link", name=REFUSED).click()
        expect(page.get_by_text("Paused, because when=")).to_contain_text("is_paused")
        page.close()  # its requests would fail once the operator stops


def test_malformed_url_falls_back_to_the_overview(page, shop, expect):
    page.goto(f"{shop.url}/#/object/%")
    expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
