"""Test the default timeouts of handlers and injected clients, and the warning about a long run."""

import asyncio

import kubernetes
import kubernetes_asyncio
import pytest

import opkit

APPS = "apps.v1.example.com"


async def hang(name):
    if name.startswith("stuck"):
        await asyncio.sleep(1e6)


async def hang_in_generator():
    async def pages():
        yield await asyncio.sleep(1e6)

    async for _ in pages():
        pass


def hang_in_thread(cluster):
    for _ in range(10):
        cluster.list("nodes")


def long_runs(caplog):
    return [message for message in caplog.messages if "has been running for 5 minutes" in message]


@pytest.mark.rule("6.11")
@pytest.mark.parametrize(
    ("where", "timeout", "durations"),
    [
        ("nowhere", None, [600]),
        ("new group", None, [600]),
        *((where, None, []) for where in ("decorator", "constructor", "startup")),
        *((where, 900, [900]) for where in ("decorator", "constructor", "startup")),
    ],
)
@pytest.mark.full(keep=2)
def test_a_handler_times_out_unless_the_program_says_otherwise(event_injector, registry, where, timeout, durations):
    opkit.reconcile(APPS, registry=registry, **({"timeout": timeout} if where == "decorator" else {}))(hang)
    settings = opkit.Settings()
    if where == "constructor":
        settings.reconcile = opkit.settings.ReconcileSettings(timeout=timeout)
    if where == "new group":
        group = opkit.settings.ReconcileSettings(resync=None)
        opkit.startup(registry=registry)(lambda settings: setattr(settings, "reconcile", group))
    if where == "startup":
        opkit.startup(registry=registry)(lambda settings: setattr(settings.reconcile, "timeout", timeout))
    op = event_injector(registry, settings=settings)
    op.add("apps", "stuck")
    op.advance(1000)
    assert [call.duration for call in op.calls() if call.outcome == "failure"] == durations


@pytest.mark.rule("6.11")
@pytest.mark.parametrize("decorator", [opkit.finalizer, opkit.delete])
def test_a_cleanup_is_reported_and_times_out(event_injector, registry, caplog, decorator):
    opkit.reconcile(APPS, registry=registry)(lambda: None)
    decorator(APPS, registry=registry)(hang)
    op = event_injector(registry)
    app = op.add("apps", "stuck")
    op.drain()
    op.delete(app)
    op.advance(700)
    assert [call.outcome for call in op.calls("hang")] == ["failure", None]
    (message,) = long_runs(caplog)
    assert "App default/stuck" in message
    op.advance(1200)
    assert "took longer than 600.0 s; to allow more, set timeout=" in caplog.text


@pytest.mark.rule("6.11")
def test_a_poll_for_all_objects_times_out(event_injector, registry, caplog):
    polls = []
    opkit.reconcile(APPS, registry=registry)(lambda: None)

    @opkit.poll(of=APPS, interval=10, registry=registry)
    async def poll():
        polls.append(None)
        await hang("stuck")

    op = event_injector(registry)
    op.add("apps", "a")
    op.advance(700)
    assert len(polls) == 2
    assert "took longer than 600 s" in caplog.text
    assert len(long_runs(caplog)) == 1


def test_a_long_run_names_the_line_of_an_async_generator(event_injector, registry, caplog):
    opkit.reconcile(APPS, registry=registry)(hang_in_generator)
    op = event_injector(registry)
    op.add("apps", "stuck")
    op.advance(301)
    (message,) = long_runs(caplog)
    assert "in pages, `yield await asyncio.sleep(1e6)`" in message


@pytest.mark.rule("6.11")
@pytest.mark.parametrize(("handler", "line"), [(hang, "await asyncio.sleep(1e6)"), (hang_in_thread, "cluster.list(")])
def test_each_long_run_says_where_it_waits(event_injector, registry, caplog, handler, line):
    opkit.reconcile(APPS, timeout=None, registry=registry)(handler)
    settings = opkit.Settings()
    settings.parallel.limit = 2
    op = event_injector(registry, settings=settings)
    op.fail("list", "nodes").delay(65, 20)
    op.add("apps", "stuck-1")
    op.advance(299)
    assert not long_runs(caplog)
    op.advance(2)
    op.add("apps", "stuck-2")
    op.advance(310)
    first, second = long_runs(caplog)
    assert all(text in first for text in ("default/stuck-1", line, "1 of 2 workers"))
    assert all(text in second for text in ("default/stuck-2", line, "All workers of this kind are busy"))
    assert second.startswith(handler.__name__)
    assert [call.outcome for call in op.calls()] == [None, None]
    op.advance(3600)
    assert len(long_runs(caplog)) == 2


@pytest.mark.rule("6.11")
def test_a_run_is_timed_from_its_own_start(event_injector, registry, caplog):
    opkit.reconcile(APPS, timeout=None, registry=registry)(hang)
    op = event_injector(registry)
    op.add("apps", "quick")
    op.advance(200)
    op.add("apps", "stuck")
    op.advance(299)
    assert not long_runs(caplog)
    op.advance(2)
    assert len(long_runs(caplog)) == 1


@pytest.mark.rule("6.11")
def test_the_default_timeout_does_not_delay_the_warning_about_a_thread(event_injector, registry, caplog):

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(api: kubernetes.client.ApiClient):
        asyncio.get_running_loop().run_in_executor(None, list_secrets, {}, api)

    op = event_injector(registry)
    op.fail("list", "secrets").delay(10)
    op.add("apps", "a")
    op.settle()
    assert "left a function in a thread" in caplog.text


def list_secrets(spec, api: kubernetes.client.ApiClient):
    kubernetes.client.CoreV1Api(api).list_namespaced_secret("default", **spec)


async def list_secrets_async(spec, api: kubernetes_asyncio.client.ApiClient):
    await kubernetes_asyncio.client.CoreV1Api(api).list_namespaced_secret("default", **spec)


@pytest.mark.rule("6.11")
@pytest.mark.parametrize("handler", [list_secrets, list_secrets_async])
@pytest.mark.parametrize(
    ("options", "result"), [({}, ("failure", 70)), ({"_request_timeout": 200.0}, ("success", 100))]
)
@pytest.mark.full(keep=2)
def test_an_injected_clients_request_times_out(event_injector, registry, handler, options, result):
    opkit.reconcile(APPS, registry=registry)(handler)
    op = event_injector(registry)
    op.fail("list", "secrets").delay(100)
    op.add("apps", "a", spec=options)
    op.settle()
    assert (op.calls()[0].outcome, op.calls()[0].duration) == result


@pytest.mark.rule("6.11")
def test_an_injected_clients_watch_may_be_silent(event_injector, registry):

    @opkit.reconcile(APPS, registry=registry)
    def reconcile(api: kubernetes.client.ApiClient):
        core = kubernetes.client.CoreV1Api(api)
        list(kubernetes.watch.Watch().stream(core.list_namespaced_secret, "default", timeout_seconds=200))

    op = event_injector(registry)
    op.add("apps", "a")
    op.settle()
    assert [(call.outcome, call.duration) for call in op.calls()] == [("success", 200)]
