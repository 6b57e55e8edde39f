"""Test which operators need `settings.name` and finalizer names, and that none writes under a shared default."""

import contextlib
import dataclasses

import pytest

import opkit
from opkit.testing import FakeEventInjector, NotSettled

SHOPS = "shops.v1.example.com"
CONFIG = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "config", "namespace": "default"}}


@pytest.fixture
def registry():
    with opkit.Registry().as_default() as registry:
        yield registry


def startup_error(registry, **options):
    with (
        pytest.raises(opkit.StartupError) as raised,
        FakeEventInjector(registry, production_pruning=True, **options) as op,
        contextlib.suppress(NotSettled),
    ):
        op.settle()
    return str(raised.value)


def syncing():
    @opkit.reconcile(SHOPS, owns=["configmaps"])
    async def reconcile(cluster):
        await cluster.sync([CONFIG])


def applying_in_a_thread():
    @opkit.reconcile(SHOPS)
    def reconcile(cluster):
        cluster.apply(CONFIG)


def applying_in_a_poll():
    opkit.reconcile(SHOPS)(lambda: None)

    @opkit.poll(of=SHOPS, interval=60)
    async def poll(cluster):
        await cluster.apply(CONFIG)


def applying_in_a_finalizer():
    opkit.reconcile(SHOPS)(lambda: None)

    @opkit.finalizer(SHOPS, name="example.com/close")
    async def close(cluster):
        await cluster.apply(CONFIG)


def protecting():
    opkit.reconcile(SHOPS)(lambda: None)
    opkit.references("secrets", of=SHOPS, protect=True)(lambda: "login")


@pytest.mark.parametrize(
    ("declare", "feature"),
    [
        (syncing, "cluster.sync()"),
        (applying_in_a_thread, "cluster.apply()"),
        (applying_in_a_poll, "cluster.apply()"),
        (applying_in_a_finalizer, "cluster.apply()"),
        (protecting, "protect=True"),
        (lambda: opkit.reconcile(SHOPS, owns="*")(lambda: None), 'owns="*"'),
        (lambda: opkit.reconcile(SHOPS, owns=["secrets"], cross_namespace=True)(lambda: None), "cross_namespace=True"),
    ],
)
def test_an_operator_that_is_known_to_need_a_name_does_not_start(registry, declare, feature):
    declare()
    message = startup_error(registry)
    assert f"{feature} needs settings.name" in message
    assert 'settings.name = "opkit"' in message


def test_a_copy_of_the_default_is_no_name(registry):
    syncing()
    assert "needs settings.name" in startup_error(registry, settings=dataclasses.replace(opkit.Settings()))


@pytest.mark.parametrize(
    "write",
    [
        lambda cluster, **_: cluster.sync([CONFIG]),
        lambda cluster, **_: cluster.apply(CONFIG),
        lambda cluster, **_: cluster.apply(CONFIG, manager="own"),
    ],
    ids=["sync", "apply", "apply with a manager"],
)
@pytest.mark.parametrize("is_async", [True, False])
def test_a_call_in_a_helper_fails_before_it_writes(event_injector, registry, write, is_async):
    async def awaiting(**arguments):
        await write(**arguments)

    def blocking(**arguments):
        write(**arguments)

    opkit.reconcile(SHOPS, owns=["configmaps"])(awaiting if is_async else blocking)
    op = event_injector(registry, production_pruning=True)
    shop = op.add(SHOPS, "shop", spec={})
    before = op.get(shop)
    op.advance(1)
    assert "needs settings.name" in str(op.calls()[0].error)
    assert (op.list("configmaps"), op.get(shop)) == ([], before)


@pytest.mark.parametrize("options", [{}, {"production_pruning": True, "settings": opkit.Settings(name="opkit")}])
def test_the_old_name_and_a_plain_test_keep_the_old_identity(event_injector, registry, options):
    syncing()
    op = event_injector(registry, **options)
    op.add(SHOPS, "shop", spec={})
    op.settle()
    assert op.get("configmaps", "config").annotations["opkit/origin"].startswith("opkit:")


def test_an_operator_that_applies_nothing_needs_no_name(event_injector, registry):
    class Remote:
        def sync(self): ...

    @opkit.reconcile(SHOPS, owns=["configmaps"])
    async def reconcile(cluster, patch):
        await cluster.create(CONFIG)
        patch.status["remotes"] = len([cluster.sync() for cluster in [Remote()]])

    op = event_injector(registry, production_pruning=True)
    shop = op.add(SHOPS, "shop", spec={})
    op.settle()
    assert op.get(shop).status["remotes"] == 1


def test_each_finalizer_without_a_name_gets_the_one_that_objects_already_have(event_injector, registry):
    opkit.reconcile(SHOPS)(lambda: None)

    @opkit.finalizer(SHOPS)
    def _clean_up(): ...

    @opkit.finalizer(SHOPS)
    def close(): ...

    message = startup_error(registry, settings=opkit.Settings(name="shop.example.com"))
    op = event_injector(registry)
    shop = op.add(SHOPS, "shop", spec={})
    op.settle()
    assert op.get(shop).metadata["finalizers"] == ["example.com/clean-up", "example.com/close"]
    assert all(f'name="{name}"' in message for name in op.get(shop).metadata["finalizers"])
