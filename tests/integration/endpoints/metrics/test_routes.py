"""Test the `/metrics` endpoint and the `prometheus_client` collector."""

import asyncio
import logging
import threading
import urllib.request

import aiohttp
import prometheus_client
import pytest
from prometheus_client.parser import text_string_to_metric_families

import opkit
import opkit.metrics
from benchmarks.memory_cluster import MemoryCluster
from opkit._endpoints.metrics import routes
from opkit._endpoints.metrics.families import ALL
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit.observer import Observer


class Done(Observer):
    """Set an event when a run has ended."""

    def __init__(self):
        self.event = asyncio.Event()

    def on_next(self, *_):
        self.event.set()


@pytest.fixture
def done():
    return Done()


@pytest.fixture
def operator(done):
    """Return an operator that has not started yet."""
    registry = opkit.Registry()

    @opkit.reconcile("example.com", "v1", "widgets", registry=registry)
    async def reconcile(): ...

    return opkit.Operator(registry=registry, cluster=MemoryCluster("widgets"), observers=[done])


@pytest.fixture
def registered():
    """Return a function that registers a user's collector for the duration of the test."""
    collectors = []

    def register(collector):
        prometheus_client.REGISTRY.register(collector)
        collectors.append(collector)
        return collector

    yield register
    for collector in collectors:
        prometheus_client.REGISTRY.unregister(collector)


def scrape(operator, times=1, accept="*/*", path="/metrics"):
    """Send concurrent scrapes, and return the status, content type and body of each."""

    async def fetch(session, address):
        async with session.get(f"http://{address}{path}", headers={"Accept": accept}) as response:
            return response.status, response.headers["Content-Type"], await response.text()

    async def main():
        endpoint = HttpEndpoint("--metrics", Address("127.0.0.1", 0), routes.route_group(operator))
        async with opened(group_by_address([endpoint])) as [address], aiohttp.ClientSession() as session:
            return await asyncio.gather(*(fetch(session, address) for _ in range(times)))

    return asyncio.run(main())


def test_text_format_is_served_even_if_openmetrics_is_requested(operator):
    """OpenMetrics formats histogram bucket bounds differently."""
    [(status, kind, text)] = scrape(operator, accept="application/openmetrics-text; version=1.0.0")
    assert (status, kind) == (200, "text/plain; version=0.0.4; charset=utf-8")
    assert "# EOF" not in text and "opkit_runs_created" not in text


def test_bucket_bounds_are_formatted_as_in_go(operator):
    """Prometheus 2 treats 1 and 1.0 as different series."""
    [(_, _, text)] = scrape(operator)
    assert 'controller_runtime_reconcile_time_seconds_bucket{controller="widgets",le="1"} 0.0' in text
    assert 'workqueue_queue_duration_seconds_bucket{controller="widgets",le="1e-08",name="widgets"} 0.0' in text


def test_metrics_have_their_declared_types_and_labels(operator):
    [(_, _, text)] = scrape(operator)
    found = {family.name: family for family in text_string_to_metric_families(text)}
    for family in ALL:
        if (one := found.get(family.name.removesuffix("_total"))) is not None:
            assert one.type == family.kind
            assert all(set(sample.labels) - {"le"} == set(family.labels) for sample in one.samples)
    assert len(found) > 25


def test_other_paths_return_404(operator):
    assert scrape(operator, path="/")[0][0] == 404


def test_user_metrics_from_the_default_registry_are_served(operator, registered):
    registered(prometheus_client.Counter("shops_opened", "Shops.", registry=None)).inc(3)
    assert "shops_opened_total 3.0" in scrape(operator)[0][2]


@pytest.mark.parametrize(
    "kind, name, taken",
    [
        ("Gauge", "workqueue_depth", "workqueue_depth"),
        ("Counter", "workqueue_adds", "workqueue_adds_total"),
        ("Info", "opkit", "opkit_info"),
    ],
)
def test_user_metric_with_a_builtin_name_is_ignored_and_logged_once(operator, registered, caplog, kind, name, taken):
    """The name may collide only after prometheus_client has added a suffix."""
    registered(getattr(prometheus_client, kind)(name, "Mine.", registry=None))
    for _, _, text in scrape(operator, times=2):
        assert "Mine." not in text and text.count(f"# TYPE {taken} ") == 1
    assert [record.message for record in caplog.records if taken in record.message] == [
        f"Ignoring the metric {taken} registered with prometheus_client: opkit exports a metric of that name."
    ]


@pytest.mark.parametrize(
    "error, kind, text",
    [
        (OSError("the database is gone"), "OSError", "the database is gone"),
        (SystemExit(3), "RuntimeError", "a Prometheus collector raised SystemExit"),
        (KeyboardInterrupt(), "RuntimeError", "a Prometheus collector raised KeyboardInterrupt"),
    ],
    ids=["error", "exit", "interrupt"],
)
def test_a_collector_that_fails_fails_the_scrape(operator, registered, caplog, error, kind, text):
    """A partial response would look complete."""

    class Broken:
        def describe(self):
            return []

        def collect(self):
            raise error

    registered(Broken())

    async def main():
        answers, endpoint = [], HttpEndpoint("--metrics", Address("127.0.0.1", 0), routes.route_group(operator))
        async with opened(group_by_address([endpoint])) as [address], aiohttp.ClientSession() as session:
            for _ in range(2):
                async with session.get(f"http://{address}/metrics") as response:
                    answers.append((response.status, await response.text()))
        return answers

    assert asyncio.run(main()) == [(500, f"a collector failed: {kind}\n")] * 2
    logged = [record.message for record in caplog.records if record.levelno == logging.ERROR]
    assert logged == [f"Cannot serve metrics because a collector failed: {text}"]


def test_concurrent_scrapes_share_one_collection(operator, registered):

    class Counting:
        asked = 0

        def describe(self):
            return []

        def collect(self):
            self.asked += 1
            return []

    counting = registered(Counting())
    assert len({text for _, _, text in scrape(operator, times=5)}) == 1
    assert counting.asked < 5


def test_collector_works_before_during_and_after_the_operator_runs(operator, done):
    registry = prometheus_client.CollectorRegistry()
    registry.register(opkit.metrics.Collector(operator))

    def successes():
        return registry.get_sample_value(
            "controller_runtime_reconcile_total", {"controller": "widgets", "result": "success"}
        )

    found = [successes()]

    async def main():
        running = asyncio.create_task(operator.run())
        operator._connections._given.cluster.add("widgets", "a")
        await done.event.wait()
        found.append(await asyncio.to_thread(successes))
        operator.stop()
        await running

    asyncio.run(main())
    found.append(successes())
    assert found == [0, 1, 1]


def test_collector_works_with_the_prometheus_client_server(operator):
    registry = prometheus_client.CollectorRegistry()
    registry.register(opkit.metrics.Collector(operator))
    server, thread = prometheus_client.start_http_server(0, "127.0.0.1", registry)
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{server.server_port}/metrics") as response:
            assert b'workqueue_adds_total{controller="widgets",name="widgets"} 0.0' in response.read()
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
    assert thread not in threading.enumerate()
