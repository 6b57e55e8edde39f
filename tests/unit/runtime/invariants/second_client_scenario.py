"""Give the operator tasks, and let a second client edit the same lists and maps at random points of each run."""

import copy

from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._core.api.patches import patch_of
from tests.unit.runtime.invariants.oracle import is_going
from tests.unit.runtime.invariants.scenario import FAULTS, Scenario
from tests.unit.runtime.invariants.second_client_handlers import crd, owner_reference, registry_of, value_at
from tests.unit.runtime.invariants.second_client_oracle import (
    MAPS,
    PATHS,
    SHARED_PATHS,
    SecondClientOracle,
    entries,
    name_of,
)
from tests.unit.runtime.invariants.world import World

WRITES = ["write owner", "write status"]
REQUESTS = [*WRITES, "get owner"]

# Fewer than the ten after which a finalizer gives up its patch.
CONTESTED_RUNS = 7


class SecondClientWorld(World):
    """Run one process, which is never killed. Any 24 consecutive seeds cover all forms of the operator."""

    oracle_type = SecondClientOracle
    registry_of = staticmethod(registry_of)
    election_probability = 0
    second_operators = (None,)

    def __init__(self, seed):
        self.style = ("dict", "model", "edit_status")[seed % 3]
        self.has_subresource = seed % 2 == 0
        self.error_condition = "Ready" if seed // 2 % 2 else None
        self.sets_conditions = seed // 4 % 2 == 0
        self.manifests = (crd(self.has_subresource),)
        super().__init__(seed)
        self.oracle.log(f"{self.style=}, {self.has_subresource=}, {self.error_condition=}, {self.sets_conditions=}")
        self.pause_collector(True)  # the owner references name no real objects


def item_for(path, name, value):
    match path:
        case "metadata.finalizers":
            return f"{name}.example.com/hold"
        case "metadata.ownerReferences":
            return owner_reference(name, value)
        case "status.conditions":
            return {"type": name, "status": "True", "reason": "Edited", "message": value}
    return {"name": name, "value": value}


