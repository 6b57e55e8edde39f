"""Test the webhook routes with valid, malformed and oversized HTTP requests."""

import asyncio
import concurrent.futures
import contextlib
import gzip
import json
import logging
import random
import threading

import aiohttp
import pytest

import opkit
from opkit import Resource
from opkit._core.timing.clock import time_of_day
from opkit._endpoints.metrics.samples import read
from opkit._endpoints.metrics.values import value_of
from opkit._endpoints.server.address import Address
from opkit._endpoints.server.listeners import group_by_address, opened
from opkit._endpoints.server.routes import HttpEndpoint
from opkit._endpoints.webhooks.routes import MAX_BODY, route_group
from tests.support.internals import ClusterStore, SimulatedCluster

PATH = "/validate/check.example.com"
CONVERT = "/convert/widgets.example.com"
SECRET = "hunter2"
JSON = {"Content-Type": "application/json"}


def review(**data):
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}, "data": {"key": SECRET, **data}}
    request = {
        "uid": "1",
        "operation": "CREATE",
        "resource": {"group": "", "version": "v1", "resource": "configmaps"},
        "kind": {"group": "", "version": "v1", "kind": "ConfigMap"},
        "object": body,
    }
    return json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "request": request}).encode()


def conversion(**fields):
    objects = [{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "one"}, **fields}]
    request = {"uid": "1", "desiredAPIVersion": "example.com/v2", "objects": objects}
    return json.dumps({"apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview", "request": request})


def with_value(text):
    return review(value="VALUE").replace(b'"VALUE"', text)


def of_size(size):
    return review(padding="x" * (size - len(review(padding=""))))


class Served:
    """Run an operator with webhooks, and send it requests."""

    def __init__(self):
        self.registry = registry = opkit.Registry()
        self.settings = opkit.Settings()
        self.cluster = SimulatedCluster(ClusterStore(time_of_day, random.Random(0)))
        self.entered, self.release = threading.Event(), threading.Event()

        @opkit.validate("v1", "configmaps", name="check.example.com", registry=registry)
        def check(body):
            if "wait" in body["data"]:
                self.entered.set()
                self.release.wait(30)
            if "deny" in body["data"]:
                raise opkit.Denied(body["data"]["deny"])
            if "fail" in body["data"]:
                raise KeyError("fail")

        @opkit.convert("example.com", "widgets", from_="v1", to="v2", registry=registry)
        @opkit.convert("example.com", "widgets", from_="v2", to="v1", registry=registry)
        def convert(body):
            assert "fail" not in body
            return body

    @contextlib.asynccontextmanager
    async def running(self):
        self.operator = opkit.Operator(registry=self.registry, settings=self.settings, cluster=self.cluster)
        endpoint = HttpEndpoint("--webhook", Address("127.0.0.1", 0), route_group(self.operator))
        async with opened(group_by_address([endpoint])) as (self.address,), aiohttp.ClientSession() as self.session:
            task = asyncio.create_task(self.operator.run())
            try:
                async with asyncio.timeout(60):
                    yield
            finally:
                self.release.set()
                self.operator.stop()
                await task

    def run(self, scenario):
        async def main():
            async with self.running():
                return await scenario()

        return asyncio.run(main())

    async def send(self, body, path=PATH, method="POST", headers=JSON):
        async def pieces():
            for start in range(0, len(body), 1 << 16):
                yield body[start : start + (1 << 16)]

        # Large bodies are chunked, unless a length is given.
        data = pieces() if len(body) > 1 << 20 else body
        async with self.session.request(method, f"http://{self.address}{path}", data=data, headers=headers) as response:
            self.headers = response.headers
            return response.status, await response.text()

    async def send_raw(self, headers, *parts, query=""):
        """Send a request in several writes, and return all that arrives until the server closes the connection."""
        reader, writer = await asyncio.open_connection(*self.address)
        with contextlib.closing(writer):
            writer.write(f"POST {PATH}{query} HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\n".encode())
            writer.write(f"{headers}\r\n\r\n".encode())
            for part in parts:
                if part is None:
                    await self.until(lambda: self.metric("requests_in_flight"))
                else:
                    writer.write(part)
            return (await reader.read()).decode()

    async def until(self, check):
        while not check():  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    def metric(self, name, **labels):
        name = name if name.startswith("controller") else f"controller_runtime_webhook_{name}"
        return value_of(read(self.operator), name, labels)


