"""Fail each request of the database sample in turn, from the operator's start to the Database's deletion."""

import asyncio
import collections
import itertools

import pytest

import opkit
from opkit.testing import FakeEventInjector
from tests.support import ROOT
from tests.support.internals import ProcessConnection
from tests.support.sizes import IS_FULL, SEED, exhaustive

FAULTS = ["error", "lost response", "kill before", "kill after"]
CHILDREN = ["secrets", "services", "statefulsets", "poddisruptionbudgets", "jobs"]


class Scenario:
    """Run the life cycle of one Database, in which the request with the number `failing` fails."""

    def __init__(self, op, fault, failing):
        self.op, self.fault, self.failing = op, fault, failing
        self.requests = 0
        self.is_dead = False
        self.passwords = set()
        self.children = collections.defaultdict(set)

    async def send(self, connection, request):
        self.requests += 1
        fault = self.fault if self.requests == self.failing else None
        if fault == "error":
            raise opkit.ApiError("injected", status=500)
        try:
            if fault != "kill before":
                response = await request()
                if isinstance(response, dict) and "opkit/group" in response["metadata"].get("labels", {}):
                    self.children[response["kind"]].add(response["metadata"]["uid"])
                    self.passwords.update(response.get("data", {}).values())
        except opkit.ApiError:
            if fault is None:
                raise
        if fault is None:
            return response
        if fault != "lost response":
            self.is_dead = True
            connection.cut()
            await asyncio.Event().wait()
        raise opkit.Unreachable("injected")

    def step(self, action, *, lagging):
        """Make a change and let the operator react, first without the events of its children if `lagging`."""
        streams = [self.op.watch(kind) for kind in CHILDREN if lagging]
        for stream in streams:
            stream.hold()
        action()
        self.advance()
        for stream in streams:
            stream.release()
        self.advance()

    def advance(self):
        self.op.advance(8)
        if self.is_dead:
            self.is_dead = False
            self.op.restart(kill=True)
            self.op.advance(8)

    def run(self, lagging):
        op, db = self.op, ("databases", "orders")
        op.add("secrets", "config", stringData={"TZ": "UTC"})
        self.step(lambda: op.add(*db, spec={"configSecret": "config", "disruptionBudget": True}), lagging=lagging)
        self.step(op.restart, lagging=False)
        self.step(lambda: op.modify(db, {"spec": {"disruptionBudget": False}}), lagging=lagging)
        self.step(lambda: op.delete(db), lagging=lagging)
        assert op.exists(db), "deleted before its backup ended"
        assert [len(op.list(kind)) for kind in CHILDREN] == [2, 1, 1, 0, 1]
        assert self.passwords == {op.get("secrets", "orders-password")["data"]["password"]}
        job, complete = ("jobs", op.list("jobs")[0].name), {"conditions": [{"type": "Complete", "status": "True"}]}
        self.step(lambda: op.modify_status(job, complete), lagging=False)
        assert not op.exists(db)
        assert [len(uids) for uids in self.children.values()] == [1] * len(CHILDREN)
        # A second attempt to create a child means that the handler did not see the first.
        assert not [call for call in op.calls() if isinstance(call.error, opkit.AlreadyExists)]


@pytest.mark.parametrize("seed", [SEED + 1])
@pytest.mark.parametrize("fault", exhaustive(FAULTS, keep=slice(None, None, 3)))
@pytest.mark.full(keep=1)
def test_no_failed_request_loses_or_duplicates_anything(fault, seed, monkeypatch):
    send = ProcessConnection._request

    def request(connection, *args, **options):
        return scenario.send(connection, lambda: send(connection, *args, **options))

    monkeypatch.setattr(ProcessConnection, "_request", request)
    # In a short run, the faults take turns, so that each request still fails in one way.
    step = 1 if IS_FULL else len(FAULTS)
    for failing in itertools.count(1 + (FAULTS.index(fault) + seed) % step, step):
        with FakeEventInjector(ROOT / "samples/database/handlers.py", seed=seed) as op:
            scenario = Scenario(op, fault, failing)
            try:
                scenario.run(lagging=bool(seed % 2))
            except AssertionError as error:
                error.add_note(f"request {failing} failed:\n{op.timeline()}")
                raise
        if scenario.requests < failing:
            break
    assert failing > 40
