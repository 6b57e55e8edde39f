"""
Play a random sequence of episodes against the operators.

Random timing alone would rarely hit a request in flight. Each episode therefore causes some work, waits until a process
reaches a certain point in it, and interferes there.
"""

from opkit._apiserver.writes.options import DeleteOptions, Options
from tests.unit.runtime.invariants.handlers import CRD, TIMEOUT, WIDGETS, manifest, namespace_of
from tests.unit.runtime.invariants.oracle import is_going

PARTS = ["plain", "other", "once", "data"]
REQUESTS = ["write status", "write owner", "write child", "delete child", "get owner", "get child", "list owner"]
POINTS = ["handler", *REQUESTS[:-1], *(f"{what} done" for what in REQUESTS[:-1])]
FAULTS = ["fail", "lose response", "slow request", "slow response"]


class Scenario:
    """Act as the users of a cluster, and as everything that can go wrong in it."""

    def __init__(self, world):
        self.world, self.store, self.random, self.oracle = world, world.store, world.random, world.oracle
        self.pick = self.random.choice
        self.name = "red"
        self.revision = 0

    def play(self):
        episodes = [self.race_prune, self.race_orphan, self.race_orphan, self.recreate, self.meet_foreign, self.restart]
        # Operators that nothing tells apart are safe from each other only while both are responsive.
        if self.world.second_operator != "anonymous":
            episodes += [self.lose_patch, self.outlast_run, self.take_over, self.outdate_cache, self.race_anything]
            episodes += [self.withdraw_version, self.delete_unseen, self.inherit]
        # Any later run would prune too, so only the last episode shows whether a postponed deletion is retried.
        for episode in [*self.random.sample(episodes, min(len(episodes), 10)), self.race_prune]:
            self.name = self.pick(["red", "red", "blue"])
            self.oracle.log(f"--- {episode.__name__} with {self.name}")
            episode()
            self.world.advance(self.pick([0.3, 2, 7]))
            self.world.pause_collector(False)
        self.oracle.log("--- no more faults")
        self.world.work.clear()
        self.world.advance(70)
        self.free_names()
        if not self.oracle.violations:
            self.oracle.check_settled()

    # Episodes

    def race_prune(self):
        self.settled_widget()
        self.maybe(self.stall)
        self.edit_spec(parts=self.random.sample(PARTS, 1))
        self.wait_for(*["handler"] * 4, "get owner done", "delete child")
        self.pick([self.edit_spec, *[self.edit_extra] * 5])()

    def race_orphan(self):
        self.settled_widget()
        self.maybe(self.stall)
        self.edit_spec(parts=self.random.sample(PARTS, 2))
        self.wait_for("handler", "write child", "get child done", *["delete child"] * 3)
        self.delete("Orphan")

    def recreate(self):
        self.settled_widget()
        self.maybe(self.stall)
        self.delete()
        self.world.advance(self.pick([0, 0.1, 2]))
        self.remove_finalizers()
        self.create()
        self.maybe(self.restart)

    def meet_foreign(self):
        self.name = self.pick(["green", self.name])
        self.maybe(self.stall)
        for part in self.random.sample(PARTS, 3):
            plural, name = self.world.plurals[part], f"{self.name}-first-{part}"
            if name not in self.oracle.objects:
                self.store.create(self.world.endpoint(plural), manifest(plural, name), namespace_of(plural))
        self.create() or self.edit_spec(parts=list(PARTS))
        self.world.advance(2)
        self.maybe(self.pick([self.edit_spec, self.delete]))

    def restart(self):
        self.kill()
        self.maybe(self.edit_spec)

    def lose_patch(self):
        self.name = f"new{self.revision}"
        fault = self.pick(["fail", "fail", "lose response", None])
        if fault:
            self.leader().suffer(f"{fault}: write status", self.random.uniform(0.5, 6))
        self.maybe(self.stall)
        self.create(parts=["plain"], noting="patch")
        self.wait_for("write status" if fault else "handler")
        self.world.advance(0.1) if fault else self.depose()
        self.edit_status()
        self.maybe(self.delete)
        self.world.advance(7)
        self.delete("Background")

    def outlast_run(self):
        self.world.work["first", self.name] = self.pick([TIMEOUT - 1, TIMEOUT + 4, TIMEOUT + 14])
        self.create() or self.pick([self.edit_spec, self.edit_spec, self.delete])()
        self.wait_for("thread")
        self.pick([self.depose, self.stop, self.edit_spec])()
        self.world.advance(TIMEOUT + 2)

    def take_over(self):
        self.settled_widget()
        for pod in self.world.pods:
            if pod not in self.oracle.leaders():
                pod.suffer("stall: widgets", self.pick([8, 25]))
        self.pick([self.edit_spec, self.delete, self.delete])()
        self.world.advance(1)
        self.maybe(self.create)
        self.pick([self.stop, self.stop, self.restart, self.depose])()
        self.world.advance(5)

    def outdate_cache(self):
        """Keep a cache from seeing what a run has written or received, and cause another run."""
        self.settled_widget()
        pod = self.leader()
        self.edit_spec(parts=list(PARTS), noting=self.pick(["request", "request", "patch"]))
        self.wait_for("handler")
        pod.suffer("stall: widgets", 5)
        match self.pick(["response", "list", "other watch" if self.world.has_audit else "list"]):
            case "response":
                pod.suffer("lose response: write status", 1)
            case "list":
                pod.suffer("slow response: list owner", 1)
                pod.process.cluster.faults.watch("widgets").error(410)
                self.edit_extra()
            case "other watch":
                self.name = self.pick([self.name, "restored"])
                self.create(finalizers=[f"example.com/{pod.operator}"])  # adding it would need a current version
                self.world.advance(1)
                self.edit_spec()
        self.world.advance(2)
        pod.loop.call_soon(pod.process.operator.trigger, WIDGETS, self.name)

    def withdraw_version(self):
        self.settled_widget()
        plural, (old,) = self.pick(["widgets", "plans"]), CRD["spec"]["versions"]
        self.offer(
            plural,
            [
                {**old, "served": False},
                {**old, "name": "v2", "served": self.pick([True, True, False]), "storage": False},
            ],
        )
        self.world.advance(self.pick([1, 10]))
        self.maybe(self.kill)
        self.world.advance(3)
        self.offer(plural, [old])
        self.world.advance(self.pick([1, 30]))

    def delete_unseen(self):
        """Delete a widget, and let the events of its children arrive first."""
        self.settled_widget()
        for pod in self.world.pods:
            pod.suffer("stall: widgets", 6)
        self.delete(self.pick(["Background", "Foreground"]))
        self.remove_finalizers()
        self.world.advance(6)

    def inherit(self):
        """Let a new widget take over the orphans of one with the same name."""
        self.settled_widget()
        self.delete("Orphan")
        self.world.pause_collector(False)
        self.world.advance(3)
        self.maybe(self.stall)
        self.create()

    def race_anything(self):
        for _ in range(2):
            self.leader().suffer(f"{self.pick(FAULTS)}: {self.pick(REQUESTS)}", self.random.uniform(1, 6))
        self.maybe(self.stall)
        edits = [self.edit_spec, self.edit_extra, self.edit_status, self.delete]
        self.create() or self.pick(edits)()
        for _ in range(2):
            self.wait_for(*POINTS)
            self.pick([*edits, self.restart, self.depose, self.stop])()

    def free_names(self):
        """Delete the foreign objects for which handlers get `AlreadyOwned`, so that all must succeed."""
        for name in sorted(self.oracle.foreign_names()):
            widget = self.oracle.objects.get(name.partition("-")[0])
            if widget and (is_going(widget) or not widget["spec"].get("adopt")):
                plural = self.world.plurals[name.rpartition("-")[2]]
                self.oracle.allow_deletion(name)
                self.store.delete(self.world.endpoint(plural), name, namespace_of(plural), DeleteOptions())
                self.world.advance(20)

    # Steps

    def maybe(self, step):
        if self.random.random() < 0.5:
            step()

    def wait_for(self, *points):
        self.world.advance(3, until=self.pick(points))

    def settled_widget(self):
        if self.create():
            self.world.advance(2)

    def spec(self, **given):
        self.revision += 1
        adopt = self.pick([None, None, None, True, self.world.second_operator == "anonymous"])
        return {
            "revision": self.revision,
            "parts": self.random.sample(PARTS, self.random.randint(1, 3)),
            "adopt": adopt,
            "cleanup": self.pick(["nothing", "apply", "sync", "prune"]),
            "noting": self.pick(["nothing", "nothing", "patch", "request"]),
            **given,
        }

    def create(self, parts=PARTS, finalizers=(), **given):
        """Create the widget unless it exists, and return whether it is new."""
        if self.name in self.oracle.objects:
            return False
        spec = self.spec(parts=list(parts), **given)
        meta = {"name": self.name, "labels": {"app": "shop"}, "finalizers": list(finalizers)}
        body = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": meta, "spec": spec}
        self.store.create(self.world.endpoint("widgets"), body)
        return True

    def patch(self, patch):
        if self.name in self.oracle.objects:
            options = Options(manager="user", subresource="status" if "status" in patch else "")
            self.store.patch(self.world.endpoint("widgets"), self.name, None, patch, "merge", options)

    def edit_spec(self, **given):
        self.patch({"spec": self.spec(**given)})

    def edit_extra(self):
        self.revision += 1
        extra, place = {"extra": self.pick([None, *[str(self.revision)] * 3])}, self.pick(["labels", "annotations", ""])
        self.patch({"metadata": {place: extra}} if place else {"status": extra})

    def edit_status(self):
        self.revision += 1
        self.patch({"status": {"note": f"user {self.revision}", "size": self.pick([1, "invalid"])}})

    def remove_finalizers(self):
        self.world.pause_collector(False)
        self.patch({"metadata": {"finalizers": None}})

    def delete(self, propagation=None):
        if self.name in self.oracle.objects:
            propagation = propagation or self.pick(["Background", "Foreground", "Orphan"])
            self.maybe(lambda: self.world.pause_collector(True))
            self.oracle.log(f"a user deletes {self.name}: {propagation}")
            if propagation != "Orphan":
                self.oracle.cancel_orphaning(self.name)
            self.store.delete(self.world.endpoint("widgets"), self.name, None, DeleteOptions(propagation=propagation))

    def leader(self):
        return (self.oracle.leaders() or self.world.pods)[self.pick([0, 0, 0, -1])]

    def stall(self):
        if self.world.second_operator != "anonymous":
            pod = self.leader()
            for watch in self.random.sample(["widgets", "children", "app"], 2):
                pod.suffer(f"stall: {watch}", self.random.uniform(1, 8))

    def offer(self, plural, versions):
        self.oracle.log(f"{plural} are served in {[one['name'] for one in versions if one['served']]}")
        patch = {"spec": {"versions": versions}}
        self.store.patch(self.store.endpoint_of(CRD), f"{plural}.example.com", None, patch, "merge", Options())

    def kill(self):
        self.leader().exit("is killed")

    def stop(self):
        pod = self.leader()
        self.oracle.log(f"{pod.name} is asked to stop")
        self.oracle.interrupted(pod)
        pod.process.operator.stop()

    def depose(self):
        """Take the leadership away, so that the same process may get it back."""
        pod = self.leader()
        self.oracle.interrupted(pod)
        if self.world.has_election and pod.operator == "first":
            pod.suffer("fail: write lease", self.pick([12, 12, 20]))
        elif pod.process.operator.is_ready:
            self.oracle.log(f"{pod.name} loses leadership")
            self.oracle.standbys.add(pod)
            pod.loop.call_soon(pod.process.operator.lose_lead)
            self.world.advance(self.pick([0.1, 1]))
            self.oracle.log(f"{pod.name} gains leadership")
            self.oracle.standbys.remove(pod)
            pod.loop.call_soon(pod.process.operator.gain_lead)
