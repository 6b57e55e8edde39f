"""Copy, restore, replace and delete widgets that have buckets, while lists fail and the operator restarts."""

import contextlib
import copy
import itertools
import re

from tests.unit.runtime.invariants.feature_handlers import manifest
from tests.unit.runtime.invariants.feature_oracle import name_of, uid_of
from tests.unit.runtime.invariants.restore_bucket_handlers import registry_of
from tests.unit.runtime.invariants.restore_bucket_oracle import MARK, BucketOracle
from tests.unit.runtime.invariants.restore_clients import Clients, exported
from tests.unit.runtime.invariants.restore_oracle import key_of
from tests.unit.runtime.invariants.restore_world import RestoreWorld

BYSTANDERS = 12
"""Enough other widgets for opkit to continue its last list with a watch."""
SETTLE_SECONDS = 150
"""Longer than a failure of lists, the backoff after it, and the wait for a late status."""
COMMAND = re.compile(
    r"`kubectl annotate widgets\.example\.com (?P<name>\S+) -n (?P<namespace>\S+) "
    r"(?P<annotation>[^\s=]+)(?:-|=(?P<value>\S+) --overwrite)(?: --field-manager=(?P<manager>\S+))?`"
)


class BucketWorld(RestoreWorld):
    oracle_type = BucketOracle
    registry_of = staticmethod(registry_of)

    def __init__(self, seed):
        self.has_bystanders = seed % 3 == 1
        super().__init__(seed)


