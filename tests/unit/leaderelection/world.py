"""
Simulate processes with independent clocks that compete for Leases over an unreliable network.

The simulation uses discrete events instead of an event loop, so several minutes take milliseconds. It checks ownership
after every step and raises `Overlap` if two processes own the same work.
"""

import dataclasses
import datetime
import heapq
import itertools
import random

from opkit._leaderelection.elector import ElectionState
from opkit.errors import ApiError

START = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)

RESOURCE = "webs.example.com"


class Overlap(AssertionError):
    """Two processes own the same work at the same time."""


class Leases:
    """Store versioned Leases and a log of their changes."""

    def __init__(self):
        self.bodies = {}
        self.version = 0
        self.log = []
        self.is_down = False

    def write(self, type_, name, body):
        self.version += 1
        meta = {**body["metadata"], "resourceVersion": str(self.version)}
        stored = {**body, "metadata": meta}
        if type_ == "DELETED":
            del self.bodies[name]
        else:
            self.bodies[name] = stored
        self.log.append((type_, stored))
        return stored

    def carry_out(self, request):
        """Apply a request and return the body or an error."""
        known = self.bodies.get(request.name)
        if request.verb == "create":
            if known is not None:
                return ApiError.of(409, "AlreadyExists")
            return self.write("ADDED", request.name, request.body)
        if known is None:
            return ApiError.of(404, "NotFound")
        if request.verb == "get":
            return known
        if request.verb == "delete":
            return self.write("DELETED", request.name, known)
        if request.body["metadata"].get("resourceVersion") != known["metadata"]["resourceVersion"]:
            return ApiError.of(409, "Conflict")
        return self.write("MODIFIED", request.name, request.body)


class World:
    """Hold the clock, the server and every process started so far."""

    def __init__(self, seed=0, *, latency=0.02, slow=0.02, drift=0.0):
        self.now = 0.0
        self.random = random.Random(seed)
        self.server = Leases()
        self.processes = []
        self._events = []
        self._serial = itertools.count()
        self._latency, self._slow, self._drift = latency, slow, drift

    def at(self, delay, function, *args):
        heapq.heappush(self._events, (self.now + max(0.0, delay), next(self._serial), function, args))

    def run(self, seconds):
        end = self.now + seconds
        while self._events and self._events[0][0] <= end:
            self.now, _, function, args = heapq.heappop(self._events)
            function(*args)
        self.now = end

    def notify_watches(self):
        """Deliver new changes to all watches."""
        for process in self.processes:
            process.pump()

    def cut_all(self):
        """Take the server down and end all its connections."""
        self.server.is_down = True
        self.notify_watches()

    def latency(self):
        """Return a random latency: usually short, occasionally seconds."""
        chance = self.random
        return chance.expovariate(1 / self._latency) + (chance.random() < self._slow) * chance.uniform(0, 4)

    def join(self, make, **options):
        """Start a process whose elector is `make(random)`."""
        rate = self.random.uniform(1 - self._drift, 1 + self._drift)
        process = Process(self, make(random.Random(self.random.random())), rate, **options)
        self.processes.append(process)
        return process

    def check_overlap(self, process):
        """Raise `Overlap` if the process has gained work that another process owns."""
        before, process.worked = process.worked, process.work()
        if not (gained := process.worked - before):
            return
        for other in self.processes:
            if other is not process and (shared := gained & other.work()):
                raise Overlap(f"at {self.now:.2f} s, {process} and {other} both work on {sorted(shared, key=str)[:5]}")

    def living(self):
        return [one for one in self.processes if one.is_alive and not one.is_stopping]


