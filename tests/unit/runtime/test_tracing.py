"""Test the OpenTelemetry spans of runs, polls, webhooks and their requests, as the SDK exports them."""

import asyncio
import base64
import json
import logging

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import SynchronousMultiSpanProcessor, sampling
from opentelemetry.trace import SpanKind, StatusCode

import opkit
from opkit._cli import logs
from opkit.testing import WebhookFailed
from tests.support.spans import Spans, spans
from tests.unit.cli.conftest import logs_as_before
from tests.unit.runtime.conftest import WEBAPPS

__all__ = ["logs_as_before", "spans"]

WEBAPP = "/apis/example.com/v1/namespaces/{namespace}/webapps/{name}"
CONFIGMAP = "/api/v1/namespaces/{namespace}/configmaps/{name}"
MARKER = "marker4711"


def configmap(name="page"):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"a": "b"}}


def results(found):
    return [(one.attributes["opkit.outcome"], one.attributes.get("error.type")) for one in found]


def test_a_run_has_a_root_span_with_its_requests(spans, webapps):
    async def cleanup():
        pass

    async def serve(cluster, patch):
        await cluster.create(configmap())
        patch.status["ready"] = True

    op = webapps(serve, finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.drain()
    (root,) = spans.roots
    requests = [f"PATCH {WEBAPP}", "POST /api/v1/namespaces/{namespace}/configmaps", f"PATCH {WEBAPP}/status"]
    assert spans.tree(root) == {"reconcile serve": requests}
    assert dict(root.attributes) == {
        "opkit.object.api_version": "example.com/v1",
        "opkit.object.kind": op.get(web)["kind"],
        "opkit.object.namespace": "default",
        "opkit.object.name": "shop",
        "opkit.object.uid": op.get(web)["metadata"]["uid"],
        "opkit.controller": "serve",
        "opkit.handler": "serve",
        "opkit.run": next(entry["run"] for entry in op.explain(web) if entry.get("run")),
        "opkit.attempt": 1,
        "opkit.triggers": ("ADDED",),
        "opkit.queue_time": 0,
        "opkit.outcome": "success",
    }
    create = spans.children(root)[1]
    assert (root.status.status_code, create.kind) == (StatusCode.UNSET, SpanKind.CLIENT)
    assert dict(create.attributes) == {
        "http.request.method": "POST",
        "http.response.status_code": 201,
        "url.template": "/api/v1/namespaces/{namespace}/configmaps",
        "url.path": "/api/v1/namespaces/default/configmaps",
    }


def test_the_queue_time_is_the_wait_for_a_free_slot(spans, webapps):
    async def slow():
        await asyncio.sleep(7)

    settings = opkit.Settings()
    settings.parallel.limit = 1
    op = webapps(slow, settings=settings)
    op.add("webapps", "a"), op.add("webapps", "b")
    op.settle()
    assert [one.attributes["opkit.queue_time"] for one in spans.roots] == [0, 7]
    assert [(one.end_time - one.start_time) / 1e9 for one in spans.roots] == pytest.approx([7, 7])


@pytest.mark.full(keep=2)
def test_every_deployment_traces_each_attempt(spans, registry, start):
    @opkit.reconcile(*WEBAPPS, registry=registry)
    async def serve(attempt, cluster):
        await cluster.apply(configmap())
        if attempt == 1:
            raise KeyError

    op = start(registry)
    op.add("webapps", "shop")
    op.advance(30)
    assert results(spans.roots) == [("failure", "KeyError"), ("success", None)]
    assert [one.status.status_code for one in spans.roots] == [StatusCode.ERROR, StatusCode.UNSET]
    described = [[one.attributes[f"opkit.{key}"] for key in ("object.name", "attempt")] for one in spans.roots]
    assert described == [["shop", 1], ["shop", 2]]
    assert [one.attributes["http.response.status_code"] for one in spans.named(f"PATCH {CONFIGMAP}")] == [201, 200]


async def times_out():
    await asyncio.sleep(60)


async def returns_failure():
    return opkit.failure("no")


async def is_throttled():
    raise opkit.Throttled(3600)


async def patches(patch):
    patch.status["a"] = 1


@pytest.mark.parametrize(
    ("handler", "result"),
    [
        (times_out, ("failure", "TimeoutError")),
        (returns_failure, ("failure", "_OTHER")),
        (is_throttled, ("throttled", None)),
        (patches, ("failure", "Forbidden")),
    ],
)
def test_outcomes(spans, webapps, handler, result):
    op = webapps(handler, timeout=5)
    op.fail("patch", "webapps", "status").once(status=403)
    op.add("webapps", "shop")
    op.advance(5)
    assert results(spans.roots)[0] == result


def test_a_cancelled_run_and_a_skipped_one(spans, webapps):
    settings = opkit.Settings()
    settings.parallel.limit = 1
    op = webapps(times_out, settings=settings, when=lambda body: not body.spec.get("paused"))
    op.add("webapps", "a")
    waiting = op.add("webapps", "b")
    op.drain()
    op.modify(waiting, {"spec": {"paused": True}})
    op.advance(61)
    op.add("webapps", "c")
    op.drain()
    op.lose_leadership()
    op.drain()
    assert results(spans.roots) == [("success", None), ("skipped", None), ("cancelled", None)]


def test_a_killed_process_ends_its_spans_in_order(spans, webapps, caplog):
    async def serve(cluster):
        await cluster.apply(configmap())

    op = webapps(serve)
    op.fail("apply", "configmaps").delay(60)
    op.add("webapps", "shop")
    op.advance(1)
    op.restart(kill=True)
    op.advance(1)
    op.close()
    assert [spans.tree(one) for one in spans.roots] == [{"reconcile serve": [f"PATCH {CONFIGMAP}"]}] * 2
    assert all(0 <= one.end_time - one.start_time < 100e9 for one in spans.all)
    assert not [one for one in caplog.records if one.name.startswith("opentelemetry")]


def test_finalizer_and_delete_handlers_have_runs_of_their_own(spans, webapps):
    async def cleanup():
        pass

    async def deleted():
        pass

    op = webapps(delete=deleted, finalizers=[cleanup])
    web = op.add("webapps", "shop")
    op.drain()
    op.delete(web)
    op.settle()
    assert [(one.attributes["opkit.handler"], spans.tree(one)) for one in spans.roots[1:]] == [
        ("cleanup", {"reconcile nothing": [f"GET {WEBAPP}", f"PATCH {WEBAPP}"]}),
        ("deleted", "reconcile nothing"),
    ]
    assert {one.attributes["opkit.object.name"] for one in spans.roots} == {"shop"}


@pytest.mark.parametrize("on_leave", ["finalize", "detach"])
def test_leaving_the_selector_is_a_run(spans, webapps, on_leave):
    async def cleanup():
        pass

    settings = opkit.Settings()
    settings.finalizers.on_leave = on_leave
    op = webapps(finalizers=[cleanup], label_selector="ours", settings=settings)
    web = op.add("webapps", "shop", labels={"ours": "yes"})
    op.drain()
    op.modify(web, {"metadata": {"labels": {"ours": None}}})
    op.settle()
    assert results(spans.roots) == [("success", None)] * 2
    assert spans.tree(spans.roots[1]) == {"reconcile nothing": [f"GET {WEBAPP}", f"PATCH {WEBAPP}"]}


def test_a_poll_has_a_root_span(spans, registry, webapps):
    @opkit.poll(of=WEBAPPS, interval=60, each=True, registry=registry)
    async def page(cluster):
        return (await cluster.get("configmaps", "page"))["data"]

    op = webapps()
    op.add("webapps", "shop")
    op.advance(1)
    op.add(configmap())
    op.advance(120)
    polls = spans.named("poll page")[:2]
    assert results(polls) == [("failure", "NotFound"), ("success", None)]
    assert [(one.parent, spans.tree(one)) for one in polls] == [(None, {"poll page": [f"GET {CONFIGMAP}"]})] * 2
    missing = spans.children(polls[0])[0]
    assert (missing.attributes["error.type"], missing.status.status_code) == ("404", StatusCode.ERROR)


def test_cached_reads_and_skipped_applies_are_no_spans(spans, webapps):
    async def serve(cluster):
        await cluster.sync([configmap()])

    op = webapps(serve, owns=["configmaps"])
    web = op.add("webapps", "shop")
    op.settle()
    op.modify(web, {"spec": {"a": 1}})
    op.settle()
    assert f"PATCH {CONFIGMAP}" in spans.tree(spans.roots[0])["reconcile serve"]
    assert spans.tree(spans.roots[-1]) == "reconcile serve"


def test_names_have_no_object_or_namespace(spans, webapps):
    async def serve(cluster):
        await cluster.list("configmaps", namespace="status")
        await cluster.get("namespaces", "default")
        await cluster.list("namespaces")
        await cluster.create(configmap("status"))
        await cluster.delete("configmaps", "status")

    op = webapps(serve)
    op.add("webapps", "shop")
    op.drain()
    assert spans.tree(spans.roots[0])["reconcile serve"] == [
        "GET /api/v1/namespaces/{namespace}/configmaps",
        "GET /api/v1/namespaces/{name}",
        "GET /api/v1/namespaces",
        "POST /api/v1/namespaces/{namespace}/configmaps",
        f"DELETE {CONFIGMAP}",
    ]


@pytest.mark.parametrize("style", ["async", "plain"])
def test_own_spans_nest_in_concurrent_runs(spans, webapps, style):
    async def in_loop(name, cluster):
        with spans.tracer.start_as_current_span(name):
            await cluster.apply(configmap(name))

    def in_thread(name, cluster):
        with spans.tracer.start_as_current_span(name):
            cluster.apply(configmap(name))

    op = webapps(in_loop if style == "async" else in_thread)
    op.fail("apply", "configmaps").delay(3)
    op.add("webapps", "a"), op.add("webapps", "b")
    op.settle()
    assert len(spans.roots) == 2
    for root in spans.roots:
        name = root.attributes["opkit.object.name"]
        assert spans.tree(root) == {root.name: [{name: [f"PATCH {CONFIGMAP}"]}]}
        (own,) = spans.children(root)
        (request,) = spans.children(own)
        assert request.attributes["url.path"].endswith(f"/{name}")
        assert root.start_time <= own.start_time <= request.start_time <= request.end_time
        assert request.end_time <= own.end_time <= root.end_time
    assert max(one.end_time - one.start_time for one in spans.roots) == pytest.approx(3e9)


def test_nothing_inherits_the_span_of_the_test_or_of_another_run(spans, registry, webapps):
    @opkit.reconcile("v1", "configmaps", registry=registry)
    async def follow():
        pass

    async def serve(cluster, event, requeue, trigger):
        if opkit.Trigger.ADDED in trigger:
            await cluster.create(configmap())
            event.normal("Created", "the page")
            requeue(0)

    with spans.tracer.start_as_current_span("test"):
        op = webapps(serve)
        op.add("webapps", "shop")
        op.settle()
    assert op.list("events")
    assert sorted(map(spans.tree, spans.roots), key=str) == [
        "reconcile follow",
        "reconcile serve",
        "test",
        {"reconcile serve": ["POST /api/v1/namespaces/{namespace}/configmaps"]},
    ]
    assert len({one.context.trace_id for one in spans.roots}) == 4


def test_the_queue_does_not_work_in_the_span_of_the_run_that_woke_it(spans, webapps):
    in_span = []

    class Queue(opkit.queue.InMemoryQueue):
        def next_due(self):
            in_span.append(trace.get_current_span().get_span_context().is_valid)
            return super().next_due()

    async def serve(requeue):
        requeue(10)
        await asyncio.sleep(1)

    settings = opkit.Settings()
    settings.queue.strategy = Queue()
    op = webapps(serve, settings=settings)
    op.add("webapps", "shop")
    op.advance(15)
    assert len(spans.roots) == 2
    assert set(in_span) == {False}


@pytest.mark.parametrize("is_async", [True, False])
def test_webhook_calls_are_root_spans(spans, registry, webapps, is_async):
    async def in_loop(name, cluster):
        with spans.tracer.start_as_current_span("own"):
            await cluster.list("secrets", all_namespaces=True)
        if name == "bad":
            raise opkit.Denied("no")

    def in_thread(name, cluster):
        with spans.tracer.start_as_current_span("own"):
            cluster.list("secrets", all_namespaces=True)
        if name == "bad":
            raise opkit.Denied("no")

    async def serve(cluster):
        await cluster.create(configmap())

    opkit.validate("v1", "configmaps", name="check.example.com", registry=registry)(in_loop if is_async else in_thread)
    op = webapps(serve)
    op.add("webapps", "shop")
    op.settle()
    with pytest.raises(opkit.ApiError):
        op.add(configmap("bad"))
    calls = [one for one in spans.roots if one.name == "validate check.example.com"]
    assert results(calls) == [("success", None), ("denied", None)]
    for call, name in zip(calls, ["page", "bad"], strict=True):
        assert spans.tree(call) == {call.name: [{"own": ["GET /api/v1/secrets"]}]}
        assert (call.kind, call.status.status_code) == (SpanKind.SERVER, StatusCode.UNSET)
        assert (call.attributes["opkit.object.name"], call.attributes["opkit.webhook.operation"]) == (name, "create")


def test_a_conversion_is_a_root_span(spans, registry, event_injector):
    for source, target in (("v1", "v2"), ("v2", "v1")):
        opkit.convert("example.com", "webapps", from_=source, to=target, registry=registry)(lambda body: body)
    op = event_injector(registry)
    op.add(WEBAPPS, "shop")
    op.get((("example.com", "v2", "webapps"), "shop"))
    assert {one.name for one in spans.roots} == {"convert webapps.example.com"}
    assert set(results(spans.roots)) == {("success", None)}
    assert {one.attributes["opkit.object.api_version"] for one in spans.roots} == {"example.com/v1", "example.com/v2"}


def test_spans_have_no_data_or_messages(spans, registry, webapps):
    encoded = base64.b64encode(MARKER.encode()).decode()

    @opkit.validate("v1", "configmaps", name="check.example.com", registry=registry)
    async def check(name):
        raise opkit.Denied(MARKER) if name == "page" else ValueError(MARKER)

    async def serve(attempt, cluster, patch):
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "s"}, "stringData": {"key": MARKER}}
        await cluster.apply(secret)
        await cluster.list("secrets", label_selector=f"a={MARKER}")
        patch.status["value"] = MARKER
        if attempt == 1:
            raise ValueError(MARKER)
        if attempt == 2:
            await cluster.create({**configmap(), "metadata": {"name": "x", "labels": {"a": f"{MARKER}!"}}})
        if attempt == 3:
            await cluster.create(configmap())
        return opkit.failure(MARKER)

    op = webapps(serve, retry=opkit.Retry(attempts=4))
    op.add("webapps", "shop", spec={"password": MARKER}, labels={"a": MARKER})
    op.settle()
    with pytest.raises(WebhookFailed):
        op.add(configmap("other"))
    assert all(MARKER in str(call.error or call.result) for call in op.calls("serve"))
    assert [one for _, one in results(spans.named("reconcile serve"))] == [
        "ValueError",
        "Invalid",
        "Forbidden",
        "_OTHER",
    ]
    assert results(spans.named("validate check.example.com")) == [("denied", None), ("failure", "ValueError")]
    assert MARKER not in spans.text and encoded not in spans.text


