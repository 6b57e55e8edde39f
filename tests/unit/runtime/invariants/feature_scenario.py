"""Play a random sequence of episodes against the operator of feature_handlers.py, in the manner of scenario.py."""

import copy
import types

from opkit._apiserver.writes.options import DeleteOptions, Options
from tests.unit.runtime.invariants.feature_handlers import (
    GRACE,
    PARTS,
    Service,
    child,
    manifest,
    namespaced_crd,
    registry_of,
)
from tests.unit.runtime.invariants.feature_oracle import FeatureOracle, name_of, uid_of
from tests.unit.runtime.invariants.oracle import is_going
from tests.unit.runtime.invariants.scenario import FAULTS, Scenario
from tests.unit.runtime.invariants.world import World

WIDGETS, GADGETS, SECRETS = ["red", "blue", "green"], ["gadget1", "gadget2"], ["secret1", "secret2"]
SERVICE_FAULTS = ["throttle", "reject", "fail before", "fail after", "hang"]
EXTERNAL = ["write owner", "write status", "get owner"]
PROTECTION = ["write gadget", "write secret", "list owner", "list gadget"]
CHILDREN = ["write child", "delete child", "list child", "write anchor", "get anchor", "delete anchor"]


def around(requests):
    return [*requests, *(f"{one} done" for one in requests)]


class FeatureWorld(World):
    oracle_type = FeatureOracle
    registry_of = staticmethod(registry_of)
    manifests = (
        *map(namespaced_crd, ["Widget", "Gadget"]),
        *(manifest("Namespace", None, name) for name in ("home", "vault", "east", "west")),
    )
    second_operators = (None,)
    roles = types.MappingProxyType(
        {**World.roles, "gadgets": "gadget", "secrets": "secret", "controllerrevisions": "anchor"}
    )

    def __init__(self, seed):
        self.is_plain = seed % 3 == 0
        self.service = Service(self)
        super().__init__(seed)


