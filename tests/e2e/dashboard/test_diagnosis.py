"""Test that the web UI answers common troubleshooting questions."""

import re

import pytest
from playwright import sync_api

from tests.e2e.dashboard import shoot
from tests.e2e.dashboard.shop import BROKEN, FULL, LABELLED, REFUSED, SILENT, WAITING


@pytest.fixture
def expect():
    """Return Playwright's retrying `expect`."""
    return sync_api.expect


@pytest.fixture
def panel(page, shop):
    """Return a function that finds a panel of the overview by its title."""
    page.goto(shop.url)
    return lambda title: page.get_by_role("region", name=title)


def test_failing_objects_are_grouped_by_error(panel, expect):
    ways = panel("Failing").locator(".way")
    expect(ways).to_have_count(2)
    both, one = ways.filter(has_text="no more names"), ways.filter(has_text="belongs to another account")
    for place in FULL:
        expect(both.locator("li").filter(has_text=place)).to_contain_text(re.compile(r"\d+ attempts?next run "))
    expect(one.get_by_role("link")).to_have_text([REFUSED])


def test_longest_running_reconcile_is_listed_first(panel, expect):
    first = panel("Running now").locator("tbody tr").first
    expect(first).to_contain_text(SILENT)
    expect(first.locator("td").first).to_have_text(re.compile(r"^\d+ (s|min.*)$"))


def test_broken_watch_is_listed_first_with_a_fix(panel, expect):
    first = panel("Watches").locator("tbody tr").first
    expect(first).to_contain_text(BROKEN)
    expect(first).to_contain_text("grant list and watch")


def test_object_history_explains_an_ignored_label_change(page, panel, expect):
    panel("Controllers")
    page.get_by_role("searchbox", name="Find an object").fill(LABELLED)
    page.keyboard.press("Enter")
    page.get_by_role("link", name=LABELLED).click()
    expect(page.get_by_role("heading", name=LABELLED)).to_be_visible()
    expect(page.locator(".story li").first).to_contain_text(
        "Update ignored by the default filters: only labels changed, not the spec"
    )


def test_next_run_is_shown_in_the_object_view_and_the_list(page, shop, expect):
    page.goto(f"{shop.url}/#/object/webapps.example.com/{WAITING}")
    expect(page.get_by_role("region", name="Now")).to_contain_text(
        re.compile(r"Next run in 1\d min.*requested a requeue")
    )
    page.goto(f"{shop.url}/#/objects?state=scheduled")
    expect(page.locator("tr").filter(has_text=WAITING)).to_contain_text(re.compile(r"in 1\d min"))


def test_object_history_updates_without_a_reload(page, shop, expect):
    page.goto(f"{shop.url}/#/object/webapps.example.com/{LABELLED}")
    lines = page.locator(".story li").filter(has_text="only labels changed")
    expect(lines).to_have_count(1)
    shop.change(LABELLED, {"metadata": {"labels": {"team": "editors"}}})
    expect(lines).to_have_count(2)


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_overview_renders_in_both_color_schemes(page, panel, expect, scheme):
    """This test takes the screenshots of the overview."""
    page.emulate_media(color_scheme=scheme)
    expect(panel("Failing").locator(".way")).to_have_count(2)
    shoot(page, f"page-{scheme}")
