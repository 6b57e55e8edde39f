"""Check that bound arguments and the user's defaults reach a handler."""

import datetime
import functools
from functools import partial

import pytest

import opkit

WEBS = ("example.com", "v1", "webs")


@pytest.fixture
def reconciled(event_injector):
    def reconciled(handler):
        registry = opkit.Registry()
        opkit.reconcile(*WEBS, controller="web", registry=registry)(handler)
        op = event_injector(registry)
        op.add("webs", "one")
        op.drain()

    return reconciled


def decorated(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))


def named(function, *args, **kwargs):
    return functools.update_wrapper(partial(function, *args, **kwargs), function)


@pytest.mark.parametrize(
    "bind",
    [
        pytest.param(lambda f: partial(f, name="a", now=None, logger="c"), id="keyword"),
        pytest.param(lambda f: partial(f, "a", None, logger="c"), id="positional"),
        pytest.param(lambda f: partial(partial(f, "a", logger="c"), None), id="nested"),
        pytest.param(lambda f: named(named(f, "a", logger="c"), None), id="update-wrapper"),
        pytest.param(lambda f: decorated(partial(decorated(partial(f, "a", logger="c")), now=None)), id="decorated"),
    ],
)
def test_bound_arguments_are_never_replaced(reconciled, bind):
    seen = []
    reconciled(bind(lambda name, now, **rest: seen.append((name, now, rest["logger"], rest["namespace"]))))
    assert seen == [("a", None, "c", "default")]


def test_the_name_and_annotation_of_a_bound_argument_do_not_matter(reconciled):
    import kubernetes

    seen = []

    class Mirror:
        async def copy(self, target: kubernetes.client.ApiClient, api: kubernetes.client.CoreV1Api, type):
            seen.append((target, api, type))

        handler = functools.partialmethod(copy, target=1, api=2, type=3)

    reconciled(Mirror().handler)
    assert seen == [(1, 2, 3)]


@pytest.mark.parametrize(
    "declare",
    [
        pytest.param(partial(opkit.finalizer, *WEBS), id="finalizer"),
        pytest.param(partial(opkit.delete, *WEBS), id="delete"),
        pytest.param(partial(opkit.secondary, "v1", "secrets", of=WEBS), id="mapper"),
        pytest.param(partial(opkit.poll, of=WEBS, interval=5), id="poll"),
        pytest.param(partial(opkit.poll, of=WEBS, interval=5, each=True), id="poll-each"),
        opkit.startup,
        opkit.shutdown,
    ],
)
@pytest.mark.full(keep=2)
def test_every_handler_type_keeps_bound_arguments_and_defaults(event_injector, declare):
    registry, seen = opkit.Registry(), set()

    def handler(memo, logger, term=12, **rest):
        seen.add((memo, logger, rest["settings"], term))

    opkit.reconcile(*WEBS, controller="web", registry=registry)(lambda: None)
    declare(registry=registry)(partial(handler, 1, logger=2, settings=3))
    op = event_injector(registry)
    web = op.add("webs", "one")
    op.add("secrets", "one")
    op.advance(10)
    op.delete(web)
    op.drain()
    op.restart()
    assert seen == {(1, 2, 3, 12)}


@pytest.mark.parametrize("default", [12, "text", datetime.datetime.now])
def test_an_argument_replaces_any_default(reconciled, default):
    seen = []

    def reconcile(now=default, fencing_token=default, conditions=default, external=default, own=default):
        seen.extend((type(now), fencing_token, type(conditions), type(external), own))

    reconciled(reconcile)
    assert seen == [datetime.datetime, None, opkit.Conditions, opkit.BlockingExternal, default]


@pytest.mark.parametrize("default", [None, ..., object(), datetime.datetime.min])
def test_placeholders_and_defaults_of_the_same_type_are_replaced(reconciled, default):
    seen = []
    reconciled(lambda now=default, conditions=None, name=5: seen.append((now.tzinfo, type(conditions), name)))
    assert seen == [(datetime.UTC, opkit.Conditions, "one")]
