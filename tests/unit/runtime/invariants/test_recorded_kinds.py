"""Check `"*"` with changing kinds, edited records and killed replicas, in virtual time."""

import collections
import itertools
import logging
import random
import sys

import pytest

import opkit
from opkit.testing import ReplicaGroup
from tests.support.sizes import seeds
from tests.unit.runtime.invariants.feature_handlers import namespaced_crd
from tests.unit.runtime.invariants.feature_oracle import name_of
from tests.unit.runtime.invariants.handlers import WIDGETS
from tests.unit.runtime.invariants.oracle import RECORD, is_going
from tests.unit.sharedqueue.group import Group

SEEDS = seeds(12)

KEY = f"{RECORD}shop"
KINDS = {
    "configmaps": ("v1", "ConfigMap"),
    "secrets": ("v1", "Secret"),
    "roles.rbac.authorization.k8s.io": ("rbac.authorization.k8s.io/v1", "Role"),
    "gadgets.example.com": ("example.com/v1", "Gadget"),
    "gizmos.example.com": ("example.com/v1", "Gizmo"),
}
FORGED = [*KINDS, "widgets.example.com", "namespaces", "missing.example.com", "ConfigMap", "cm", "*", "../x"]
GROUPS = ("left", "right")
LONGER_THAN_AN_UNUSED_WATCH = 610


def manifest(kind, name, namespace="default", **labels):
    meta = {"name": name, "namespace": namespace, "labels": labels}
    return {"apiVersion": KINDS[kind][0], "kind": KINDS[kind][1], "metadata": meta}


def listed_by(widget):
    """Return the group and the address of each child that a widget lists."""
    parts = widget["spec"]["parts"]
    return [(group, (kind, f"{name_of(widget)}-{group}", namespace)) for kind, group, namespace in parts]


def record_of(widget):
    return set(widget["metadata"].get("annotations", {}).get(KEY, "").split())


def operator(cross_namespace):
    registry = opkit.Registry()

    @opkit.references("*", of=WIDGETS, registry=registry)
    def target(spec):
        api_version, kind = KINDS[spec["target"]]
        return {"apiVersion": api_version, "kind": kind, "name": "target"}

    @opkit.reconcile(*WIDGETS, owns="*", cross_namespace=cross_namespace, registry=registry)
    async def reconcile(body, spec, cluster, secondary):
        found = secondary(KINDS[spec["target"]], "target")
        value = found.labels["value"] if found else "none"
        for group in GROUPS:
            children = [manifest(*address, value=value) for one, address in listed_by(body) if one == group]
            await cluster.sync(children, group=group)

    return registry


class Replicas(ReplicaGroup):
    def restart_some(self, chance):
        for replica in chance.choice([list(self), [self.leader or self[0]]]):
            replica.restart()


class WatcherAndWorkers(Group):
    """Run the handlers in two workers, which have no cache."""

    def __init__(self, registry, settings, seed):
        super().__init__(registry, settings, seed=seed)
        self.worker_settings = settings
        for verb in ("get", "list", "patch", "delete"):
            self.fail(verb).delay(0.02, n=sys.maxsize)  # so that a step can interrupt a run
        for name in "ab":
            self.start(name, settings=settings)

    def restart_some(self, chance):
        for name in chance.sample(["a", "b", "watcher"], chance.randint(1, 3)):
            if name == "watcher":
                self.restart(kill=True)
            else:
                self.processes[name].kill()
                self.start(name, settings=self.worker_settings)


def start(mode, registry, seed):
    settings = opkit.Settings()
    settings.name = "shop"
    settings.retry = opkit.Retry(maximum=8)
    if mode == "workers":
        return WatcherAndWorkers(registry, settings, seed)
    if mode != "alone":
        settings.leader_election.mode = "sharded" if mode == "shards" else "single"
    if mode == "shared queue":
        settings.queue.strategy = opkit.shared_queue.memory()
    return Replicas(registry, 1 if mode == "alone" else 2, settings, seed)


