"""Test the arguments of mappers, polls, startup handlers and probes."""

import asyncio
import functools
import inspect

import pytest

import opkit

WEBS = ("example.com", "v1", "webs")
CONFIGMAPS = ("v1", "configmaps")


@pytest.fixture
def registry():
    made = opkit.Registry()

    @opkit.reconcile(*WEBS, registry=made)
    async def reconcile(secondary):
        reconcile.seen = [one.name for one in secondary("configmaps")] if made.mapped else []

    made.mapped = False
    return made


def by_name(name, namespace):
    return [(namespace, name)]


def by_everything(**kwargs):
    assert kwargs["body"].name == kwargs["name"] and kwargs["settings"] and kwargs["logger"] and "memo" in kwargs
    return kwargs["name"]


def by_body(configmap):
    return configmap.name


def by_body_and_more(configmap, uid):
    assert configmap.uid == uid
    return configmap.name


@pytest.mark.parametrize("mapper", [by_name, by_everything, by_body, by_body_and_more])
def test_mapper_gets_the_arguments_it_declares(event_injector, registry, mapper):
    registry.mapped = True
    opkit.secondary(*CONFIGMAPS, of=WEBS, registry=registry)(mapper)
    op = event_injector(registry)
    op.add("webs", "a")
    op.add("webs", "b")
    op.settle()
    before = len(op.calls())
    op.add("configmaps", "a", data={})
    op.settle()
    assert [call.name for call in op.calls()[before:]] == ["a"]


def all_of_it(**kwargs):
    return {kwargs["name"], kwargs["body"].name, kwargs["uid"] and kwargs["name"]}


def the_object(web):
    return {web.name}


async def the_object_later(web, name):
    return {web.name, name}


@pytest.mark.parametrize("function", [all_of_it, the_object, the_object_later])
def test_per_object_poll_gets_the_arguments_it_declares(event_injector, registry, function):
    given = []

    @functools.wraps(function)
    def remember(**kwargs):
        given.append(function(**kwargs))
        return 1

    @functools.wraps(function)
    async def remember_later(**kwargs):
        given.append(await function(**kwargs))
        return 1

    poll = remember_later if inspect.iscoroutinefunction(function) else remember
    opkit.poll(of=WEBS, interval=10, each=True, registry=registry)(poll)
    op = event_injector(registry)
    op.add("webs", "a")
    op.advance(15)
    assert given and all(one == {"a"} for one in given)


def test_startup_handler_with_kwargs_gets_all_arguments(event_injector, registry):
    given = []

    @opkit.startup(registry=registry)
    def plain(**kwargs):
        given.append(sorted(kwargs))

    async def later():
        given.append("later")

    @opkit.startup(registry=registry)
    def wrapped():
        return later()

    event_injector(registry).drain()
    assert given == [["logger", "memo", "settings"], "later"]


def test_temporary_error_in_a_startup_handler_is_retried_after_a_second(event_injector, registry, caplog):
    times = []

    @opkit.startup(registry=registry)
    async def start():
        times.append(asyncio.get_running_loop().time())
        if len(times) < 3:
            raise opkit.TemporaryError("the database is away")

    op = event_injector(registry)
    op.advance(10)
    assert times == [0, 1, 2]
    assert len([line for line in caplog.messages if "will be retried: the database is away" in line]) == 2


def test_probes_report_values_and_errors_independently(registry, caplog):

    @opkit.probe(registry=registry, id="good")
    def good(memo):
        return {"n": 1}

    @opkit.probe(registry=registry, id="bad")
    async def bad():
        raise OSError("down")

    operator = opkit.Operator(registry=registry, cluster=object())
    seen = {}

    async def main():
        assert await operator.probe() == {}
        running = asyncio.create_task(operator.run())
        await asyncio.sleep(0)
        seen.update(await operator.probe())
        running.cancel()
        await asyncio.wait({running})

    asyncio.run(main())
    assert seen["good"] == {"n": 1} and "OSError" in seen["bad"] and "down" not in seen["bad"]
    assert "The probe bad failed: OSError: down" in caplog.text


@pytest.mark.parametrize("is_async", [True, False], ids=["async", "plain"])
def test_event_can_refer_to_another_object(event_injector, registry, is_async):

    def post_events(body, event):
        event("Seen", "by its owner")
        child = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p", "namespace": "other", "uid": "u9"}}
        event("Killed", "it was slow", "Warning", action="Kill", about=child, related=body)

    async def asynchronous(body, event):
        post_events(body, event)

    def plain(body, event):
        post_events(body, event)

    opkit.reconcile("example.com", "v1", "webs", registry=registry)(asynchronous if is_async else plain)
    op = event_injector(registry)
    op.add("configmaps", "any", "other")  # creates the namespace
    web = op.add("webs", "a")
    op.settle()
    seen, killed = sorted(op.list("events"), key=lambda event: event.namespace)
    assert (seen["action"], seen["involvedObject"]["uid"], seen.namespace) == (
        "asynchronous" if is_async else "plain",
        web.uid,
        "default",
    )
    assert (killed["action"], killed["involvedObject"]["uid"], killed.namespace) == ("Kill", "u9", "other")
    assert killed["related"]["uid"] == web.uid