@pytest.fixture
def served(caplog):
    caplog.set_level(logging.DEBUG)
    yield Served()
    assert not any(SECRET in logging.Formatter().format(one) for one in caplog.get_records("call"))


@pytest.mark.parametrize("query", ["", "?timeout=5s", "?timeout=1m0s", "?timeout=2500ms&other=1"])
def test_review_gets_a_response(served, query):
    headers = {"Content-Type": "Application/JSON; charset=utf-8"}
    status, text = served.run(lambda: served.send(review(deny="no 😀"), PATH + query, headers=headers))
    assert (status, served.headers["Content-Type"]) == (200, "application/json")
    response = json.loads(text)["response"]
    assert (response["uid"], response["allowed"], response["status"]["message"]) == ("1", False, "no 😀")


def test_timeout_parameter_limits_the_handler(served):
    _, text = served.run(lambda: served.send(review(wait=""), f"{PATH}?timeout=100ms"))
    assert json.loads(text)["response"]["status"]["code"] in (503, 504)


GZIP = {**JSON, "Content-Encoding": "gzip"}
REJECTED = {
    "unknown path": (404, review(), {"path": "/validate/other.example.com"}),
    "GET": (405, b"", {"method": "GET"}),
    "PUT": (405, review(), {"method": "PUT"}),
    "YAML": (415, review(), {"headers": {"Content-Type": "application/yaml"}}),
    "no type": (415, review(), {"headers": {"Content-Type": ""}}),
    "empty": (400, b"", {}),
    "truncated": (400, review()[:-3], {}),
    "trailing data": (400, review() + SECRET.encode(), {}),
    "not a review": (400, json.dumps([SECRET]).encode(), {}),
    "other review": (400, review(), {"path": CONVERT}),
    "UTF-16": (400, review().decode().encode("utf-16"), {}),
    "invalid UTF-8": (400, with_value(b'"\xff"'), {}),
    "NaN": (400, with_value(b"NaN"), {}),
    "Infinity": (400, with_value(b"-Infinity"), {}),
    "overflow": (400, with_value(b"1e999"), {}),
    "long integer": (400, with_value(b"9" * 100_000), {}),
    "deep": (400, with_value(b"[" * 400_000 + b"]" * 400_000), {}),
    "not gzip": (400, review(), {"headers": GZIP}),
    "unknown encoding": (400, review(), {"headers": {**JSON, "Content-Encoding": "br"}}),
    **{
        f"timeout {text[:9]}": (400, review(), {"path": f"{PATH}?timeout={text}"})
        for text in ("", "5", "0s", "-1s", "nans", "1e9s", "9" * 500 + "s", SECRET)
    },
}


@pytest.mark.parametrize("case", REJECTED)
def test_bad_request_is_rejected_without_quoting_it(served, caplog, case):
    expected, body, options = REJECTED[case]

    async def scenario():
        status, text = await served.send(body, **options)
        assert status == expected and SECRET not in text and len(text) < 100
        assert served.headers.get("Allow") == ("POST" if status == 405 else None)
        assert (await served.send(review()))[0] == 200

    served.run(scenario)
    assert not [one for one in caplog.records if one.levelno > logging.INFO]


@pytest.mark.parametrize("form", ["length", "chunked", "gzip"])
@pytest.mark.parametrize(("size", "expected"), [(MAX_BODY, 200), (MAX_BODY + 1, 413)])
def test_body_is_limited_to_7_mib(served, form, size, expected):
    body = gzip.compress(of_size(size), 1) if form == "gzip" else of_size(size)
    headers = {"length": {**JSON, "Content-Length": str(size)}, "chunked": JSON, "gzip": GZIP}[form]
    assert served.run(lambda: served.send(body, headers=headers))[0] == expected


