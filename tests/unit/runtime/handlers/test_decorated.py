"""Test async handlers under decorators, in partials and as callable objects."""

import asyncio
import functools
import gc
import inspect

import prometheus_client
import pytest

import opkit
from opkit._registry.declarations.binding import protect_bound
from opkit.errors import ForgottenAwait

WEBAPPS = ("example.com", "v1", "webapps")
SECONDS = prometheus_client.Summary("decorated_seconds", "Duration of runs.", registry=None)


def traced(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs)

    return wrapper


def in_task(function):
    @functools.wraps(function)
    def wrapper(**kwargs):
        return asyncio.get_running_loop().create_task(function(**kwargs))

    return wrapper


def blocking(function):
    @functools.wraps(function)
    def wrapper(**kwargs):
        return asyncio.run(function(**kwargs))

    return wrapper


class Traced:
    def __init__(self, function):
        functools.update_wrapper(self, function)

    def __call__(self, **kwargs):
        return self.__wrapped__(**kwargs)


DECORATORS = {
    "wraps": traced,
    "prometheus": SECONDS.time(),
    "class": Traced,
    "task": in_task,
    "stacked": lambda function: traced(SECONDS.time()(function)),
    "partial": lambda function: functools.partial(traced(function)),
    "wrapped-partial": lambda function: traced(functools.partial(function)),
    "lambda": lambda function: lambda cluster: function(cluster),
}
ROLES = {
    "reconcile": functools.partial(opkit.reconcile, *WEBAPPS),
    "finalizer": functools.partial(opkit.finalizer, *WEBAPPS, name="example.com/cleanup"),
    "delete": functools.partial(opkit.delete, *WEBAPPS),
    "poll": functools.partial(opkit.poll, of=WEBAPPS, interval=60),
    "poll-each": functools.partial(opkit.poll, of=WEBAPPS, interval=60, each=True),
}


@pytest.mark.parametrize("role", ROLES)
@pytest.mark.parametrize("decorator", DECORATORS)
@pytest.mark.full(keep=2)
def test_a_decorated_async_handler_can_await_the_cluster(registry, webapps, decorator, role):
    async def handler(cluster):
        await cluster.delete("configmaps", (await cluster.get("configmaps", "mark", "default")).name, "default")

    if role == "reconcile":
        op = webapps(DECORATORS[decorator](handler))
    else:
        ROLES[role](registry=registry)(DECORATORS[decorator](handler))
        op = webapps()
    op.add("configmaps", "mark")
    web = op.add("webapps", "shop")
    op.advance(1)
    op.delete(web)
    op.advance(1)
    assert not op.exists("configmaps", "mark")


@pytest.mark.parametrize("decorator", [traced, in_task, blocking])
def test_decorated_startup_and_shutdown_handlers_run_once(registry, webapps, decorator):
    seen = []

    async def note():
        await asyncio.sleep(0)
        seen.append("called")

    opkit.startup(registry=registry)(decorator(note))
    opkit.shutdown(registry=registry)(decorator(note))
    op = webapps()
    op.drain()
    assert seen == ["called"]
    op.close()
    assert seen == ["called", "called"]


def test_a_wrapper_that_runs_the_coroutine_gets_the_blocking_cluster(webapps):
    @blocking
    async def reconcile(name, cluster, patch):
        patch.status["seen"] = cluster.get("webapps", name).name

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.drain()
    assert op.get(web).status == {"seen": "shop"}


def test_a_handler_that_has_begun_is_not_called_again_in_the_loop(webapps):
    begun = []

    @blocking
    async def reconcile():
        begun.append(True)
        raise RuntimeError("no running event loop")

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    assert (begun, [str(call.error) for call in op.calls()]) == ([True], ["no running event loop"])


@pytest.mark.rule("6.11")
@pytest.mark.parametrize("decorator", [traced, in_task])
def test_the_timeout_cancels_a_decorated_handler(webapps, decorator):
    @decorator
    async def reconcile():
        await asyncio.sleep(100)

    op = webapps(reconcile, timeout=5)
    op.add("webapps", "shop")
    op.advance(5)
    (call,) = op.calls()
    assert (type(call.error), call.duration) == (TimeoutError, 5)


def test_a_forgotten_await_fails_a_decorated_handler(webapps):
    @traced
    async def reconcile(name, cluster):
        cluster.get("webapps", name)

    op = webapps(reconcile)
    op.add("webapps", "shop")
    with pytest.raises(ForgottenAwait):
        op.drain()


@pytest.mark.full
def test_a_decorated_async_mapper_is_reported(registry, webapps, caplog, recwarn):
    @opkit.secondary("v1", "secrets", of=WEBAPPS, registry=registry)
    @traced
    async def mapper(name):
        return name

    op = webapps()
    op.add("secrets", "shop")
    op.drain()
    gc.collect()
    assert "mapper() is async" in caplog.text
    assert not [one for one in recwarn if "mapper" in str(one.message)]


def test_a_decorator_from_another_module_does_not_prevent_mocks(event_injector, tmp_path, mocker):
    (tmp_path / "handlers.py").write_text(
        "import opkit, prometheus_client\n"
        "@opkit.reconcile('example.com', 'v1', 'webapps')\n"
        "@prometheus_client.Summary('seconds', 'Duration.', registry=None).time()\n"
        "async def reconcile(name): ...\n"
    )
    op = event_injector(tmp_path / "handlers.py")
    op.drain()
    mock = mocker.patch("handlers.reconcile", return_value=None)
    op.add("webapps", "shop")
    op.drain()
    mock.assert_called_once_with(name="shop")


def test_kopf_detects_that_a_callable_login_object_is_async():
    class Login:
        async def __call__(self, server="default", **_):
            return server

    assert inspect.iscoroutinefunction(protect_bound(Login()))
    bound = protect_bound(functools.partial(Login(), server="mine"))
    assert inspect.iscoroutinefunction(inspect.unwrap(bound))
    assert asyncio.run(bound(server="kopf's")) == "mine"


def test_a_decorated_async_condition_is_rejected():
    registry = opkit.Registry()

    async def is_wanted(body):
        return False

    @opkit.reconcile(
        "v1", "configmaps", when=functools.wraps(is_wanted)(lambda body: is_wanted(body)), registry=registry
    )
    def reconcile(): ...

    with pytest.raises(opkit.RegistrationError, match="is_wanted is async"):
        opkit.Operator(registry=registry)
