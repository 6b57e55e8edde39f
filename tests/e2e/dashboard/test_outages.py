"""Test what the web UI says while the operator restarts, is unreachable or runs old code."""

import contextlib
import re

import pytest
from playwright.sync_api import expect

from tests.e2e.dashboard.shop import REFUSED, SILENT
from tests.integration.cli.test_dev import CONFIG_MAPS, Developing
from tests.support.fault_proxy import FaultProxy


def phase(page):
    return page.locator("#top .tag")


def forgive_failed_requests(page, complaints):
    page.close()
    assert all("Failed to load resource" in complaint for complaint in complaints)
    complaints.clear()


def test_the_page_of_a_busy_object_follows_a_restart(page, widgets, complaints):
    widgets.add("busy", every=1)
    page.goto(f"{widgets.url}/#/object/widgets.example.com/default/busy")
    expect(phase(page)).to_have_text("Ready")
    widgets.stop()
    expect(phase(page)).to_have_text("Not responding")
    widgets.hold.touch()
    widgets.start()
    expect(phase(page)).to_have_text("Not ready: starting")
    widgets.hold.unlink()
    expect(phase(page)).to_have_text("Ready")
    expect(page.get_by_role("region", name="Now")).to_be_visible()
    forgive_failed_requests(page, complaints)


def test_another_view_cannot_be_loaded_from_a_stopped_operator(page, widgets, complaints):
    widgets.add("first")
    page.goto(f"{widgets.url}/#/object/widgets.example.com/default/first")
    expect(page.get_by_role("heading", name="default/first")).to_be_visible()
    expect(page.locator("#top")).to_contain_text(", up ")
    widgets.stop()
    page.get_by_role("link", name="Overview").click()
    expect(page.locator("main")).to_have_text("Can't load this page: the operator is not responding.")
    expect(page.locator("#top")).not_to_contain_text(", up ")
    widgets.start()
    expect(page.get_by_role("heading", name="Controllers")).to_be_visible()
    forgive_failed_requests(page, complaints)


def test_a_page_behind_a_port_forward_stands_still_until_that_returns(page, shop, complaints):
    target, notice = int(shop.url.rpartition(":")[2]), page.get_by_role("status")
    age = page.locator("tr").filter(has_text=SILENT).locator("time")
    with FaultProxy(target) as forward:
        page.goto(f"http://127.0.0.1:{forward.port}")
        expect(age).to_be_visible()
    expect(notice).to_contain_text("Stale since")
    stale = page.locator("main").inner_text()
    for _ in range(3):
        page.wait_for_event("requestfailed", lambda request: request.url.endswith("/overview"))
    assert page.locator("main").inner_text() == stale and REFUSED in stale
    with FaultProxy(target, forward.port):
        expect(notice).not_to_contain_text("Stale since")
        expect(phase(page)).to_have_text("Ready")
        page.get_by_role("link", name=SILENT).click()
        expect(page.get_by_role("region", name="Now")).to_contain_text("Running for")
        forgive_failed_requests(page, complaints)


@pytest.mark.parametrize("response", [{"body": '{"operator": '}, {"status": 502}], ids=["truncated", "proxy error"])
def test_a_broken_response_keeps_the_data_and_marks_it_stale(page, shop, complaints, response):
    page.goto(shop.url)
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()
    page.route("**/api/v1/overview", lambda route: route.fulfill(**response))
    expect(page.get_by_role("status")).to_contain_text("Stale since")
    expect(phase(page)).to_have_text("Not responding")
    expect(page.get_by_role("link", name=SILENT)).to_be_visible()
    forgive_failed_requests(page, complaints)


def test_a_syntax_error_under_dev_is_reported_until_it_is_fixed(page, complaints, tmp_path):
    handlers, notice = tmp_path / "handlers.py", page.get_by_role("status")
    handlers.write_text(CONFIG_MAPS)
    with contextlib.closing(Developing(tmp_path, "--no-browser")) as project:
        page.goto(re.search(r"Web UI: (\S+)", project.said("Web UI: http"))[1])
        expect(phase(page)).to_have_text("Ready", timeout=60_000)
        handlers.write_text(CONFIG_MAPS + "def broken(")
        expect(notice).to_contain_text("the previous version is running", timeout=60_000)
        expect(phase(page)).to_have_text("Previous version")
        handlers.write_text(CONFIG_MAPS)
        expect(phase(page)).to_have_text("Ready", timeout=60_000)
        expect(notice).to_be_empty()
        forgive_failed_requests(page, complaints)