def test_tracing_changes_no_write(webapps, registry, event_injector, monkeypatch):
    async def serve(cluster, patch):
        await cluster.sync([configmap()])
        patch.status["ready"] = True

    def state(op):
        web = op.add("webapps", "shop")
        op.settle()
        found = op.get(web), op.get("configmaps", "page")
        op.close()
        return found

    untraced = state(webapps(serve, owns=["configmaps"]))
    spans = Spans().install(monkeypatch)
    assert state(event_injector(registry)) == untraced
    assert spans.roots


def test_the_provider_can_be_set_while_the_operator_runs(webapps, monkeypatch):
    current = []

    async def serve():
        current.append(trace.get_current_span().get_span_context().is_valid)

    op, spans = webapps(serve), Spans()
    for name, provider in enumerate([trace.get_tracer_provider(), trace.NoOpTracerProvider(), spans.provider]):
        monkeypatch.setattr(trace, "get_tracer_provider", lambda provider=provider: provider)
        op.add("webapps", f"shop{name}")
        op.drain()
    assert current == [False, False, True]
    assert [one.attributes["opkit.object.name"] for one in spans.all] == ["shop2"]


@pytest.mark.parametrize("method", ["should_sample", "on_start", "on_end"])
def test_a_broken_sdk_loses_no_run(webapps, monkeypatch, caplog, method):
    def fail(*args, **kwargs):
        raise RuntimeError("broken")

    async def serve(spec, cluster, patch):
        await cluster.apply(configmap())
        patch.status["seen"] = spec["n"]

    sampler, processor = sampling.StaticSampler(sampling.Decision.RECORD_AND_SAMPLE), SynchronousMultiSpanProcessor()
    setattr(sampler if method == "should_sample" else processor, method, fail)
    # Newer versions of the SDK catch the errors of a processor that is only added.
    Spans(sampler=sampler, active_span_processor=processor).install(monkeypatch)
    op = webapps(serve)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.drain()
    op.modify(web, {"spec": {"n": 2}})
    op.drain()
    assert [call.outcome for call in op.calls()] == ["success", "success"]
    assert op.get(web).status == {"seen": 2}
    assert sum(one.levelno == logging.WARNING and "OpenTelemetry" in one.message for one in caplog.records) == 1


