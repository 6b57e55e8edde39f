"""Test that the web UI says why objects wait or fail."""

import re

from playwright.sync_api import expect

from tests.e2e.dashboard import barriers, shoot


def region(page, name):
    return page.get_by_role("region", name=name)


def test_an_object_that_is_not_ready_is_counted_listed_and_explained(page, widgets):
    widgets.add("first", waits="Create the queue default")
    widgets.add("fine")
    page.goto(widgets.url)
    expect(region(page, "Not ready")).to_contain_text("1 object.")
    expect(region(page, "Not ready")).to_contain_text("QueueMissing: Create the queue default")
    page.locator("[data-label='Not ready']").get_by_role("link", name="1").click()
    expect(page.get_by_label("State")).to_have_value("not-ready")
    expect(page.locator("tbody tr")).to_have_text([re.compile("default/first.*not ready.*QueueMissing: Create")])
    page.get_by_role("link", name="default/first").click()
    expect(region(page, "Now").locator(".now").first).to_have_text("not ready QueueMissing: Create the queue default")
    widgets.set_ready("first")
    expect(region(page, "Now")).not_to_contain_text("not ready")


def test_a_waiting_deletion_names_its_finalizer(page, widgets):
    widgets.add("ours", zone="the zone is locked")
    widgets.add("theirs", metadata={"finalizers": ["other.io/hold"]})
    for name in ("ours", "theirs"):
        widgets.delete(name)
    page.goto(widgets.url)
    failed = "The deletion waits for the finalizer example.com/dns, which has failed."
    expect(region(page, "Being deleted").locator(".now p")).to_have_text(
        [failed, "The deletion waits for another controller's finalizer other.io/hold."]
    )
    region(page, "Being deleted").get_by_role("link", name="default/ours").click()
    expect(region(page, "Now")).to_contain_text(failed)
    expect(region(page, "History")).to_contain_text(re.compile("Finalizer example.com/dns ran .* the zone is locked"))


def test_a_throttle_is_shown_without_its_key(page, widgets):
    widgets.add("first", account="private-account")
    page.goto(widgets.url)
    expect(region(page, "Controllers")).to_contain_text("is throttled by an external service: 1 object has waited for")
    assert "private-account" not in page.content()
    region(page, "Controllers").get_by_role("link", name="1 object").click()
    expect(page.locator("tbody tr")).to_have_text([re.compile("default/first.*throttled")])
    page.get_by_role("link", name="default/first").click()
    expect(region(page, "Now")).to_contain_text(re.compile(r"Throttled by an external service. Next run in \d+ min"))
    assert "private-account" not in page.content()


def test_similar_errors_are_shown_for_each_object(page, widgets):
    for status in (503, 401, 404):
        widgets.add(f"w{status}", error=f"HTTP {status}")
    page.goto(widgets.url)
    expect(region(page, "Failing").locator("li")).to_have_count(3)
    expect(region(page, "Failing").locator(".message")).to_have_count(3)
    for status in (503, 401, 404):
        expect(region(page, "Failing").locator("li", has_text=f"w{status}")).to_contain_text(f"HTTP {status}")


def test_an_object_that_fails_in_two_controllers_counts_once(page, widgets):
    for number in range(25):
        widgets.add(f"w{number}", metadata={"labels": {"backup": ""} if number < 6 else {}}, error="no quota")
    page.goto(widgets.url)
    expect(region(page, "Failing").get_by_role("heading", level=3)).to_have_text(
        [re.compile("deploy 25 objects"), re.compile("backup 6 objects")]
    )
    expect(region(page, "Failing").locator("header")).to_contain_text("25 objects")
    page.goto(f"{widgets.url}/#/objects?state=failing")
    expect(page.locator("tbody tr")).to_have_count(31)
    expect(page.get_by_role("heading", name="25 objects")).to_be_visible()


def test_an_error_with_several_lines_refers_to_the_log(page, widgets, tmp_path):
    widgets.add("first", error="helm upgrade failed:\nthe chart has no values")
    page.goto(widgets.url)
    expect(region(page, "Failing")).to_contain_text("helm upgrade failed: … (more lines in the log)")
    assert "the chart has no values" in (tmp_path / "log").read_text()


def test_waiting_objects_with_long_names_are_accessible_and_fit_narrow_screens(page, widgets):
    long, namespace = "n" * 253, "s" * 63
    widgets.add("queued", waits="Create the queue default")
    widgets.add("limited", account="a")
    widgets.add("leaving", zone="the zone is locked")
    widgets.add(long, namespace, {"finalizers": [f"{'f' * 60}.io/{'f' * 63}"]}, waits="m" * 400, error="e" * 400)
    widgets.delete("leaving")
    page.goto(widgets.url)
    expect(region(page, "Not ready")).to_contain_text(long)
    widgets.delete(long, namespace)
    views = {"overview": "#/", "list": "#/objects", "object": f"#/object/widgets.example.com/{namespace}/{long}"}
    for name, view in views.items():
        page.goto(f"{widgets.url}/{view}")
        expect(page.locator("main")).to_contain_text("f" * 63)
        assert barriers(page) == {}
        for width in (390, 768, 1061, 1280):
            page.set_viewport_size({"width": width, "height": 800})
            shoot(page, f"waiting-{name}-{width}")
            assert page.evaluate("document.documentElement.scrollWidth") == width, name