class SecondClientScenario(Scenario):
    """Act as a client that always edits the newest state, so that only the operator can undo a change."""

    def play(self):
        episodes = [self.edit_before, self.edit_during, self.edit_between_requests, self.edit_in_outage]
        episodes += [self.edit_after_lost_response, self.edit_in_standby, self.edit_among_faults]
        episodes += [self.beat_steadily]
        for self.name in ("red", "blue"):
            self.create_widget()
            for begin in [self.assign_task] * 3 + [self.begin_deletion]:
                episode = self.pick(episodes)
                self.oracle.log(f"--- {episode.__name__} with {begin.__name__} for {self.name}")
                self.maybe(self.stall)
                episode(begin)
                if begin == self.begin_deletion or self.random.random() < 0.7:
                    self.world.advance(60)
                    self.oracle.check_settled()

    # Episodes

    def edit_before(self, begin):
        self.leader().suffer("slow response: get owner", 1)
        begin()
        self.world.advance(0.005)  # the watch event is on its way
        self.edit()

    def edit_during(self, begin):
        begin()
        for _ in range(self.pick([1, 1, 3])):
            self.wait_for_handler()
            self.edit()

    def edit_between_requests(self, begin):
        begin()
        self.wait_for_handler()
        for _ in range(self.pick([1, 2, 4])):
            self.world.advance(1, until=self.pick(self.served(REQUESTS)) + self.pick(["", " done"]))
            self.edit()

    def edit_in_outage(self, begin):
        begin()
        self.wait_for_handler()
        for request in self.pick([REQUESTS, WRITES, [self.pick(self.served(WRITES))]]):
            self.leader().suffer(f"fail: {request}", 4)
        self.world.advance(2)
        self.edit()
        self.world.advance(2)
        self.wait_for("get owner done")
        self.maybe(self.edit)

    def edit_after_lost_response(self, begin):
        begin()
        self.wait_for_handler()
        request = self.pick(self.served(WRITES))
        self.leader().suffer(f"lose response: {request}", 1)
        self.wait_for(f"{request} done")
        self.edit()

    def edit_in_standby(self, begin):
        begin()
        self.wait_for_handler()
        self.depose()
        self.edit()

    def edit_among_faults(self, begin):
        for _ in range(2):
            self.leader().suffer(f"{self.pick(FAULTS)}: {self.pick(self.served(REQUESTS))}", self.random.uniform(1, 6))
        self.edit_between_requests(begin)

    def beat_steadily(self, begin):
        """Change an entry in each list during several runs, and expect the task to be done once that ends."""
        self.world.advance(60)  # earlier faults end
        self.beat()
        earlier_runs = len(self.oracle.runs)
        begin()
        for _ in range(400):
            self.world.advance(0.15)
            self.beat()
            is_done = not self.oracle.missing_paths(self.name) and not self.oracle.is_stuck(self.name)
            if is_done or len(self.oracle.runs) - earlier_runs >= CONTESTED_RUNS:
                break
        else:
            self.oracle.check(False, "7 (starved)", f"the handler of {self.name} is not called again after a conflict")
        self.world.advance(60)
        self.oracle.check_settled()

    # Steps

    def beat(self):
        self.revision += 1
        for paths in SHARED_PATHS.values():
            body = self.oracle.objects[self.name]
            lists = {}
            for path in [path for path in paths if not path.endswith(MAPS)]:
                items = [item for item in value_at(body, path) or () if name_of(item) != "user-agent"]
                lists[tuple(path.split("."))] = [*items, item_for(path, "user-agent", str(self.revision))]
            self.patch(patch_of(lists))

    def served(self, requests):
        return [request for request in requests if self.world.has_subresource or request != "write status"]

    def wait_for_handler(self):
        self.world.advance(10, until="handler")
        self.maybe(self.stall)

    def stall(self):
        self.leader().suffer("stall: widgets", self.random.uniform(0.5, 5))

    def task(self):
        self.revision += 1
        return {
            "task": f"operator-{self.revision}",
            "parts": self.random.sample(list(SHARED_PATHS), self.random.randint(1, 3)),
            "sendsRequest": self.random.random() < 0.3,
            "isRejectedOnce": self.random.random() < 0.2,
        }

    def create_widget(self):
        meta = {"name": self.name, "finalizers": ["example.com/keep-for-the-oracle"]}
        body = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": meta, "spec": self.task()}
        self.store.create(self.world.endpoint("widgets"), body)
        self.wait_for("write owner", "handler")
        self.edit()
        self.world.advance(5)

    def assign_task(self):
        self.patch({"spec": self.task()})

    def begin_deletion(self):
        self.store.delete(self.world.endpoint("widgets"), self.name, None, DeleteOptions())

    def patch(self, patch):
        subresource = "status" if "status" in patch and self.world.has_subresource else ""
        options = Options(manager="user", subresource=subresource)
        self.store.patch(self.world.endpoint("widgets"), self.name, None, patch, "merge", options)

    def edit(self):
        for path in self.random.sample(PATHS, self.pick([1, 2, 5])):
            body = self.oracle.objects[self.name]
            if path != "metadata.finalizers" or not is_going(body):
                patch = self.edited(body, path)
                for key in reversed(path.split(".")):
                    patch = {key: patch}
                self.patch(patch)

    def edited(self, body, path):
        """Return the value for a merge patch that adds, changes or removes one of this client's entries."""
        self.revision += 1
        known = [name for name, _ in entries(body, path, "user")]
        name = self.pick([f"user-{self.revision}", *known])
        value = self.pick([None, str(self.revision)]) if name in known else str(self.revision)
        if path.endswith(MAPS):
            return {name: value}
        items = [copy.deepcopy(item) for item in value_at(body, path) or () if name_of(item) != name]
        if value is not None:
            items.insert(self.random.randint(0, len(items)), item_for(path, name.partition(".")[0], value))
        return items
