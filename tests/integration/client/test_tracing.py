"""Test the client spans of requests over HTTP."""

import aiohttp
import pytest
from opentelemetry.instrumentation.aiohttp_client import AioHttpClientInstrumentor
from opentelemetry.trace import SpanKind, StatusCode

import opkit
from tests.integration.client.test_transport import CLOSE, response, run
from tests.support.spans import spans

__all__ = ["spans"]

UNAVAILABLE = b"HTTP/1.1 503 Unavailable\r\nContent-Length: 6\r\n\r\ns3cret"
PATH = "/api/v1/namespaces/shop/secrets/db"


def test_each_attempt_is_a_span_without_credentials_or_query(spans):
    async def test(connection, server):
        with spans.tracer.start_as_current_span("own"):
            await connection.json("GET", PATH, params={"labelSelector": "a=s3cret"}, backoffs=[0])
        return server.host

    host = run(test, UNAVAILABLE, response(), server="http://me:s3cret@{}/prefix/", token="")
    failed, succeeded = spans.children(spans.roots[0])
    common = {
        "http.request.method": "GET",
        "server.address": "127.0.0.1",
        "server.port": int(host.partition(":")[2]),
        "url.full": f"http://{host}/prefix{PATH}",
        "url.path": PATH,
        "url.template": "/api/v1/namespaces/{namespace}/secrets/{name}",
    }
    assert dict(failed.attributes) == {**common, "http.response.status_code": 503, "error.type": "503"}
    assert dict(succeeded.attributes) == {**common, "http.response.status_code": 200, "http.request.resend_count": 1}
    assert (failed.kind, failed.status.status_code) == (SpanKind.CLIENT, StatusCode.ERROR)
    assert "s3cret" not in spans.text


def test_a_request_without_a_response_has_the_type_of_the_error(spans):
    async def test(connection, server):
        with spans.tracer.start_as_current_span("own"), pytest.raises(opkit.ApiError):
            await connection.json("PUT", "/api/v1/namespaces/shop/finalize", payload={})

    run(test, [CLOSE])
    (request,) = spans.named("PUT /api/v1/namespaces/{name}/finalize")
    assert request.attributes["error.type"] == "ConnectionError"
    assert "http.response.status_code" not in request.attributes


def test_the_aiohttp_instrumentation_sees_only_the_users_requests(spans):
    async def test(connection, server):
        await connection.json("GET", "/outside")
        with spans.tracer.start_as_current_span("own"):
            await connection.json("GET", "/version")
            async with aiohttp.ClientSession() as session, session.post(f"http://{server.host}") as found:
                await found.read()

    AioHttpClientInstrumentor().instrument(tracer_provider=spans.provider)
    try:
        run(test, response(), response(), response())
    finally:
        AioHttpClientInstrumentor().uninstrument()
    assert [spans.tree(root) for root in spans.roots] == [{"own": ["GET /version", "POST"]}]
