"""Test that a run stops writing when the shared queue no longer has its claim, and that other runs continue."""

import asyncio
import contextlib

import pytest

import opkit
from opkit import Registry, Role
from tests.unit.sharedqueue.group import Group, settings

APPS = "apps.v1.example.com"
LOST = "Lost the claim of reconcile on default/shop in the shared queue; cancelling it and rejecting its writes."


def child(name, spec):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"version": spec["version"]}}


def stubborn(kind, errors):
    """Return a registry whose handler takes 100 s for version 1, even if it is cancelled, and then writes."""
    registry, loops = Registry(), []

    @opkit.startup(registry=registry)
    async def note_loop():
        loops.append(asyncio.get_running_loop())

    def plain(name, spec, cluster, patch, event):
        loops[0].wait_from_thread(asyncio.sleep(100 if spec["version"] == "1" else 0))
        patch.status["version"] = spec["version"]
        event(f"Version{spec['version']}", "Deployed.")
        try:
            cluster.sync([child(name, spec)])
        except opkit.ApiError as error:
            errors.append((name, error))

    async def coroutine(name, spec, cluster, patch, event):
        for _ in range(100 if spec["version"] == "1" else 0):
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(1)
        patch.status["version"] = spec["version"]
        event(f"Version{spec['version']}", "Deployed.")
        try:
            await cluster.sync([child(name, spec)])
        except opkit.ApiError as error:
            errors.append((name, error))

    handler = plain if kind == "plain" else coroutine
    handler.__name__ = handler.__qualname__ = "reconcile"
    opkit.reconcile(APPS, owns=["configmaps"], registry=registry)(handler)
    return registry


def forget_claim(group, app):
    (key,) = (key for key in group.data.held if app.uid in key)
    del group.data.held[key]


@pytest.mark.parametrize("role", [Role.WORK, Role.ALL])
@pytest.mark.parametrize("kind", ["plain", "async"])
def test_only_the_run_whose_claim_is_lost_stops_writing(kind, role, caplog):
    errors, tolerant = [], settings(leader_election__on_stuck="log", parallel__limit=2)
    with Group(stubborn(kind, errors)) as group:
        group.start("old", role, tolerant)
        shop, _ = (group.add(APPS, name, spec={"version": "1"}) for name in ("shop", "blog"))
        group.advance(5)
        group.start("new")
        group.modify(shop, {"spec": {"version": "2"}})
        group.advance(1)
        forget_claim(group, shop)
        group.advance(60)
        assert caplog.messages.count(LOST) == 1
        assert group.get("configmaps", "shop")["data"] == {"version": "2"}
        written = [group.get(shop), group.get("configmaps", "shop")]

        group.advance(300)
        assert [group.get(shop), group.get("configmaps", "shop")] == written
        assert [one["reason"] for one in group.list("events") if one["involvedObject"]["name"] == "shop"] == [
            "Version2"
        ]
        assert group.get("configmaps", "blog")["data"] == {"version": "1"}
        ((name, error),) = errors
        assert name == "shop" and isinstance(error, opkit.Forbidden) and "lost its claim" in str(error)
        assert not group.processes["old"].has_ended


@pytest.mark.parametrize("kind", ["plain", "async"])
def test_a_run_that_outlives_its_claim_ends_the_process_by_default(kind):
    with Group(stubborn(kind, [])) as group:
        worker = group.start("old")
        forgotten = group.add(APPS, "shop", spec={"version": "1"})
        group.advance(5)
        forget_claim(group, forgotten)
        group.advance(30)
        assert isinstance(worker.error(), opkit.LeadershipLost) and "reconcile on default/shop" in str(worker.error())


def test_a_run_that_obeys_its_cancellation_does_not_end_the_process(group, runs):
    runs.seconds = 100.0
    worker = group.start("a")
    group.add("secrets", "key")
    group.advance(3)
    group.data.empty()
    group.advance(60)
    assert runs.names == ["key", "key"] and not worker.has_ended
