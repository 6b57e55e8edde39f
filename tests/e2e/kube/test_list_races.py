"""Test on a real API server that a handler's edit of a list is applied to the result of a concurrent edit."""

import asyncio
import concurrent.futures
import dataclasses
import random

import pytest

import opkit
from opkit.observer import Outcome
from tests.e2e.kube.conftest import GROUP, Watcher
from tests.support.client import eventually
from tests.support.list_races import SHAPES, Race, Shape, applied, without_beats

pytestmark = [pytest.mark.rule("7.34"), pytest.mark.full]

THINGS = f"things.v1.{GROUP}"
RACES = 200
LAST_CONTESTED_CALL = 5


@dataclasses.dataclass
class Case:
    """Play the other client's part of one race, in an object of its own."""

    name: str
    race: Race
    shape: Shape
    field: str
    reads_again: bool
    heartbeat_id: int | None
    calls: int = 0
    beats: int = 0
    is_edited: bool = False

    @classmethod
    def of(cls, number):
        rng = random.Random(number)
        race = Race.of(rng)
        # An edit that changes nothing would cause no conflict.
        while race.initial in (applied(race.ours, race.initial), applied(race.theirs, race.initial)):
            race = Race.of(rng)
        shape, field = rng.choice(list(SHAPES.values())), rng.choice(["spec", "status"])
        heartbeat_id = rng.choice(race.initial).id if number % 4 else None
        return cls(str(number), race, shape, field, rng.choice([False, True]), heartbeat_id)

    def entries(self, body):
        return self.shape.load(body[self.field]["items"])

    def store(self, things, entries):
        subresource = "/status" if self.field == "status" else ""
        things.patch(self.name, {self.field: {"items": self.shape.dump(entries)}}, subresource)

    def beat(self, things):
        if self.heartbeat_id is not None and not self.is_edited:
            self.beats += 1
            stored = self.entries(things.get(self.name))
            self.store(things, [e._replace(beat=self.beats) if e.id == self.heartbeat_id else e for e in stored])

    def interfere(self, things):
        """Store the other edit in the first call or, after a heartbeat in each call, in a later one."""
        self.calls += 1
        self.beat(things)
        if self.calls == (1 if self.heartbeat_id is None else LAST_CONTESTED_CALL):
            self.store(things, applied(self.race.theirs, self.entries(things.get(self.name))))
            self.is_edited = True

    def is_lawful(self, entries):
        has_last_beat = all(entry.beat == self.beats for entry in entries if entry.id == self.heartbeat_id)
        theirs = applied(self.race.theirs, self.race.initial)
        # A list that is already stored is no conflict, so the handler is not called with it.
        is_same_edit = without_beats(entries) == theirs == applied(self.race.ours, self.race.initial)
        return has_last_beat and (is_same_edit or without_beats(entries) == applied(self.race.ours, theirs))


def test_both_edits_are_stored(things, registry, running, monkeypatch):
    cases = {case.name: case for case in map(Case.of, range(RACES))}
    for case in cases.values():
        things.create(case.name)
        case.store(things, case.race.initial)
    finished = set()

    @opkit.reconcile(THINGS, retry=opkit.Retry(initial=0.05, maximum=0.05), registry=registry)
    async def edit(name, body, cluster, patch):
        if name in finished:
            return  # a changed spec triggers another run, which could hide a wrong list
        case = cases[name]
        entries = case.entries(await cluster.get(THINGS, name) if case.reads_again else body)
        await asyncio.wrap_future(other_client.submit(case.interfere, things))
        getattr(patch, case.field)["items"] = case.shape.dump(applied(case.race.ours, entries))

    def on_run(self, uid, controller, attempt, triggers, report):
        name = report.subject.body["metadata"]["name"]
        if report.outcome is Outcome.SUCCESS:
            finished.add(name)
        else:
            other_client.submit(cases[name].beat, things).result()

    monkeypatch.setattr(Watcher, "on_run", on_run)
    with concurrent.futures.ThreadPoolExecutor(1) as other_client, running(registry):
        eventually(lambda: finished == cases.keys(), 120)

    assert all(case.is_edited for case in cases.values())
    results = [(case, case.entries(things.get(case.name))) for case in cases.values()]
    unlawful = [f"{case.race} has stored {entries}" for case, entries in results if not case.is_lawful(entries)]
    assert not unlawful, f"{len(unlawful)} of {RACES} lists are unlawful"
