"""Electors of the author's own: what they say is what the operator does."""

import asyncio

import pytest

import opkit

WEBAPPS = ("example.com", "v1", "webapps")


class Elector:
    """Does what a test tells it: each call runs the next of these, and later ones wait."""

    def __init__(self, *parts):
        self.parts = list(parts)
        self.lead = None
        self.calls = 0

    def __deepcopy__(self, memo):
        return self  # settings are copied for each process

    async def run(self, lead):
        self.lead = lead
        self.calls += 1
        await (self.parts.pop(0)(lead) if self.parts else asyncio.Event().wait())


@pytest.fixture
def elected(replicas):
    """An operator with one object whose runs are counted, and an elector."""

    def make(*parts, run=None):
        registry, seen, elector = opkit.Registry(), [], Elector(*parts)

        @opkit.reconcile(*WEBAPPS, registry=registry)
        async def reconcile(name, cluster):
            seen.append(name)
            if run is not None:
                await run(name, cluster)

        settings = opkit.Settings()
        settings.leader_election.mode, settings.leader_election.elector = "custom", elector
        replica_group = replicas(registry, n=1, settings=settings)
        replica_group.add("webapps", "shop")
        replica_group.advance(1)
        return replica_group, elector, seen

    return make


def test_nothing_runs_until_the_lead_is_gained(elected):
    """And each time that it is, everything is reconciled."""
    replica_group, elector, seen = elected()
    assert seen == []
    elector.lead.gain()
    replica_group.advance(1)
    elector.lead.gain()  # again: it is the same turn
    replica_group.advance(1)
    assert len(seen) == 1
    elector.lead.lose()
    elector.lead.lose()
    replica_group.modify(("webapps", "shop"), {"spec": {"n": 2}})
    replica_group.advance(60)
    assert len(seen) == 1
    elector.lead.gain()
    replica_group.advance(1)
    assert len(seen) == 2


def test_a_lead_until_a_time_ends_by_itself(elected):
    """Whatever keeps the elector from telling so; until it says a later one."""

    async def forgets(lead):
        for _ in range(2):
            lead.gain(until=lead.now() + 10)
            await asyncio.sleep(5)
        await asyncio.sleep(1000)

    replica_group, _, seen = elected(forgets)
    replica_group.advance(13)
    assert replica_group[0].leads
    replica_group.advance(2)
    replica_group.modify(("webapps", "shop"), {"spec": {"n": 2}})
    replica_group.advance(100)
    assert len(seen) == 1 and not replica_group[0].leads


def test_an_elector_that_ends_loses_the_lead_and_is_called_again(elected, caplog):
    """By an error, or without one."""

    async def fails(lead):
        lead.gain()
        await asyncio.sleep(5)
        raise ValueError("no database")

    replica_group, elector, seen = elected(fails)
    replica_group.advance(3)
    assert replica_group[0].operator.leads and len(seen) == 1
    replica_group.advance(5)
    assert not replica_group[0].operator.leads and elector.calls == 2
    assert (
        "The custom elector has ended, so this replica is not the leader; restarting it: ValueError: no database"
        in caplog.text
    )


def test_the_lead_is_renewed_while_the_operator_stops(elected):
    """What runs may end, and write, until it is at rest; then the elector is cancelled."""

    async def renews(lead):
        while True:
            lead.gain(until=lead.now() + 3)
            await asyncio.sleep(1)

    async def slow(name, cluster):
        await asyncio.sleep(10)
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})

    replica_group, _, _ = elected(renews, run=slow)
    replica_group[0].stop()
    replica_group.advance(15)
    assert not replica_group[0].is_running and replica_group.exists("configmaps", "shop")


@pytest.mark.parametrize("way", ["raises", "returns", "hangs"])
def test_an_elector_that_ends_badly_holds_up_nobody(elected, way):
    """It has had its chance to give back what it holds."""

    async def ends(lead):
        lead.gain()
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            if way == "raises":
                raise ValueError("no database") from None
            if way == "hangs":
                await asyncio.sleep(20)

    replica_group, elector, _ = elected(ends)
    replica_group[0].stop()
    replica_group.advance(10)
    assert not replica_group[0].is_running and elector.calls == 1
    replica_group.advance(20)  # until the last of them has given up


def test_who_stops_gains_nothing(elected):
    """Though its elector says so."""

    async def slow(name, cluster):
        await asyncio.sleep(10)

    replica_group, elector, seen = elected(run=slow)
    elector.lead.gain()
    replica_group.advance(1)
    replica_group[0].operator.stop()
    replica_group.advance(1)
    elector.lead.lose()
    elector.lead.gain()
    replica_group.advance(1)
    assert not replica_group[0].operator.leads and len(seen) == 1