def test_oversized_body_is_rejected_before_it_is_complete(served):
    async def scenario():
        body = gzip.compress(b" " * 4 * MAX_BODY, 1)
        return await served.send_raw(f"Content-Length: {len(body) + 1}\r\nContent-Encoding: gzip", body[:60_000])

    assert served.run(scenario).startswith("HTTP/1.1 413")


def test_slow_body_times_out(served):
    text = served.run(lambda: served.send_raw("Content-Length: 9999", review(), query="?timeout=50ms"))
    assert text.startswith("HTTP/1.1 408") and SECRET not in text


@pytest.mark.parametrize(
    ("headers", "parts"),
    [
        ("Transfer-Encoding: chunked", [SECRET.encode() + b"\r\n"]),
        ("Transfer-Encoding: chunked", [b"1\r\n{\r\n", None, SECRET.encode() + b"\r\n"]),
        ("Content-Length: 1", [b"{" + SECRET.encode() + b"\r\n\r\n"]),
        ("Content-Length: x", [SECRET.encode()]),
    ],
)
def test_invalid_http_is_not_quoted(served, headers, parts):
    text = served.run(lambda: served.send_raw(headers, *parts, query="?timeout=500ms"))
    # aiohttp does not report a broken chunk to a handler that is already reading.
    assert text.split()[1] in (("400", "408") if None in parts else ("400",)) and SECRET not in text


def test_client_may_disconnect_in_the_middle_of_a_body(served, caplog):
    async def scenario():
        sending = asyncio.create_task(served.send_raw("Content-Length: 9999", review()))
        await served.until(lambda: served.metric("requests_in_flight"))
        sending.cancel()
        await served.until(lambda: not served.metric("requests_in_flight"))

    served.run(scenario)
    assert not [one for one in caplog.records if one.levelno > logging.INFO]


def test_internal_error_is_logged_without_its_message(served, caplog):
    async def scenario():
        served.operator._internals.webhooks.respond = lambda path, review, timeout: int(
            str(review["request"]["object"])
        )
        return await served.send(review())

    assert served.run(scenario) == (500, "internal error\n")
    assert f"A request for {PATH} failed with ValueError" in caplog.text


def test_busy_threads_do_not_delay_webhooks(served):
    busy = []

    @opkit.reconcile("v1", "configmaps", registry=served.registry)
    def reconcile():
        busy.append(True)
        served.release.wait(60)

    async def scenario():
        for number in range(5):
            await served.cluster.create(
                Resource("", "v1", "configmaps"), {"metadata": {"name": f"n{number}"}}, "default"
            )
        await served.until(lambda: len(busy) == 2)
        loop = asyncio.get_running_loop()
        loop.set_default_executor(concurrent.futures.ThreadPoolExecutor(1))
        blocked = loop.run_in_executor(None, served.release.wait, 60)
        for body in (review(), of_size(MAX_BODY)):
            assert json.loads((await served.send(body))[1])["response"]["allowed"]
        assert json.loads((await served.send(conversion(), CONVERT))[1])["response"]["convertedObjects"]
        assert len(busy) == 2 and not blocked.done()

    served.settings.parallel.limit = 2
    served.run(scenario)


def test_metrics_count_requests_and_exceptions(served):
    async def scenario():
        assert served.metric("requests_total") == served.metric("panics_total") == 0
        for body in (review(), review(deny="no"), review(fail=""), b"{"):
            await served.send(body)
        for _ in range(2):
            await served.send(conversion(fail=True), CONVERT)
        waiting = asyncio.create_task(served.send(review(wait="")))
        await served.until(served.entered.is_set)
        assert served.metric("requests_in_flight", webhook=PATH) == 1
        served.release.set()
        await waiting

    served.run(scenario)
    assert [served.metric("requests_total", webhook=PATH, code=code) for code in ("200", "400", "500")] == [4, 1, 0]
    assert served.metric("latency_seconds_bucket", webhook=CONVERT, le="100") == 2
    assert served.metric("requests_in_flight") == 0
    assert served.metric("panics_total") == 1
    assert served.metric("controller_runtime_conversion_webhook_panics_total") == 2
