"""Test that the web UI shows tasks."""

from playwright.sync_api import expect

from tests.e2e.dashboard.shop import address_of
from tests.e2e.kube.conftest import process

HANDLERS = """
import opkit

@opkit.task()
def consume(stopping):
    stopping.wait()

@opkit.task()
def connect():
    raise ConnectionError("no <b>broker</b>")
"""


def test_the_overview_has_each_task_with_its_state(page, embedded_cluster, tmp_path):
    handlers, log = tmp_path / "handlers.py", tmp_path / "log"
    handlers.write_text(HANDLERS)
    with process(handlers, embedded_cluster.kubeconfig, "-A", "--ui", "127.0.0.1:0", log=log) as operator:
        page.goto(f"http://{address_of(operator, log)}")
        rows = page.get_by_role("region", name="Tasks").get_by_role("row")
        expect(rows.filter(has_text="connect")).to_contain_text("ConnectionError: no <b>broker</b>", timeout=30_000)
        expect(rows.filter(has_text="consume")).to_contain_text("running")
        page.close()  # before the operator ends, which the page would report
