"""Test that a replica leads only with a recent, confirmed renewal, under any order of events."""

import datetime
import random

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from opkit._leaderelection.elector import ElectionState, ElectionTimings
from opkit._leaderelection.lease_lock import LeaseLock
from opkit.errors import ApiError
from tests.support.sizes import cases
from tests.unit.leaderelection.world import START, Leases

TIMES = ElectionTimings()

# More requests than this at one instant indicate a busy loop.
MOST_AT_ONCE = 8


class Fates(RuleBasedStateMachine):
    """Drive one lease lock whose requests and watch events may be delayed, lost or rejected."""

    def __init__(self):
        super().__init__()
        self.now = 1000.0
        self.server = Leases()
        self.lock = LeaseLock("op", "default", "pod_1", times=TIMES, random=random.Random(1))
        self.open = []
        """Requests in flight, each with the server's response once it has arrived there."""
        self.lost = []
        """Abandoned requests that may still reach the server."""
        self.sent = {}
        """The send time of each renewal, by its holder and renew time."""
        self.proven = []
        """The send times of the renewals confirmed to the lock since it became the holder."""
        self.newest = 0
        self.shown = 0
        self.at_once = 0
        self.lock.listed([], self.now)
        self.renew()

    # The lease lock.

    @rule()
    def renew(self):
        """Complete one renewal without faults."""
        self.wait_until_due()
        self.tick()
        if self.open and self.open[-1][1] is None:
            request, _ = self.open.pop()
            answer = self.server.carry_out(request)
            self.learn(answer)
            self.lock.on_response(request, answer, self.now)

    @rule()
    def tick(self):
        for request in self.lock.tick(self.now, START + datetime.timedelta(seconds=self.now)):
            self.open.append([request, None])
            self.at_once += 1
            if request.body is not None:
                self.sent[self.mark(request.body)] = self.now

    @rule(seconds=st.one_of(st.floats(0.001, 3), st.sampled_from([5, 10, 15, 16, 60])))
    def wait(self, seconds):
        """Advance time without ticking, as in a process pause."""
        self.now += seconds
        self.at_once = 0

    @rule()
    def wait_until_due(self):
        if self.now < self.lock.due() < float("inf"):
            self.now, self.at_once = self.lock.due(), 0

    # Its requests.

    @precondition(lambda self: any(answer is None for _, answer in self.open))
    @rule()
    def arrive(self):
        entry = next(one for one in self.open if one[1] is None)
        entry[1] = self.server.carry_out(entry[0])

    @precondition(lambda self: self.lost)
    @rule()
    def arrive_late(self):
        """Deliver an abandoned request to the server."""
        self.server.carry_out(self.lost.pop())

    @precondition(lambda self: any(answer is not None for _, answer in self.open))
    @rule()
    def answer(self):
        entry = next(one for one in self.open if one[1] is not None)
        self.open.remove(entry)
        self.learn(entry[1])
        self.lock.on_response(*entry, self.now)

    @precondition(lambda self: self.open)
    @rule(status=st.sampled_from([0, 0, 403, 409, 404, 429, 500, 503]))
    def fail(self, status):
        request, answer = self.open.pop(0)
        if answer is None and not 400 <= status < 500:
            self.lost.append(request)
        elif isinstance(answer, dict):
            status = 0  # a server does not reject a request that it has applied
        self.lock.on_response(request, ApiError.of(status), self.now)

    # The watch.

    @precondition(lambda self: self.shown < len(self.server.log))
    @rule()
    def show(self):
        type_, body = self.server.log[self.shown]
        self.shown += 1
        self.learn(body)
        self.lock.on_watch_event(type_, body, self.now)

    @rule()
    def relist(self):
        self.lock.on_watch_error(self.now)
        self.shown = len(self.server.log)
        for body in self.server.bodies.values():
            self.learn(body)
        self.lock.listed([*self.server.bodies.values()], self.now)

    # External changes.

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
        self.lock.release()

    # Invariants.

    def mark(self, body):
        return body["spec"]["holderIdentity"], body["spec"]["renewTime"]

    def learn(self, body):
        """Track a body that the lock observes: ours confirms a renewal, and any other voids them all."""
        if not isinstance(body, dict) or int(body["metadata"]["resourceVersion"]) < self.newest:
            return
        self.newest = int(body["metadata"]["resourceVersion"])
        if self.mark(body) in self.sent:
            self.proven.append(self.sent[self.mark(body)])
        else:
            self.proven.clear()

    @invariant()
    def works_only_after_a_young_renewal(self):
        status = self.lock.status(self.now)
        if status.state is ElectionState.LEADING:
            assert self.proven
            assert self.now < status.valid_until <= max(self.proven) + TIMES.deadline

    @invariant()
    def asks_for_nothing_without_end(self):
        assert self.at_once <= MOST_AT_ONCE


TestFates = Fates.TestCase
TestFates.settings = settings(max_examples=cases(60), stateful_step_count=50)
