"""Test that of two concurrent edits of a list, one is applied to the result of the other."""

import asyncio
import itertools
import logging
import random

import pytest

import opkit
from tests.support.list_races import SHAPES, Race, applied, without_beats
from tests.support.sizes import seeds

pytestmark = pytest.mark.rule("7.34")

APPS = "apps.v1.example.com"
RACES = 20
CALL = 2.0
BEAT = 0.7


def start(event_injector, races, shape, source):
    """Start an operator whose handler makes our edit of each race, in an object that is named by its index."""
    registry = opkit.Registry()

    def edit(name, status, patch):
        patch.status["items"] = shape.dump(applied(races[int(name)].ours, shape.load(status["items"])))

    async def argument(name, status, patch):
        await asyncio.sleep(CALL)
        edit(name, status, patch)

    async def read(name, cluster, patch):
        await asyncio.sleep(CALL / 2)
        fresh = await cluster.get(APPS, name)
        await asyncio.sleep(CALL / 2)
        edit(name, fresh.status, patch)

    async def read_despite_argument(body, cluster, patch):
        await read(body.name, cluster, patch)

    handlers = {handler.__name__: handler for handler in (argument, read, read_despite_argument)}
    opkit.reconcile(APPS, registry=registry)(handlers[source])
    return event_injector(registry)


def play(op, name, race, shape, rng, *, has_heartbeat):
    """Make their edit during a call, and check the entries that are stored in the end."""
    app = op.add(APPS, name, status={"items": shape.dump(race.initial)})

    def stored():
        return shape.load(op.get(app).status["items"])

    def store(entries):
        op.modify_status(app, {"items": shape.dump(entries)})

    def calls():
        return [call for call in op.calls() if call.name == name]

    def has_succeeded():
        return any(call.outcome == "success" for call in calls())

    call, delay = rng.choice([1, 3, 6]) if has_heartbeat else 1, rng.randrange(3)
    member = rng.choice(race.initial).id if has_heartbeat else None
    for beat in itertools.count(1):
        if has_succeeded() or (len(calls()) >= call and (delay := delay - 1) < 0):
            break
        store([entry._replace(beat=beat) if entry.id == member else entry for entry in stored()])
        op.advance(BEAT)
        assert all(entry.beat == beat for entry in stored() if entry.id == member), race
    first, second = (race.ours, race.theirs) if has_succeeded() else (race.theirs, race.ours)
    store(applied(race.theirs, stored()))
    op.settle()
    assert has_succeeded(), race
    assert without_beats(stored()) == applied(second, applied(first, race.initial)), race


@pytest.mark.parametrize("seed", seeds(len(SHAPES)))
@pytest.mark.parametrize("source", ["argument", "read", "read_despite_argument"])
@pytest.mark.parametrize("has_heartbeat", [False, True])
@pytest.mark.full(keep=6)
def test_both_edits_are_stored(event_injector, caplog, seed, source, has_heartbeat):
    caplog.set_level(logging.ERROR, "opkit")
    rng = random.Random(f"{seed} {source} {has_heartbeat}")
    shape = list(SHAPES.values())[seed % len(SHAPES)]
    races = [Race.of(rng) for _ in range(RACES)]
    op = start(event_injector, races, shape, source)
    for index, race in enumerate(races):
        play(op, str(index), race, shape, rng, has_heartbeat=has_heartbeat)
