"""Test that a run stops writing when its worker loses the claim, with real processes and databases."""

import base64
import signal

import pytest

from tests.e2e.shared_queue.processes import site
from tests.support.client import eventually

__all__ = ["site"]

# A run of version 1 waits for the file `go`. Each run then writes its version to a Secret.
HANDLERS = """
import asyncio, contextlib, os, time
import opkit

@opkit.startup()
def configure(settings):
    settings.name = "tasks"
    settings.queue.visibility_timeout = 4
    settings.parallel.limit = 4
    if "ON_STUCK" in os.environ:
        settings.leader_election.on_stuck = os.environ["ON_STUCK"]

def must_wait(data):
    return data["version"] == "1" and not os.path.exists("go")

@contextlib.contextmanager
def writing(name, data, logger):
    try:
        yield [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": dict(data)}]
        logger.info("%s wrote %s", name, data["version"])
    except opkit.ApiError as error:
        logger.info("%s was rejected: %s", name, error)
        raise

def task(name):
    return opkit.reconcile("v1", "configmaps", label_selector=f"task={name}", controller=name, owns=["secrets"])

@task("plain")
def plain(name, body, cluster, logger):
    logger.info("%s began", name)
    while must_wait(body["data"]):
        time.sleep(0.05)
    with writing(name, body["data"], logger) as children:
        cluster.sync(children)

@task("async")
async def asynchronous(name, body, cluster, logger):
    logger.info("%s began", name)
    try:
        while must_wait(body["data"]):
            await asyncio.sleep(0.05)
    finally:  # also when it is cancelled
        with writing(name, body["data"], logger) as children:
            await cluster.sync(children)
"""

# A cancelled coroutine ends at once, so only a thread needs `on_stuck` to keep its process alive.
each_handler = pytest.mark.parametrize(
    ("task", "options"), [("plain", {"ON_STUCK": "log"}), ("async", {})], ids=["plain", "async"]
)


def begin(site, task, **options):
    """Start the operator, and return its worker and the UID of `shop` once that object's run is waiting."""
    (site.folder / "handlers.py").write_text(HANDLERS)
    uid = site.add("shop", task, version="1")
    site.start("watch")
    worker = site.start("work", **options)
    worker.wait_for("shop began")
    return worker, uid


def written(site, name):
    secret = site.api.get(f"/api/v1/namespaces/default/secrets/{name}").ok(200)
    return base64.b64decode(secret["data"]["version"]).decode()


def empty_database(site, worker):
    """Remove all data, and return a second worker once a newer version is reconciled."""
    site.database.execute("FLUSHALL" if site.is_redis else "DROP SCHEMA opkit CASCADE")
    site.edit("shop", version="2")
    worker.wait_for("Lost the claim of ")
    other = site.start("work")
    eventually(lambda: "shop wrote 2" in worker.log() + other.log(), 60)
    return other


def freeze_worker(site, worker):
    """Suspend the worker until a second one has reconciled a newer version, and return that one."""
    worker.popen.send_signal(signal.SIGSTOP)
    site.edit("shop", version="2")
    other = site.start("work")
    other.wait_for("shop wrote 2")
    worker.popen.send_signal(signal.SIGCONT)
    eventually(lambda: "Lost the claim of " in worker.log() or "Failed to extend this worker's claims" in worker.log())
    return other


each_loss = pytest.mark.parametrize("lose_claim", [empty_database, freeze_worker])


@pytest.mark.full(keep=2)
@each_handler
@each_loss
def test_run_stops_writing_and_its_worker_takes_new_work(site, lose_claim, task, options):
    worker, _ = begin(site, task, **options)
    other = lose_claim(site, worker)
    if task == "plain":
        worker.wait_for("this one is still running plain on ")
    (site.folder / "go").touch()
    worker.wait_for("shop was rejected")
    assert written(site, "shop") == "2"
    assert "shop wrote 1" not in worker.log()

    other.popen.terminate()
    other.popen.wait(30)
    site.add("later", task, version="2")
    worker.wait_for("later wrote 2")


@pytest.mark.full
@each_loss
def test_thread_that_outlives_its_claim_ends_the_process(site, lose_claim):
    worker, _ = begin(site, "plain")
    lose_claim(site, worker)
    assert worker.popen.wait(30) == 70
    assert "plain on default/shop" in worker.log().splitlines()[-1]
    assert written(site, "shop") == "2"


@pytest.mark.full
@each_handler
def test_runs_that_keep_their_claims_continue(site, task, options):
    worker, uid = begin(site, task, **options)
    site.add("other", task, version="1")
    worker.wait_for("other began")
    if site.is_redis:
        assert site.database.execute("HDEL", "{opkit}:held:configmaps", uid) == 1
    else:
        assert site.database.execute(f"DELETE FROM opkit.holds WHERE uid = '{uid}' RETURNING uid") == uid
    worker.wait_for(f"Lost the claim of {task} on default/shop in the shared queue")
    (site.folder / "go").touch()
    worker.wait_for("shop was rejected: 403 NotLeading: this run has lost its claim")
    worker.wait_for("other wrote 1")
    assert "other was rejected" not in worker.log()
    assert worker.log().count("Lost the claim of ") == 1
