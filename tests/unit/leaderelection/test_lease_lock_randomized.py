"""Whatever happens in whatever order: nobody works without a renewal that was carried out and is young enough."""

import datetime
import random

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from opkit._leaderelection.elector import ElectionState, Times
from opkit._leaderelection.lease_lock import LeaseLock
from opkit.errors import ApiError
from tests.unit.leaderelection.world import START, Leases

TIMES = Times()

# More requests than that at one moment would go on for ever.
MOST_AT_ONCE = 8


class Fates(RuleBasedStateMachine):
    """One keeper, whose requests and news have any fate."""

    def __init__(self):
        super().__init__()
        self.now = 1000.0
        self.server = Leases()
        self.keeper = LeaseLock("op", "default", "pod_1", times=TIMES, random=random.Random(1))
        self.open = []
        """Requests without an answer, and what the server has made of them, if they have arrived."""
        self.lost = []
        """Requests that were given up, and may still be on their way."""
        self.sent = {}
        """When each renewal was sent, by what it wrote."""
        self.proven = []
        """When those were sent of which the keeper knows that they were carried out, since it was the holder."""
        self.newest = 0
        self.shown = 0
        self.at_once = 0
        self.keeper.listed([], self.now)
        self.renew()

    # The keeper.

    @rule()
    def renew(self):
        """Everything goes well for once."""
        self.wait_until_due()
        self.tick()
        if self.open and self.open[-1][1] is None:
            request, _ = self.open.pop()
            answer = self.server.carry_out(request)
            self.learn(answer)
            self.keeper.on_response(request, answer, self.now)

    @rule()
    def tick(self):
        for request in self.keeper.tick(self.now, START + datetime.timedelta(seconds=self.now)):
            self.open.append([request, None])
            self.at_once += 1
            if request.body is not None:
                self.sent[self.mark(request.body)] = self.now

    @rule(seconds=st.one_of(st.floats(0.001, 3), st.sampled_from([5, 10, 15, 16, 60])))
    def wait(self, seconds):
        """It may be stopped for as long, too."""
        self.now += seconds
        self.at_once = 0

    @rule()
    def wait_until_due(self):
        if self.now < self.keeper.due() < float("inf"):
            self.now, self.at_once = self.keeper.due(), 0

    # Its requests.

    @precondition(lambda self: any(answer is None for _, answer in self.open))
    @rule()
    def arrive(self):
        entry = next(one for one in self.open if one[1] is None)
        entry[1] = self.server.carry_out(entry[0])

    @precondition(lambda self: self.lost)
    @rule()
    def arrive_late(self):
        """Long after it was given up."""
        self.server.carry_out(self.lost.pop())

    @precondition(lambda self: any(answer is not None for _, answer in self.open))
    @rule()
    def answer(self):
        entry = next(one for one in self.open if one[1] is not None)
        self.open.remove(entry)
        self.learn(entry[1])
        self.keeper.on_response(*entry, self.now)

    @precondition(lambda self: self.open)
    @rule(status=st.sampled_from([0, 0, 403, 409, 404, 429, 500, 503]))
    def fail(self, status):
        request, answer = self.open.pop(0)
        if answer is None and not 400 <= status < 500:
            self.lost.append(request)
        elif isinstance(answer, dict):
            status = 0  # a server does not refuse what it has carried out
        self.keeper.on_response(request, ApiError.of(status), self.now)

    # The watch.

    @precondition(lambda self: self.shown < len(self.server.log))
    @rule()
    def show(self):
        type_, body = self.server.log[self.shown]
        self.shown += 1
        self.learn(body)
        self.keeper.saw(type_, body, self.now)

    @rule()
    def list_anew(self):
        self.keeper.on_watch_error(self.now)
        self.shown = len(self.server.log)
        for body in self.server.bodies.values():
            self.learn(body)
        self.keeper.listed([*self.server.bodies.values()], self.now)

    # The others.

    @precondition(lambda self: self.server.bodies)
    @rule(holder=st.sampled_from(["pod_1", "pod_2", ""]))
    def edit(self, holder):
        self.at_once = 0  # each change by someone else justifies new requests
        body = self.server.bodies["op"]
        stamp = f"2029-01-01T00:00:00.{self.server.version:06}Z"
        self.server.write("MODIFIED", "op", {**body, "spec": {"holderIdentity": holder, "renewTime": stamp}})

    @precondition(lambda self: self.server.bodies)
    @rule()
    def delete(self):
        self.at_once = 0
        self.server.write("DELETED", "op", self.server.bodies["op"])

    @precondition(lambda self: self.now > 1100)
    @rule()
    def stop(self):
        self.keeper.release()

    # What holds.

    def mark(self, body):
        return body["spec"]["holderIdentity"], body["spec"]["renewTime"]

    def learn(self, body):
        """The keeper is told this: one of its own writes, or somebody else's in its place."""
        if not isinstance(body, dict) or int(body["metadata"]["resourceVersion"]) < self.newest:
            return
        self.newest = int(body["metadata"]["resourceVersion"])
        if self.mark(body) in self.sent:
            self.proven.append(self.sent[self.mark(body)])
        else:
            self.proven.clear()

    @invariant()
    def works_only_after_a_young_renewal(self):
        status = self.keeper.status(self.now)
        if status.state is ElectionState.LEADING:
            assert self.proven
            assert self.now < status.valid_until <= max(self.proven) + TIMES.deadline

    @invariant()
    def asks_for_nothing_without_end(self):
        assert self.at_once <= MOST_AT_ONCE


TestFates = Fates.TestCase
TestFates.settings = settings(max_examples=60, stateful_step_count=50, deadline=None, derandomize=True, database=None)