@pytest.mark.usefixtures("logs_as_before")
def test_json_logs_have_the_ids_of_the_current_span(spans, webapps, capsys):
    def serve():
        logging.getLogger("own").info("in the run")
        with spans.tracer.start_as_current_span("own"):
            logging.getLogger("own").info("in my span")
            logging.getLogger("own").info("my IDs", extra={"trace_id": "mine"})

    logs.configure(log_format=logs.LogFormat.JSON)
    op = webapps(serve)
    op.add("webapps", "shop")
    op.settle()
    op.close()
    logging.getLogger("own").info("outside", extra={"trace_id": "mine"})
    own, root = ((f"{one.context.trace_id:032x}", f"{one.context.span_id:016x}") for one in spans.all)
    lines = map(json.loads, capsys.readouterr().err.splitlines())
    assert [(one["message"], (one["trace_id"], one.get("span_id"))) for one in lines if "trace_id" in one] == [
        ("in the run", root),
        ("in my span", own),
        ("my IDs", ("mine", None)),
        ("serve succeeded in 0.000 s (ADDED).", root),
        ("outside", ("mine", None)),
    ]


def test_a_hosted_kopf_handler_gets_no_root_span_but_can_start_one(spans, event_injector, tmp_path):
    (tmp_path / "hosted.py").write_text(
        "import kopf\n"
        "from opentelemetry import trace\n"
        "@kopf.on.create('example.com', 'v1', 'webapps')\n"
        "@trace.get_tracer('own').start_as_current_span('own')\n"
        "def create(**_): pass\n"
    )
    op = event_injector(tmp_path / "hosted.py")
    op.add("webapps", "shop")
    op.settle()
    assert [(one.name, one.parent) for one in spans.all] == [("own", None)]
