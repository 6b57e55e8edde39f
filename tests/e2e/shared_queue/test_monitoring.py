"""Test what a watcher reports about failing objects and outages, with real processes and databases."""

import contextlib
import time

import pytest

from tests.e2e.shared_queue.processes import CONFIGMAPS, site
from tests.support.client import eventually

__all__ = ["site"]

HANDLERS = """
import opkit
from opkit._sharedqueue import queue_client
from opkit._sharedqueue.backends.postgres import connections as postgres
from opkit._sharedqueue.backends.redis import connections as redis

queue_client._COUNTS = 0.2
postgres.TIMEOUT = redis.TIMEOUT = 2

@opkit.startup()
def configure(settings):
    settings.queue.visibility_timeout = 5
    settings.reconcile.resync = None

@opkit.reconcile("v1", "configmaps", label_selector="task")
def reconcile(body):
    if error := body["data"].get("error"):
        raise getattr(opkit, error)("the provider rejects this plan")
"""

GAUGES = ("opkit_backlog_waiting", "opkit_backlog_held", "opkit_objects_failing")


@pytest.fixture
def watcher(site):
    (site.folder / "handlers.py").write_text(HANDLERS)
    return site.start("watch")


@pytest.mark.full(keep=1)
def test_failing_objects_are_reported_until_they_are_fixed(site, watcher):
    worker = site.start("work")
    site.add("good", "any", error="")
    site.add("retried", "any", error="TemporaryError")
    site.add("given-up", "any", error="PermanentError")
    eventually(lambda: watcher.metric("opkit_objects_failing") == [2], 60)
    rows = [line for line in watcher.status().splitlines() if "the provider rejects this plan" in line]
    assert sorted(row.split()[1] for row in rows) == ["default/given-up", "default/retried"]
    assert worker.metric("opkit_backlog_up") == [1]
    assert worker.metric("opkit_objects_failing") == []

    site.edit("retried", error="")
    site.edit("given-up", error="")
    eventually(lambda: watcher.metric("opkit_objects_failing") == [0], 60)
    assert "the provider rejects this plan" not in watcher.status()


@pytest.mark.full
def test_failure_is_removed_if_its_object_is_deleted_while_no_watcher_runs(site, watcher):
    site.start("work")
    site.add("given-up", "any", error="PermanentError")
    eventually(lambda: watcher.metric("opkit_objects_failing") == [1], 60)
    watcher.popen.kill()
    watcher.popen.wait()
    site.api.delete(f"{CONFIGMAPS}/given-up").ok()
    restarted = site.start("watch")
    assert eventually(lambda: restarted.metric("opkit_objects_failing")) == [0]
    eventually(lambda: not any(restarted.metric("opkit_backlog_waiting")))


@contextlib.contextmanager
def stopped(database):
    database.stop()
    yield
    database.start()


def frozen(database):
    return database.frozen()


@pytest.mark.full
@pytest.mark.parametrize("outage", [stopped, frozen])
def test_gauges_are_absent_during_an_outage_and_return_after_it(site, watcher, outage):
    site.add("first", "any", error="")
    eventually(lambda: sum(watcher.metric("opkit_backlog_waiting")) == 1, 60)
    assert watcher.metric("opkit_backlog_up") == [1]
    assert all(map(watcher.metric, GAUGES))

    with outage(site.database):
        site.add("second", "any", error="")
        eventually(lambda: watcher.metric("opkit_backlog_up") == [0])
        assert not any(map(watcher.metric, GAUGES))
        time.sleep(3)  # longer than the timeout, so that a count fails

    eventually(lambda: watcher.metric("opkit_backlog_up") == [1])
    eventually(lambda: sum(watcher.metric("opkit_backlog_waiting")) == 2)
    assert all(map(watcher.metric, GAUGES))