class History:
    """Play rounds of random steps. Check each write as it is stored, and the whole state after each round."""

    def __init__(self, group, seed, cross_namespace):
        self.group = group
        self.random = random.Random(seed)
        self.pick = self.random.choice
        self.namespaces = ["default", "east"] if cross_namespace else ["default"]
        self.numbers = itertools.count()
        self.trace, self.violations = [], []
        self.widgets = {}  # by name
        self.children = {}  # by address
        self.foreign = set()  # the addresses of objects that only this test may change
        self.orphaned = set()  # the names of widgets
        self.deletable = set()  # the addresses that were unlisted at some time in this round
        self.erased = collections.defaultdict(set)  # by widget: the kinds that an edit in this round left unrecorded
        self.forged = collections.defaultdict(set)  # by widget: the names added to its record, and the kinds of copies

    def play(self):
        self.group.store._storage._subscribers.insert(0, self.on_commit)  # before the garbage collector
        self.group.add("namespaces", "east")
        for kind in ("Widget", "Gadget", "Gizmo"):
            self.group.add(namespaced_crd(kind))
        for kind, namespace in itertools.product(KINDS, self.namespaces):
            self.add_foreign(kind, manifest(kind, "plain", namespace))
            self.add_foreign(kind, manifest(kind, "labeled", namespace, **{"opkit/group": "left"}))
        steps = [*[self.edit_spec] * 4, *[self.edit_target, self.edit_record, self.kill] * 2]
        steps += [self.damage_child, self.copy_child, self.delete_widget]
        for _ in range(6):
            while len(self.live_widgets()) < 2:
                self.group.add("widgets", f"w{next(self.numbers)}", spec=self.spec())
            for step in self.random.choices(steps, k=self.random.randint(1, 5)):
                if widgets := self.live_widgets():
                    self.log(step.__name__)
                    step(self.pick(widgets))
                    self.group.advance(self.pick([0, 0, self.random.uniform(0, 0.3), 3]))
            self.group.advance(LONGER_THAN_AN_UNUSED_WATCH if self.random.random() < 0.1 else 100)
            self.check_settled()
            if self.violations:
                return

    # Steps

    def live_widgets(self):
        return [one for one in self.widgets.values() if not is_going(one)]

    def spec(self):
        kinds = self.random.sample(list(KINDS), self.random.randint(0, 3))
        parts = [[kind, self.pick(GROUPS), self.pick(self.namespaces)] for kind in kinds]
        return {"parts": parts, "target": self.pick(list(KINDS))}

    def add_foreign(self, kind, body):
        self.group.add(body)
        self.foreign.add((kind, name_of(body), body["metadata"]["namespace"]))

    def edit_spec(self, widget):
        self.group.modify(("widgets", name_of(widget)), {"spec": self.spec()})

    def edit_target(self, widget):
        kind, value = widget["spec"]["target"], str(next(self.numbers))
        if not self.group.exists(kind, "target"):
            self.group.add(manifest(kind, "target", value=value))
        elif self.random.random() < 0.7:
            self.group.modify((kind, "target"), {"metadata": {"labels": {"value": value}}})
        else:
            self.group.delete((kind, "target"))

    def edit_record(self, widget):
        """Remove a widget's record, copy that of another, or forge one."""
        record = self.pick([(), record_of(self.pick(self.live_widgets())), self.random.sample(FORGED, 5)])
        self.erased[name_of(widget)] |= record_of(widget) - set(record)
        self.forged[name_of(widget)] |= set(record) - record_of(widget)
        annotations = {KEY: " ".join(sorted(record)) or None}
        self.group.modify(("widgets", name_of(widget)), {"metadata": {"annotations": annotations}})

    def kill(self, widget):
        self.group.restart_some(self.random)

    def damage_child(self, widget):
        for address in self.some_children_of(widget):
            if self.random.random() < 0.5:
                self.deletable.add(address)
                self.group.delete(address)
            else:
                label = self.pick([{"value": "drifted"}, {"opkit/group": None}])
                self.group.modify(address, {"metadata": {"labels": label}})

    def copy_child(self, widget):
        for kind, name, namespace in self.some_children_of(widget):
            original = self.children[kind, name, namespace]["metadata"]
            body = manifest(kind, f"copy{next(self.numbers)}", namespace, **original["labels"])
            body["metadata"]["annotations"] = original.get("annotations", {})
            self.add_foreign(kind, body)
            self.forged[name_of(widget)].add(kind)  # a copy has the marks of a child

    def delete_widget(self, widget):
        propagation = self.pick(["background", "foreground", "orphan"])
        if propagation == "orphan":
            self.orphaned.add(name_of(widget))
        kept = self.children if propagation == "orphan" else ()  # not those that a run creates afterward
        self.deletable.update(address for _, address in listed_by(widget) if address not in kept)
        self.group.delete(("widgets", name_of(widget)), propagation=propagation)

    def some_children_of(self, widget):
        existing = [address for _, address in listed_by(widget) if address in self.children]
        return self.random.sample(existing, min(len(existing), 1))

    # Checks

    def log(self, line):
        if not self.violations:
            self.trace.append(f"{self.group.now:8.2f}  {line}")

    def check(self, holds, message):
        if not holds:
            self.log(f"VIOLATION: {message}")
            self.violations.append(message)

    def on_commit(self, commit):
        kind = ".".join(filter(None, (commit.key[1], commit.key[0])))
        if kind not in KINDS and kind != "widgets.example.com":
            return
        body = self.group.store.kind_at(commit.key).preferred.decode(commit.record)
        name, meta, is_gone = name_of(body), body["metadata"], commit.body is None
        address = (kind, name, meta["namespace"])
        shown = [meta.get("labels", {}).get("value"), body.get("spec"), sorted(record_of(body)), meta.get("finalizers")]
        self.log(f"{address}: {'deleted' if is_gone else [one for one in shown if one]}")
        self.check(address not in self.foreign, f"the foreign {address} is changed or deleted")
        if kind not in KINDS:
            self.on_widget(name, None if is_gone else body)
        elif is_gone and self.children.pop(address, None):
            self.check(address in self.deletable, f"the listed {address} is deleted")
        elif not is_gone and name.endswith(GROUPS):
            self.children[address] = body
        for child in self.children:
            if not is_going(widget := self.widgets.get(owner := child[1].partition("-")[0])):
                self.check(child[0] in record_of(widget) | self.erased[owner], f"the kind of {child} is not recorded")

    def on_widget(self, name, new):
        old = self.widgets.pop(name, None)
        if new:
            self.widgets[name] = new
        if old and new:
            self.deletable |= {one for _, one in listed_by(old)} - {one for _, one in listed_by(new)}

    def check_settled(self):
        wanted = {}
        for name, widget in self.widgets.items():
            self.check(not is_going(widget), f"the deletion of {name} hangs")
            target = (widget["spec"]["target"], "target")
            value = self.group.get(*target).labels["value"] if self.group.exists(*target) else "none"
            wanted |= {address: value for _, address in listed_by(widget)}
            kinds = {kind for kind, _, _ in widget["spec"]["parts"]}
            is_right = kinds <= record_of(widget) <= kinds | self.forged[name]
            self.check(is_right, f"{name} records {record_of(widget)} instead of {kinds}")
        for address in sorted(self.children.keys() - wanted.keys()):
            # Nothing tells a new process of a kind that is neither listed nor recorded.
            owner = address[1].partition("-")[0]
            self.check(owner in self.orphaned or address[0] in self.erased[owner], f"{address} is never deleted")
            self.deletable.add(address)
            self.group.delete(address)
        found = {address: child["metadata"]["labels"]["value"] for address, child in self.children.items()}
        self.check(found == wanted, f"the children are {found} instead of {wanted}")
        self.deletable.clear()
        self.erased.clear()
        self.log("--- settled")


@pytest.mark.rule("13.36", "13.37", "13.39")
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("mode", ["alone", "leader", "shards", "shared queue", "workers"])
@pytest.mark.full(keep=5)
def test_children_follow_changing_kinds_whatever_the_record_says(mode, seed, caplog):
    caplog.set_level(logging.CRITICAL, "opkit")  # the trace says more, and failed runs are expected
    cross_namespace = seed % 2 == 0
    with start(mode, operator(cross_namespace), seed) as group:
        history = History(group, seed, cross_namespace)
        history.play()
        if violations := history.violations:
            pytest.fail("\n".join([f"seed {seed}: {violations[0]}", *history.trace]), pytrace=False)
