"""Test leader election with a custom elector."""

import asyncio

import pytest

import opkit

WEBAPPS = ("example.com", "v1", "webapps")


class Elector:
    """Run the next scripted coroutine on each call, and block once they are used up."""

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
    """Return a factory for an operator with one object and a scripted elector."""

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


def test_each_gain_of_leadership_reconciles_everything(elected):
    replica_group, elector, seen = elected()
    assert seen == []
    elector.lead.gain()
    replica_group.advance(1)
    elector.lead.gain()  # still the same leadership epoch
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


def test_leadership_expires_at_its_deadline(elected):

    async def forgets(lead):
        for _ in range(2):
            lead.gain(until=lead.now() + 10)
            await asyncio.sleep(5)
        await asyncio.sleep(1000)

    replica_group, _, seen = elected(forgets)
    replica_group.advance(13)
    assert replica_group[0].is_leader
    replica_group.advance(2)
    replica_group.modify(("webapps", "shop"), {"spec": {"n": 2}})
    replica_group.advance(100)
    assert len(seen) == 1 and not replica_group[0].is_leader


def test_elector_that_ends_loses_leadership_and_is_restarted(elected, caplog):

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


def test_leadership_is_renewed_during_shutdown(elected):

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
def test_misbehaving_elector_does_not_block_shutdown(elected, way):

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
    replica_group.advance(20)  # let the hanging elector finish


def test_stopping_replica_does_not_gain_leadership(elected):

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
