"""Test the web UI's accessibility, layout, escaping and status notices."""

import json

import pytest
from playwright import sync_api

from tests.e2e.dashboard import barriers
from tests.e2e.dashboard.shop import REFUSED, SAMPLE, SILENT, address_of
from tests.e2e.dashboard.test_sign_in import sign_in
from tests.e2e.kube.conftest import process

VIEWS = ["#/", "#/objects", f"#/object/webapps.example.com/{REFUSED}"]

MARKUP = "<img src=x onerror=console.error(1)><b>bold</b>"


@pytest.fixture
def expect():
    """Return Playwright's retrying `expect`."""
    return sync_api.expect


@pytest.mark.parametrize("scheme", ["light", "dark"])
@pytest.mark.parametrize("view", VIEWS)
def test_views_have_no_accessibility_violations(page, shop, expect, view, scheme):
    page.emulate_media(color_scheme=scheme)
    page.goto(f"{shop.url}/{view}")
    expect(page.locator("main")).to_contain_text("production/")
    assert barriers(page) == {}


@pytest.mark.parametrize("view", VIEWS)
def test_views_fit_a_360_pixel_screen(page, shop, expect, view):
    page.set_viewport_size({"width": 360, "height": 640})
    page.goto(f"{shop.url}/{view}")
    expect(page.locator("main")).to_contain_text("production/")
    assert page.evaluate("document.documentElement.scrollWidth") == 360


def test_keyboard_navigation_works_and_refresh_keeps_the_focus(page, shop, expect):
    page.goto(shop.url)
    link = page.get_by_role("link", name=SILENT)
    expect(link).to_be_visible()
    for _ in range(50):
        page.keyboard.press("Tab")
        if link.evaluate("link => link === document.activeElement"):
            break
    # The page is rendered again every second.
    age = page.locator("tr").filter(has_text=SILENT).locator("time")
    expect(age).not_to_have_text(age.inner_text())
    expect(link).to_be_focused()
    page.keyboard.press("Enter")
    expect(page.get_by_role("heading", name=SILENT)).to_be_visible()
    page.keyboard.press("/")
    expect(page.get_by_role("searchbox", name="Find an object")).to_be_focused()
    page.keyboard.type("calendar")
    page.keyboard.press("Enter")
    expect(page.locator("tbody tr")).to_have_count(1)


TEXTS = {"name", "namespace", "controller", "message", "because", "reason", "problem", "stream", "text", "version"}


def spoilt(data):
    """Return the response with markup in every untrusted string."""
    if isinstance(data, dict):
        return {key: MARKUP + value if key in TEXTS and value else spoilt(value) for key, value in data.items()}
    return [spoilt(one) for one in data] if isinstance(data, list) else data


def answer_otherwise(page, change):
    """Pass the status API's responses through `change` before the page reads them."""

    def answer(route):
        found = route.fetch()
        route.fulfill(response=found, body=json.dumps(change(found.json())))

    page.route("**/api/v1/**", answer)


@pytest.mark.parametrize("view", VIEWS)
def test_markup_in_responses_is_rendered_as_text(page, shop, expect, view):
    answer_otherwise(page, spoilt)
    page.goto(f"{shop.url}/{view}")
    expect(page.locator("main")).to_contain_text(MARKUP)
    expect(page.locator("main img, main b:has-text('bold')")).to_have_count(0)


def with_long_names(data):
    """Return the response with maximum-length names and messages without spaces."""
    if isinstance(data, dict):
        longer = {"name": "n" * 253, "message": "m" * 300} if "namespace" in data else {}
        return {key: longer.get(key) or with_long_names(value) for key, value in data.items()}
    return [with_long_names(one) for one in data] if isinstance(data, list) else data


@pytest.mark.parametrize("view", VIEWS)
def test_long_names_wrap(page, shop, expect, view):
    answer_otherwise(page, with_long_names)
    page.goto(f"{shop.url}/{view}")
    expect(page.locator("main")).to_contain_text("n" * 253)
    assert page.evaluate("document.documentElement.scrollWidth") == 1280


def on_standby(data):
    """Return the response as a standby would send it."""
    if "operator" in data:
        data["operator"].update(phase="standby", reason="another replica leads", leads=False)
    return {**data, "failures": []}


def test_standby_refers_to_the_leader_for_failures(page, shop, expect):
    """A standby reconciles nothing, so its empty list of failures means nothing."""
    answer_otherwise(page, on_standby)
    page.goto(shop.url)
    expect(page.get_by_role("region", name="Failing")).to_contain_text("see the leader for failures")
    expect(page.get_by_role("status")).to_contain_text("Another replica leads")


def undivided(data):
    """Return the response as a replica without shards would send it."""
    if "operator" in data:
        data["operator"]["leadership"].update(mode="scoped", slots=0, divided=128)
    return data


def test_replica_without_shards_shows_a_notice(page, shop, expect):
    """A replica is ready some seconds before shards are assigned."""
    answer_otherwise(page, undivided)
    page.goto(shop.url)
    expect(page.get_by_role("status")).to_contain_text("This replica has no shards yet")


def test_error_about_an_invalid_token_stays_and_valid_token_survives_a_reload(page, complaints, expect, tmp_path):
    (tmp_path / "token").write_text("öffne dich, Сезам", encoding="utf-8")
    options = ("--embedded", "--ui", "127.0.0.1:0", "--ui-token", str(tmp_path / "token"))
    with process(SAMPLE.parent / "minimal/handlers.py", "", *options, log=tmp_path / "log") as operator:
        page.clock.install()
        page.goto(f"http://{address_of(operator, tmp_path / 'log')}")
        sign_in(page, "wrong")
        expect(page.get_by_text("Invalid token")).to_be_visible()
        page.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
        for _ in range(3):
            page.clock.run_for(5000)
            page.evaluate("fetch('/').then(answer => answer.text())")
        assert page.get_by_role("alert").inner_text() == "Invalid token."
        sign_in(page, "öffne dich, Сезам")
        expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
        page.reload()
        expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
        page.goto("about:blank")  # or the browser logs errors when the operator exits
    assert all("401 (Unauthorized)" in complaint for complaint in complaints)
    complaints.clear()
