"""Test the web UI's list with hundreds of objects."""

import pytest
from playwright.sync_api import expect

from tests.e2e.dashboard.widgets import running_widgets
from tests.support.client import eventually


@pytest.fixture(scope="module")
def many(tmp_path_factory):
    """Start an operator with 240 widgets in two namespaces. Every fourth one is not ready."""
    with running_widgets(tmp_path_factory.mktemp("many")) as widgets:
        for number in reversed(range(240)):
            spec = {} if number % 4 else {"waits": "Create the queue default"}
            widgets.add(f"shop-{number}", "staging" if number % 3 else "production", **spec)
        eventually(lambda: widgets.get("overview")["totals"]["not_ready"] == 60)
        yield widgets


@pytest.fixture
def rows(page, many):
    page.goto(f"{many.url}/#/objects")
    expect(page.locator("tbody tr")).to_have_count(100)
    return page.locator("tbody tr")


def total(page):
    return page.get_by_role("heading", level=2)


def test_the_total_follows_the_namespace_filter(page, rows):
    expect(total(page)).to_have_text("240 objects")
    assert page.locator("datalist option").evaluate_all("all => all.map(one => one.value)") == ["production", "staging"]
    page.get_by_label("Namespace").fill("production")
    page.keyboard.press("Enter")
    expect(total(page)).to_have_text("80 objects")
    expect(rows.filter(has_text="production/")).to_have_count(80)


def test_an_exact_match_comes_first(page, rows):
    """More than a page of older objects has the name as a prefix."""
    page.get_by_role("searchbox", name="Find an object").fill("shop-1")
    page.keyboard.press("Enter")
    expect(total(page)).to_have_text("111 objects")
    expect(rows.first.get_by_role("link")).to_have_text("staging/shop-1")


@pytest.mark.parametrize("box", ["Find an object", "Name"])
def test_a_search_keeps_the_other_filters(page, many, box):
    page.goto(f"{many.url}/#/objects?state=not-ready&namespace=production")
    expect(total(page)).to_have_text("20 objects")
    page.get_by_role("searchbox", name=box).fill("shop-2")
    page.keyboard.press("Enter")
    expect(page.locator("tbody a")).to_have_text([f"production/shop-{number}" for number in (228, 216, 204, 24)])
    expect(page.get_by_label("State")).to_have_value("not-ready")


def test_back_returns_to_the_same_row(page, rows):
    page.get_by_role("button", name="Show more").click()
    link = rows.nth(170).get_by_role("link")
    link.scroll_into_view_if_needed()
    name, top = link.inner_text(), link.bounding_box()["y"]
    link.click()
    expect(page.get_by_role("heading", name=name)).to_be_visible()
    page.go_back()
    expect(page.get_by_role("link", name=name, exact=True)).to_be_focused()
    assert link.bounding_box()["y"] == pytest.approx(top, abs=2)


def test_the_state_filter_keeps_the_focus(page, rows):
    state = page.get_by_label("State")
    state.focus()
    for expected in ("60 objects", "0 objects"):
        page.keyboard.press("ArrowDown")
        expect(total(page)).to_have_text(expected)
        expect(state).to_be_focused()


def test_show_more_keeps_the_focus_and_then_passes_it_to_the_first_new_row(page, rows):
    button = page.get_by_role("button", name="Show more")
    button.press("Enter")
    expect(rows).to_have_count(200)
    expect(button).to_be_focused()
    page.keyboard.press("Enter")
    expect(rows).to_have_count(240)
    expect(rows.nth(200).get_by_role("link")).to_be_focused()
