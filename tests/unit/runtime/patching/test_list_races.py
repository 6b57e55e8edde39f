"""Test that the stored list is one that two concurrent edits could have produced, one after the other."""

import asyncio
import logging
import random

import pytest

import opkit
from tests.support.list_races import SHAPES, Race, applied
from tests.support.sizes import seeds

pytestmark = pytest.mark.rule("7.34", "7.40")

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
    """Make their edit during a call, and return the entries that are stored in the end."""
    app = op.add(APPS, name, status={"items": shape.dump(race.initial)})

    def stored():
        return shape.load(op.get(app).status["items"])

    def store(entries):
        op.modify_status(app, {"items": shape.dump(entries)})

    def calls():
        return [call for call in op.calls() if call.name == name]

    def has_succeeded():
        return any(call.outcome == "success" for call in calls())

    # Lists are combined from the fifth call.
    call, delay = rng.choice([1, 5, 5, 5]) if has_heartbeat else 1, rng.randrange(3)
    member = rng.choice(race.initial).id if has_heartbeat else None
    is_edited = False
    for beat in range(1, 80):
        if not is_edited and (has_succeeded() or (len(calls()) >= call and (delay := delay - 1) < 0)):
            store(applied(race.theirs, stored()))
            is_edited = True
        if is_edited and has_succeeded():
            break
        store([entry._replace(beat=beat) if entry.id == member else entry for entry in stored()])
        op.advance(BEAT)
        assert all(entry.beat == beat for entry in stored() if entry.id == member), race
    is_same_item = shape.is_nested or any(step.id == member and step.verb != "move" for step in race.ours)
    assert has_succeeded() or is_same_item, f"{race} waits for the heartbeat of another item"
    op.settle()
    assert has_succeeded(), race
    return tuple(entry._replace(beat=0) for entry in stored())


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
        entries = play(op, str(index), race, shape, rng, has_heartbeat=has_heartbeat)
        assert race.allows(entries), f"{race} has stored {entries}"
