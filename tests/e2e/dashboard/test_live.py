"""Test live updates of the web UI with hidden tabs, navigation and late responses."""

from urllib.parse import parse_qs, urlsplit

from playwright.sync_api import expect

from tests.e2e.dashboard.shop import REFUSED, WAITING, opened

OBJECT = f"#/object/webapps.example.com/{REFUSED}"

SET_HIDDEN = """hidden => {
    Object.defineProperty(document, "hidden", { get: () => hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
}"""


def round_trip(page):
    """Wait until the page has processed the responses that it has received."""
    page.evaluate("fetch('/api/v1/plan').then(answer => answer.text())")


def test_a_hidden_tab_sends_no_requests_until_it_is_shown(page, shop):
    sent = []
    page.clock.install()
    page.goto(f"{shop.url}/{OBJECT}")
    expect(page.get_by_role("heading", name=REFUSED)).to_be_visible()
    page.evaluate(SET_HIDDEN, True)
    page.on("request", lambda request: sent.append(request.url) if request.url.endswith("/overview") else None)
    for _ in range(5):
        page.clock.run_for(5000)
        round_trip(page)
    assert sent == []
    with page.expect_request("**/api/v1/overview"):
        page.evaluate(SET_HIDDEN, False)


def test_object_appears_after_an_initial_404(page, widgets, complaints):
    page.goto(f"{widgets.url}/#/object/widgets.example.com/default/later")
    expect(page.locator("main")).to_contain_text("not found in the operator's cache")
    widgets.add("later")
    expect(page.get_by_role("heading", name="default/later")).to_be_visible()
    assert all("404 (Not Found)" in complaint for complaint in complaints)
    complaints.clear()


def test_show_more_survives_a_refresh_and_stops_at_1000_rows(page, shop):
    row = shop.get("objects")["objects"][0]

    def answer(route):
        limit = int(parse_qs(urlsplit(route.request.url).query)["limit"][0])
        rows = [{**row, "uid": str(number)} for number in range(limit)]
        route.fulfill(json={"objects": rows, "next": "there", "total": 5000, "namespaces": []})

    page.route("**/api/v1/objects?**", answer)
    page.goto(f"{shop.url}/#/objects")
    expect(page.locator("tbody tr")).to_have_count(100)
    page.evaluate("history.replaceState({ limit: 900 }, '')")  # instead of eight clicks
    expect(page.locator("tbody tr")).to_have_count(900)
    page.locator("button", has_text="Show more").click()
    expect(page.get_by_text("Showing the first 1,000 rows")).to_be_visible()
    with page.expect_response("**/api/v1/objects?**") as again:
        pass
    assert "limit=1000" in again.value.url


def hold_next(page, url):
    """Return the page's next request for a URL, with the operator's response, which the page has not received."""
    held = []
    page.route(url, lambda route: held.append((route, route.fetch())), times=1)
    while not held:
        page.wait_for_timeout(20)
    return held[0]


def respond_late(page, route, response):
    with page.expect_response(lambda received: received.request == route.request):
        route.fulfill(response=response)
    round_trip(page)


def test_a_late_overview_does_not_replace_a_newer_one(page, widgets):
    counted = page.locator("[data-label=Objects]").first
    widgets.add("first")
    page.goto(widgets.url)
    expect(counted).to_have_text("1")
    late = hold_next(page, "**/api/v1/overview")
    widgets.add("second")
    page.evaluate(SET_HIDDEN, False)  # this causes a request at once
    expect(counted).to_have_text("2")
    page.evaluate(SET_HIDDEN, True)  # no later response may correct the page
    respond_late(page, *late)
    assert counted.inner_text() == "2"


def test_a_late_response_does_not_replace_another_view(page, shop):
    page.goto(f"{shop.url}/{OBJECT}")
    late = hold_next(page, "**/api/v1/objects/**")
    page.goto(f"{shop.url}/#/object/webapps.example.com/{WAITING}")
    expect(page.get_by_role("heading", name=WAITING)).to_be_visible()
    page.evaluate(SET_HIDDEN, True)
    respond_late(page, *late)
    assert page.get_by_role("heading", name=WAITING).is_visible()


def test_filter_controls_follow_navigation_and_search(page, shop):
    page.goto(f"{shop.url}/#/objects")
    state, name = page.get_by_label("State"), page.get_by_role("searchbox", name="Name")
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


def test_a_failing_object_that_is_paused_is_shown_as_paused(page, tmp_path):
    with opened(tmp_path) as shop:
        shop.change(REFUSED, {"spec": {"paused": True}})
        page.goto(f"{shop.url}/#/objects?state=paused")
        expect(page.locator("tbody tr")).to_have_count(1)
        expect(page.locator("tbody tr")).to_contain_text("after the pause")
        expect(page.locator("tbody tr")).not_to_contain_text("failing")
        page.get_by_role("link", name=REFUSED).click()
        expect(page.get_by_text("Paused, because when=")).to_contain_text("is_paused")
        page.close()  # its requests would fail once the operator stops


def test_malformed_url_falls_back_to_the_overview(page, shop):
    page.goto(f"{shop.url}/#/object/%")
    expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
