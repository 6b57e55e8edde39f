"""Test that the web UI shows hosted kopf handlers."""

import contextlib

from playwright.sync_api import expect

from tests.e2e.dashboard.shop import address_of
from tests.e2e.kube.conftest import process
from tests.support.client import Api

HANDLERS = """
import kopf

@kopf.on.create("configmaps")
def provision(**_):
    raise kopf.TemporaryError("no database", delay=600)

@kopf.daemon("configmaps")
async def guard(stopped, **_):
    await stopped.wait()
"""


def test_a_failing_handler_leads_to_its_object(page, embedded_cluster, tmp_path):
    handlers, log = tmp_path / "handlers.py", tmp_path / "log"
    handlers.write_text(HANDLERS)
    with contextlib.closing(Api(embedded_cluster.url, embedded_cluster.token)) as api:
        api.post("/api/v1/namespaces/default/configmaps", {"metadata": {"name": "shop"}}).ok(201)
    with process(handlers, embedded_cluster.kubeconfig, "-A", "--ui", "127.0.0.1:0", log=log) as operator:
        page.goto(f"http://{address_of(operator, log)}")
        failing = page.get_by_role("region", name="Failing")
        expect(failing).to_contain_text("no database", timeout=30_000)
        expect(page.get_by_role("region", name="Controllers")).not_to_contain_text("null")
        failing.get_by_role("link", name="default/shop").click()
        now = page.get_by_role("region", name="Now", exact=True)
        expect(now.locator(".now").filter(has_text="kopf (provision)")).to_contain_text("Next run")
        expect(now.locator(".now").filter(has_text="kopf (guard)")).to_contain_text("Running for")
        page.close()  # before the operator ends, which the page would report