class BucketScenario(Clients):
    """Act as the users and tools of a cluster. Each episode follows the widgets of one bucket until they are gone."""

    def __init__(self, world):
        super().__init__(world)
        self.numbers = itertools.count()

    def play(self):
        for _ in range(BYSTANDERS if self.world.has_bystanders else 0):
            self.create_widget("east")
        episodes = [self.edit_original, self.restore_original, self.copy_original, self.copy_from_other_cluster]
        self.random.shuffle(episodes)
        for episode in episodes:
            self.oracle.log(f"--- {episode.__name__}")
            self.delete_all(episode())
            if self.oracle.violations:
                return

    # Episodes, which return the keys of their widgets

    def edit_original(self):
        return self.edit([key_of(self.create_original())])

    def restore_original(self):
        original = self.create_original()
        self.maybe(self.world.stop_operator)
        self.lose(key_of(original))
        return self.edit([self.restore(original, namespace) for namespace in ["home", *self.some(["away"])]])

    def copy_original(self):
        original = self.create_original()
        copies = [self.restore(original, namespace) for namespace in ["away", *self.some(["east"])]]
        keys = self.edit([key_of(original), *copies])
        self.maybe(lambda: self.lose(keys.pop(0)), 0.2)
        return keys

    def copy_from_other_cluster(self):
        with contextlib.closing(BucketWorld(self.random.getrandbits(32))) as other_world:
            other_cluster = BucketScenario(other_world)
            other_cluster.numbers = self.numbers
            original = other_cluster.create_original()
            self.oracle.buckets.update(other_world.oracle.buckets)
        namespaces = self.pick([["home"], ["home"], ["away"], ["home", "away"]])
        return self.edit([self.restore(original, namespace) for namespace in namespaces])

    # Edits of one widget

    def replace(self, key):
        body = self.manifest_of(key)
        # Only with its finalizer does a widget outlast a deletion while the operator is stopped.
        finalizers = self.objects[key]["metadata"].get("finalizers", [])
        self.maybe(lambda: body["metadata"].update(finalizers=finalizers))
        self.kubectl_replace(body)

    def sync(self, key):
        self.flux_apply(self.manifest_of(key))

    def mark(self, key):
        self.annotate(key, MARK, uid_of(self.objects[key]), "handover")

    def follow_event(self, key):
        """Run the command in a widget's last Warning that has one, which must give it the right to its bucket."""
        revision = self.objects[key]["spec"]["revision"]
        self.patch(key, {"spec": {"revision": revision + 1}})  # a late status triggers no run, and so no Event
        self.settle()
        widget = self.oracle.history_of(key)
        commands = [command for message in widget.warnings for command in COMMAND.finditer(message)]
        if commands:
            command = commands[-1]
            target = f"{command['namespace']}/{command['name']}"
            self.maybe(self.world.stop_operator, 0.3)
            self.annotate(target, command["annotation"], command["value"], command["manager"] or "kubectl-annotate")
        has_right = widget.bucket in widget.must_delete
        self.oracle.require(has_right or widget.may_lack_event, f"no Event gives {key} the right to its bucket")

    # Steps

    def create_widget(self, namespace):
        spec = {"revision": 0, "readsStatus": self.random.random() < 0.3}
        body = manifest("Widget", namespace, f"shop{next(self.numbers)}", spec=spec)
        self.create(body, "kubectl-client-side-apply")
        return key_of(body)

    def create_original(self):
        key = self.create_widget("home")
        self.settle()
        self.use_list()
        return self.objects[key]

    def use_list(self):
        """Delete a new bystander, so that the operator has a list that lacks the next changes."""
        if self.world.has_bystanders and self.world.pods:
            key = self.create_widget("east")
            self.world.advance(1)
            self.delete(key)
            self.world.advance(1)

    def restore(self, original, namespace):
        """Create a widget from a backup, with an early or a late status, and return its key."""
        body = exported(original, [])
        body["metadata"]["namespace"] = namespace
        key = key_of(body)
        self.maybe(lambda: body["metadata"].setdefault("annotations", {}).update({MARK: uid_of(original)}), 0.3)
        self.maybe(self.world.stop_operator, 0.4)
        self.create(body, self.pick(["kubectl-create", "restore"]))
        self.world.advance(self.pick([0, 0, self.random.uniform(0, 0.4), 5]))
        self.patch(key, {"status": original.get("status")}, "kubectl-patch", "status")
        self.maybe(lambda: self.sync(key))
        return key

    def edit(self, keys):
        for _ in range(self.random.randint(1, 2 * len(keys))):
            self.disturb()
            self.pick([self.replace, self.replace, self.sync, self.sync, self.mark])(self.pick(keys))
        return keys

    def delete_all(self, keys):
        self.random.shuffle(keys)
        for key in keys:
            if self.random.random() < 0.35:
                self.follow_event(key)
            if self.random.random() < 0.2:
                self.sync(key)
            self.disturb()
            self.maybe(self.fail_lists)
            self.delete(key, self.pick(["Background", "Foreground"]))
            self.disturb()
            self.maybe(self.settle, 0.7)
        self.settle()

    def disturb(self):
        world = self.world
        self.maybe(self.pick([world.stop_operator, world.start_operator, self.fail_lists, self.stall, self.use_list]))
        world.advance(self.pick([0, 0, self.random.uniform(0, 0.4), 5]))

    def fail_lists(self):
        self.world.start_operator()
        self.world.advance(self.pick([0, 1, 1]))  # without a pause, the list at startup fails too
        status = self.pick([403, 404, 500])
        seconds = self.pick([2, 10, 45])
        for verb in ["list", *self.some(["watch"])]:
            self.world.pods[0].suffer(f"{status}: {verb} owner", seconds)

    def stall(self):
        for pod in self.world.pods:
            pod.suffer("stall: widgets", self.random.uniform(1, 4))

    def settle(self):
        self.world.start_operator()
        self.world.advance(SETTLE_SECONDS)
        self.oracle.check_settled()

    def lose(self, key):
        self.patch(key, {"metadata": {"finalizers": None}})
        self.delete(key)

    def annotate(self, key, annotation, value, client):
        self.patch(key, {"metadata": {"annotations": {annotation: value}}}, client)

    def manifest_of(self, key):
        """Return a widget as it is in Git, where its spec may have changed."""
        body = self.objects[key]
        spec = copy.deepcopy(body["spec"])
        spec["revision"] += self.pick([0, 1])
        return manifest("Widget", body["metadata"]["namespace"], name_of(body), spec=spec)