@dataclasses.dataclass(eq=False)
class Process:
    """Run one elector and simulate the operator around it."""

    world: World
    elector: object
    rate: float = 1.0
    shows: object = staticmethod(lambda body: True)
    """The predicate for the Leases that its watch delivers."""
    drains: tuple = (0.0,)
    """The possible durations of a reconcile that is still running in a lost shard."""
    serves: tuple = (RESOURCE,)
    """The resources that it has handlers for."""
    is_alive: bool = True
    is_paused: bool = False
    is_stopping: bool = False
    cuts_requests: bool = False
    cuts_replies: bool = False

    def __post_init__(self):
        self._offset = self.world.random.uniform(0, 1e5)
        self._backlog = []
        self._place = 0
        self._is_watching = self._is_pumping = False
        self._wake = None
        self._answered = set()
        self._acted_on = None
        self._held = frozenset()
        self._turn_number = 0
        self._running = {}
        self.worked = frozenset()
        """The work that it owned at the last overlap check."""
        self._connect()

    def __str__(self):
        return f"process {self.world.processes.index(self)}"

    @property
    def now(self):
        return self._offset + self.world.now * self.rate

    @property
    def is_cut(self):
        return self.cuts_requests or self.cuts_replies or self.world.server.is_down

    def status(self):
        return self.elector.status(self.now)

    def work(self):
        """Return the work that it owns now: everything, some shards, or nothing."""
        if not self.is_alive or self.is_paused:
            return frozenset()
        status = self.status()
        if status.state is not ElectionState.LEADING:
            return frozenset()
        if status.shares is None:
            return frozenset({"everything"})
        return frozenset(self._running) | status.shares.get(RESOURCE, frozenset())

    # Faults.

    def kill(self):
        self.is_alive = False

    def pause(self, seconds):
        self.is_paused, self.worked = True, frozenset()
        self.world.at(seconds, self.go_on)

    def go_on(self):
        if not self.is_paused:
            return
        self.is_paused = False
        self.world.check_overlap(self)
        backlog, self._backlog = self._backlog, []
        for function, args in backlog:
            self._do(function, *args)

    def stop(self, drain=0.0):
        self.is_stopping = True
        self._do(self.elector.leave)
        self.world.at(drain, self._do, self.elector.release)

    # The process itself.

    def _do(self, function, *args):
        """Run a function in the process, or defer it while the process is paused."""
        if not self.is_alive:
            return
        if self.is_paused:
            self._backlog.append((function, args))
            return
        function(*args)
        self._turn()

    def _turn(self):
        """Send due requests, check for overlap and schedule the next wakeup."""
        self._act(self.status())
        for request in self.elector.tick(self.now, START + datetime.timedelta(seconds=self.world.now)):
            self._send(request)
        status = self.status()
        if status.state is ElectionState.STOPPED:
            self.is_alive = False
        self.world.check_overlap(self)
        due = min(self.elector.due(), status.valid_until if status.valid_until > self.now else float("inf"))
        if due < float("inf") and due != self._wake:
            self._wake = due
            self.world.at((due - self.now) / self.rate, self._ring, due)

    def _ring(self, due):
        if due == self._wake:
            self._wake = None
            self._do(lambda: None)

    def _act(self, status):
        """Let reconciles in lost shards finish, and report when they have."""
        held = status.shares.get(RESOURCE, frozenset()) if status.shares else frozenset()
        lost, self._held = self._held - held, held
        if status.epoch != self._turn_number:
            self._turn_number = status.epoch
            self._running.clear()  # reconciles end with their leadership epoch
        for shard in sorted(lost):
            if drain := self.world.random.choice(self.drains):
                self._running[shard] = True
                self.world.at(drain, self._do, self._end_run, shard)
        if status.map is not None and status.map != self._acted_on:
            self._acted_on = status.map
            self.world.at(self.world.random.choice((0.0, 0.0, 0.3)), self._do, self._report)

    def _end_run(self, shard):
        if self._running.pop(shard, None):
            self._report()

    def _report(self):
        self.elector.acknowledge_map(self._acted_on, self._running.keys(), self.now)

    # The network.

    def _send(self, request):
        self.world.at(self.world.latency() / 2, self._arrive, request)
        self.world.at(request.timeout / self.rate, self._do, self._answer, request, ApiError.of(0))

    def _arrive(self, request):
        if self.cuts_requests or self.world.server.is_down:
            # A request buffered by the kernel can arrive long after its sender has timed out.
            if self.world.random.random() < 0.3:
                self.world.at(self.world.random.uniform(0, 30), self._arrive, request)
            return
        answer = self.world.server.carry_out(request)
        self.world.notify_watches()
        if not self.cuts_replies:
            self.world.at(self.world.latency() / 2, self._do, self._answer, request, answer)

    def _answer(self, request, answer):
        if request not in self._answered:
            self._answered.add(request)
            self.elector.on_response(request, answer, self.now)

    def _connect(self):
        """Start a watch with an initial list."""
        if self.is_cut:
            self.world.at(2.0, self._connect)
            return
        self._place, listed = len(self.world.server.log), [*filter(self.shows, self.world.server.bodies.values())]
        self.world.at(self.world.latency(), self._do, self._list, listed)

    def _list(self, listed):
        self._is_watching = True
        self.elector.listed(listed, self.now)
        self.elector.serve(self.serves, self.now)
        self.pump()

    def pump(self):
        """Schedule the delivery of pending watch events, in order."""
        if self._is_pumping or not self._is_watching:
            return
        self._is_pumping = True
        self.world.at(self.world.latency(), self._bring)

    def _bring(self):
        self._is_pumping = False
        if self.is_cut:
            self._is_watching = False
            self._do(self._lose_sight)
            self._connect()
            return
        news, self._place = self.world.server.log[self._place :], len(self.world.server.log)
        if news:
            self._do(self._see, news)

    def _lose_sight(self):
        self.elector.on_watch_error(self.now)

    def _see(self, news):
        for type_, body in news:
            if self.shows(body):
                self.elector.on_watch_event(type_, body, self.now)