class FeatureScenario(Scenario):
    def play(self):
        episodes = [self.race_creation, self.race_cleanup, self.throttle, self.copy_widget, self.race_release]
        episodes += [self.delete_used, self.edit_while_down, self.race_deletion, self.race_deletion, self.meet_foreign]
        episodes += [self.take_over] * self.world.has_election
        for episode in self.random.sample(episodes, 7):
            self.name = self.pick(WIDGETS)
            self.oracle.log(f"--- {episode.__name__} with {self.name}")
            self.create_referenced()
            episode()
            self.world.advance(self.pick([0.3, 2, GRACE + 3]))
            self.world.pause_collector(False)
        self.oracle.log("--- no more faults")
        self.world.service.faults.clear()
        self.world.advance(40)
        self.repair()
        self.world.advance(70)
        self.reject_writes()
        if not self.oracle.violations:
            self.oracle.check_settled()

    # Episodes

    def race_creation(self):
        self.world.service.faults = self.random.sample(SERVICE_FAULTS, self.pick([0, 1, 2]))
        self.maybe(lambda: self.disturb(EXTERNAL))
        if not self.create():
            self.lose_resource()
        for _ in range(2):
            self.wait_for(*around(EXTERNAL), "find", "create", *["create done"] * 3)
            self.pick([self.interrupt, self.interrupt, self.edit_spec, self.delete])()

    def race_cleanup(self):
        self.world.service.faults = [self.pick(["fail after", "hang"]), "throttle"]
        self.create()
        self.wait_for("create done", "write child")
        self.delete()
        self.wait_for("find", "destroy")
        self.maybe(self.interrupt)

    def throttle(self):
        self.world.service.faults = ["throttle"] * self.pick([1, 2])
        self.maybe(lambda: self.disturb(PROTECTION))
        for name in self.random.sample(WIDGETS, 3):
            self.name = name
            self.create() or self.pick([self.lose_resource, self.edit_spec, self.delete])()
            self.world.advance(self.pick([0.05, 0.2, 0.5]))

    def copy_widget(self):
        self.create()
        self.wait_for("create done", "write child")
        if original := self.oracle.objects.get(self.name):
            if self.pick([True, False]):  # as a restore from a backup does
                self.delete()
                self.world.advance(2)
            self.add(self.copy_of(original, self.pick([self.name, *WIDGETS])))

    def race_release(self):
        """Refer to an object again while its finalizer is being removed."""
        self.settled_widget()
        gadget = self.uses(self.name)
        referrer = self.pick([self.name, gadget])
        target = self.uses(referrer)
        self.maybe(lambda: self.disturb(PROTECTION))
        self.refer(referrer, None)
        self.wait_for(*around(PROTECTION))
        self.refer(referrer, target)
        self.maybe(self.interrupt)

    def delete_used(self):
        self.maybe(self.stall)
        self.create() or self.edit_spec()
        self.wait_for("handler")
        for name in self.random.sample(GADGETS + SECRETS, 3):
            self.remove(name, self.pick(["Background", "Foreground"]))
        self.world.service.faults = ["throttle"]
        self.maybe(self.delete)

    def edit_while_down(self):
        self.settled_widget()
        for pod in self.world.pods:
            pod.exit("is killed")
        self.pick([self.edit_spec, self.delete])()
        self.refer(self.pick(GADGETS), self.pick([None, *SECRETS]))

    def take_over(self):
        """Pass the leadership to a process whose cache lacks the newest reference and the newest resource."""
        for pod in self.world.pods:
            if pod not in self.oracle.leaders():
                pod.suffer(f"stall: {self.pick(['widgets', 'widgets', 'gadget'])}", 8)
        self.create() or self.lose_resource()
        self.refer(self.uses(self.name), self.pick(SECRETS))
        self.world.advance(1)
        self.stop()
        self.world.advance(3)

    def race_deletion(self):
        self.maybe(self.settled_widget)
        self.maybe(lambda: self.disturb(CHILDREN))
        self.create() or self.edit_spec()
        self.wait_for("get owner done", *around(CHILDREN))
        self.delete(self.pick(["Orphan", None]))
        self.wait_for(*around(CHILDREN))
        self.maybe(lambda: self.world.pause_collector(False))
        self.maybe(self.interrupt)

    def meet_foreign(self):
        self.maybe(self.settled_widget)
        self.maybe(self.stall)
        if self.pick([True, False]):
            self.create() or self.edit_spec()
            self.wait_for("write child", "delete child", "get child done")
        for part in self.random.sample(list(PARTS), 2):
            if original := self.oracle.objects.get(f"{self.name}-{part}"):
                name = self.pick([name_of(original), f"{self.name}-copy{part}"])
                self.remove(name)
                self.add(self.copy_of(original, name))
            else:
                self.add(child(self.name, part))
        self.create() or self.edit_spec()
        self.world.advance(2)
        self.maybe(self.delete)

    def repair(self):
        """Do what the errors ask of a user: resolve unknown outcomes and restores, and free the names."""
        for widget in self.oracle.all("Widget"):
            self.name, external_record = (
                name_of(widget),
                widget["metadata"].get("annotations", {}).get("opkit/external-id", ""),
            )
            is_restored = external_record and not external_record.startswith(uid_of(widget))
            is_unresolved = external_record and not widget["spec"]["find"]
            if (is_restored or is_unresolved) and "id" not in widget.get("status", {}):
                ids = self.world.service.ids_of(uid_of(widget))
                if ids:
                    self.patch({"metadata": {"annotations": {"opkit/owns-id": uid_of(widget)}}})
                self.patch(
                    {"status": {"id": ids[0]}} if ids else {"metadata": {"annotations": {"opkit/external-id": None}}}
                )
        for one in self.oracle.foreign():
            self.remove(name_of(one))

    def reject_writes(self):
        rejecting, other = self.random.sample(["east", "west"], 2)
        self.oracle.log(f"--- {rejecting} rejects writes")
        self.world.read_only.add(rejecting)
        self.name = self.pick(WIDGETS)
        self.edit_spec(uses=self.uses(self.name))
        self.world.advance(12)
        self.oracle.check_children("13.30", [other])
        self.world.read_only.clear()
        self.world.advance(20)

    # Steps

    def disturb(self, requests):
        self.leader().suffer(f"{self.pick(FAULTS)}: {self.pick(requests)}", self.random.uniform(1, 5))
        self.maybe(self.stall)

    def stall(self):
        pod = self.leader()
        for watch in self.random.sample(["widgets", "children", "gadget", "secret", "anchor"], 2):
            pod.suffer(f"stall: {watch}", self.random.uniform(1, 8))

    def interrupt(self):
        self.pick([self.restart, self.restart, self.depose, self.stop])()

    def lose_resource(self):
        if key := self.oracle.objects[self.name].get("status", {}).get("id"):
            self.oracle.log(f"the service loses {key}")
            self.world.service.live.pop(key, None)
        self.edit_spec()

    def spec(self, **given):
        self.revision += 1
        parts = self.random.sample(list(PARTS), self.random.randint(1, 4))
        return {"revision": self.revision, "parts": parts, "uses": self.pick(GADGETS), **given}

    def create(self):
        spec = self.spec(account=self.pick(["main", "main", "other"]), find=self.random.random() < 0.8)
        return self.add(manifest("Widget", "home", self.name, spec=spec))

    def create_referenced(self):
        for gadget, secret in zip(GADGETS, SECRETS, strict=True):
            self.add(manifest("Secret", "vault", secret))
            self.add(manifest("Gadget", "home", gadget, spec={"uses": self.pick(SECRETS)}))

    def copy_of(self, body, name):
        meta = {key: value for key, value in body["metadata"].items() if key in ("namespace", "labels", "annotations")}
        return copy.deepcopy({**body, "metadata": {**meta, "name": name}})

    def uses(self, name):
        return self.oracle.objects.get(name, {}).get("spec", {}).get("uses")

    def refer(self, name, target):
        if name:
            self.patch({"spec": {"uses": target}}, name)

    def add(self, body):
        """Create an object unless it exists, and return whether it is new."""
        if is_new := name_of(body) not in self.oracle.objects:
            namespace = body["metadata"].get("namespace")
            self.store.create(self.store.endpoint_of(body), body, namespace, Options(manager="user"))
        return is_new

    def address(self, name):
        body = self.oracle.objects[name]
        return self.store.endpoint_of(body), name, body["metadata"].get("namespace")

    def patch(self, patch, name=None):
        if (name := name or self.name) in self.oracle.objects:
            options = Options(manager="user", subresource="status" if "status" in patch else "")
            self.store.patch(*self.address(name), patch, "merge", options)

    def remove(self, name, propagation="Background"):
        if not is_going(self.oracle.objects.get(name)):
            self.oracle.log(f"a user deletes {name}: {propagation}")
            self.store.delete(*self.address(name), DeleteOptions(propagation=propagation))

    def delete(self, propagation=None):
        self.maybe(lambda: self.world.pause_collector(True))
        self.remove(self.name, propagation or self.pick(["Background", "Foreground", "Orphan"]))
