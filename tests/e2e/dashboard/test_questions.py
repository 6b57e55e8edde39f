"""What people want to know, and where on the page they read it."""

import re

import pytest
from playwright import sync_api

from tests.e2e.dashboard import shoot
from tests.e2e.dashboard.shop import BROKEN, FULL, LABELLED, REFUSED, SILENT, WAITING


@pytest.fixture
def expect():
    """Looks at the page again until it is as expected."""
    return sync_api.expect


@pytest.fixture
def panel(page, shop):
    """A part of the overview, by its title."""
    page.goto(shop.url)
    return lambda title: page.get_by_role("region", name=title)


def test_which_object_fails_and_why(panel, expect):
    """By what is wrong, with each object, its attempts and its next run."""
    ways = panel("Failing").locator(".way")
    expect(ways).to_have_count(2)
    both, one = ways.filter(has_text="no more names"), ways.filter(has_text="belongs to another account")
    for place in FULL:
        expect(both.locator("li").filter(has_text=place)).to_contain_text(re.compile(r"\d+ attempts?next run "))
    expect(one.get_by_role("link")).to_have_text([REFUSED])


def test_what_is_running_longest(panel, expect):
    """The first row, with what is usual."""
    first = panel("Running now").locator("tbody tr").first
    expect(first).to_contain_text(SILENT)
    expect(first.locator("td").first).to_have_text(re.compile(r"^\d+ (s|min.*)$"))


def test_which_stream_is_broken(panel, expect):
    """Above all others, with what helps."""
    first = panel("Watches").locator("tbody tr").first
    expect(first).to_contain_text(BROKEN)
    expect(first).to_contain_text("grant list and watch")


def test_why_a_label_led_to_no_run(page, panel, expect):
    """Among what happened to the object, which is found by its name."""
    panel("Controllers")
    page.get_by_role("searchbox", name="Find an object").fill(LABELLED)
    page.keyboard.press("Enter")
    page.get_by_role("link", name=LABELLED).click()
    expect(page.get_by_role("heading", name=LABELLED)).to_be_visible()
    expect(page.locator(".story li").first).to_contain_text(
        "Update ignored by the default filters: only labels changed, not the spec"
    )


def test_when_an_object_is_due(page, shop, expect):
    """On its own page, and in the list of all."""
    page.goto(f"{shop.url}/#/object/webapps.example.com/{WAITING}")
    expect(page.get_by_role("region", name="Now")).to_contain_text(
        re.compile(r"Next run in 1\d min.*requested a requeue")
    )
    page.goto(f"{shop.url}/#/objects?state=scheduled")
    expect(page.locator("tr").filter(has_text=WAITING)).to_contain_text(re.compile(r"in 1\d min"))


def test_it_is_live(page, shop, expect):
    """What happens is shown without asking for it."""
    page.goto(f"{shop.url}/#/object/webapps.example.com/{LABELLED}")
    lines = page.locator(".story li").filter(has_text="only labels changed")
    expect(lines).to_have_count(1)
    shop.change(LABELLED, {"metadata": {"labels": {"team": "editors"}}})
    expect(lines).to_have_count(2)


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_pictures(page, panel, expect, scheme):
    """The overview, as people see it first."""
    page.emulate_media(color_scheme=scheme)
    expect(panel("Failing").locator(".way")).to_have_count(2)
    shoot(page, f"page-{scheme}")
