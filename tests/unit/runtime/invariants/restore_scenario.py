"""Export, lose and restore the objects of the operator in restore_handlers.py, and reinstall that operator."""

import opkit
from opkit._apiserver.writes.options import Options
from tests.unit.runtime.invariants.feature_handlers import manifest
from tests.unit.runtime.invariants.feature_oracle import owner_of, uid_of
from tests.unit.runtime.invariants.oracle import is_going, owners
from tests.unit.runtime.invariants.restore_clients import OPTIONAL_PARTS, Clients, exported
from tests.unit.runtime.invariants.restore_handlers import CHILDREN, FIELDS, FINALIZER
from tests.unit.runtime.invariants.restore_oracle import (
    CLONE,
    CLONE_NAMESPACES,
    FOREIGN_FIELD,
    OTHER_WIDGET,
    OWNER,
    RELEASED,
    annotations,
    finalizers,
    is_kept,
    key_of,
)
from tests.unit.runtime.invariants.scenario import FAULTS

REQUESTS = [*["write child"] * 4, "get child", "delete child", "write owner", "get owner", "write anchor"]
STATUS_RETRY_SECONDS = 60
SETTLE_SECONDS = 80  # after a lost response, the finalizer for the children stays for 60 s
"""How long an owner that was restored without its status can take to see that status (rule 24.9)."""


class RestoreScenario(Clients):
    """Act as the users and the backup tool of a cluster. Each episode starts from a settled state."""

    def __init__(self, world):
        super().__init__(world)
        self.revision = 0
        self.has_late_status = False

    def play(self):
        others = [
            self.release,
            self.refer_to_claim,
            self.copy_child,
            self.edit_children,
            self.add_widget_with_same_name,
        ]
        episodes = [self.restore, self.restore, self.reinstall, self.drop_field, self.try_backup]
        episodes += self.random.sample(others, 3)
        episodes.append(self.clone)
        self.random.shuffle(episodes)
        last = self.random.sample([self.drop_field, self.edit_children], self.random.randint(0, 2))
        for episode in [self.create_owner, self.add_foreign_fields, *episodes, *last, self.delete_owner]:
            self.oracle.log(f"--- {episode.__name__}")
            episode()
            self.maybe(self.keep_children, 0.2)
            self.settle()
            if self.oracle.violations:
                return

    # Episodes

    def create_owner(self):
        children = self.random.sample(list(CHILDREN), 6)
        spec = {"revision": 0, "children": children, "fields": dict.fromkeys(FIELDS, "0000")}
        self.create(manifest("Widget", "home", "shop", spec=spec))

    def add_foreign_fields(self):
        for name in self.some(self.listed()):
            field = {FOREIGN_FIELD: "kept"}
            data = {"data": field} if "data" in self.objects[name] else {}
            self.patch(name, {"metadata": {"annotations": field}, **data})

    def drop_field(self):
        if OWNER in self.objects:
            present = list(self.objects[OWNER]["spec"]["fields"])
            changed = self.pick(FIELDS)
            # Four digits are valid base64, as a Secret requires.
            self.edit_spec(fields={self.pick(present): None, changed: f"{self.revision + 1:04}"})

    def edit_children(self):
        self.edit_spec(children=self.random.sample(list(CHILDREN), 6), existingClaim=None)

    def drop_child(self):
        if len(listed := self.listed()) > 2:
            listed.remove(self.pick(listed))
            self.edit_spec(children=listed)

    def release(self):
        self.maybe(self.world.stop_operator)
        for name in self.some(self.listed()):
            if CHILDREN[name].is_released_without_reference():
                self.patch(name, {"metadata": {"ownerReferences": None, "annotations": {RELEASED: "true"}}})
            elif not is_kept(self.objects[name]):
                self.patch(name, {"metadata": {"annotations": {"opkit/keep": "true", RELEASED: "true"}}})

    def refer_to_claim(self):
        others = [name for name in self.listed() if name != "claim"]
        self.edit_spec(children=[*others, "claim"])
        self.settle()
        self.maybe(self.world.stop_operator)
        self.edit_spec(children=others, existingClaim="claim")
        self.settle()
        self.patch("claim", {"metadata": {"annotations": {RELEASED: "true"}}})

    def copy_child(self):
        for name in self.some(self.listed()):
            body = exported(self.objects[name], self.some(OPTIONAL_PARTS))
            body["metadata"]["name"] = f"copy-{name}"
            self.restore_by_create(body)

    def add_widget_with_same_name(self):
        """Let a widget with the owner's name, in another namespace, list one of the owner's children."""
        # The other widget may create a child that is absent, so choose one that nothing is about to delete.
        names = [name for name in self.listed() or CHILDREN if name in self.objects]
        if names:
            spec = {"revision": 0, "children": [self.pick(names)], "fields": {"color": "away"}}
            self.create(manifest("Widget", "away", "shop", spec=spec))
            self.world.start_operator()
            self.world.advance(2)
            self.delete(OTHER_WIDGET)
            self.world.advance(30)
            self.oracle.require(OTHER_WIDGET not in self.objects, "the other widget's deletion hangs")

    def try_backup(self):
        """Restore the owner into another namespace, with an early, a late or no status, and delete that copy."""
        body = exported(self.objects[OWNER], ["status"])
        status = body.pop("status")
        body["metadata"]["namespace"] = "away"
        body["spec"]["children"] = []
        self.maybe(self.world.stop_operator, 0.3)
        self.create(body, "restore")
        self.world.advance(self.pick([0, 5]))
        self.maybe(lambda: self.patch(OTHER_WIDGET, {"status": status}, "restore", "status"), 0.7)
        self.maybe(self.disturb)
        self.world.advance(self.pick([0, 0.1, 5]))
        self.delete(OTHER_WIDGET)
        self.world.start_operator()
        self.world.advance(30)
        self.oracle.require(OTHER_WIDGET not in self.objects, "the copy's deletion hangs")

    def clone(self):
        """Restore the owner with its children into other namespaces, and then edit and delete that clone."""
        names = [name for name in self.listed() if CHILDREN[name].namespace]
        self.restore_clone(names)
        self.settle()
        self.edit_spec(CLONE, children=names[1:], fields={self.pick(FIELDS): None})
        self.settle()
        self.maybe(self.list_originals)
        self.delete(CLONE, self.pick(["Background", "Foreground"]))
        self.settle()
        for name in names:
            self.delete(f"clone/{name}")

    def reinstall(self):
        self.world.stop_operator()
        if self.world.installation:
            self.world.installation = f"release{len(self.world.loops)}"
            self.oracle.log(f"the installation becomes {self.world.installation}")
        self.maybe(self.drop_field)
        self.maybe(self.drop_child)

    def restore(self):
        if self.random.random() < 0.5:
            self.world.stop_operator()
            self.maybe(self.drop_field)  # the children in the backup still have it
        parts = self.some(OPTIONAL_PARTS)
        bucket = self.objects[OWNER]["status"]["bucket"]
        backup = {key: exported(body, parts) for key, body in self.objects.items()}
        lost = self.pick([list(backup), self.some(backup)])
        self.oracle.log(f"the backup has {parts}; {lost} are lost")
        self.lose(lost)
        lost = [key for key in backup if key in lost or key not in self.objects]
        self.random.shuffle(lost)
        self.maybe(self.reinstall, 0.2)
        self.maybe(self.world.start_operator, 0.3)
        # A prompt collector deletes each child whose reference has the old UID.
        self.world.pause_collector("ownerReferences" in parts and self.random.random() < 0.7)
        overwrite = self.pick([None, self.restore_by_apply, self.restore_by_patch])
        for key in lost:
            if key not in self.objects:
                self.restore_by_create(backup[key])
            elif overwrite:
                overwrite(exported(backup[key], set(parts) & {"ownerReferences"}))
            self.maybe(self.disturb, 0.15)
            self.maybe(self.add_widget_with_same_name, 0.05)
            self.maybe(self.drop_field, 0.05)
            self.world.advance(self.pick([0, 0, 0.05, 2]))
        self.maybe(self.drop_field)
        self.maybe(self.drop_child, 0.2)
        if "status" not in parts:  # the administrator does what the error says
            self.patch(OWNER, {"status": {"bucket": bucket}}, "restore", "status")
            self.has_late_status = True

    def delete_owner(self):
        self.maybe(lambda: self.keep_children(recovers=False))
        self.maybe(self.world.stop_operator)
        self.delete(OWNER, self.pick(["Background", "Foreground"]))

    # Steps

    def listed(self):
        return list(self.objects[OWNER]["spec"]["children"]) if OWNER in self.objects else []

    def keep_children(self, recovers=True):
        """Annotate one child and retain another, whatever the operator is doing, and whether or not it can succeed."""
        if is_going(self.objects.get(OWNER)):
            return
        state = self.pick(["good", "rejected", "rejected", "failing", "paused", "invalid"])
        self.edit_spec(state=state)
        self.world.advance(self.pick([0, 0.05, 2]))
        existing = [name for name in self.listed() if not is_going(self.objects.get(name))]
        names = self.random.sample(existing, min(len(existing), 2 if state in ("good", "rejected") else 1))
        uids = {name: uid_of(self.objects[name]) for name in names}
        for name in names[:1]:
            self.patch(name, {"metadata": {"annotations": {"opkit/keep": "true"}}})
        self.edit_spec(retained=[*self.objects[OWNER]["spec"].get("retained", ()), *names[1:]])
        self.world.start_operator()
        self.maybe(self.disturb)
        self.world.advance(SETTLE_SECONDS)
        for name, uid in uids.items():
            child = self.objects.get(name)
            self.oracle.require(child and uid_of(child) == uid, f"{name} is deleted, although it is kept")
            is_attached = child and (owners(child) or (owner_of(child) and "opkit/keep" not in annotations(child)))
            self.oracle.require(not is_attached, f"{name} would not outlive its {state} owner")
            self.patch(name, {"metadata": {"annotations": {RELEASED: "true"}}})
        if recovers:
            self.edit_spec(state="good")

    def disturb(self):
        """Make some requests of a running operator fail, delay a watch, or kill the operator after a write."""
        if not self.world.pods:
            return
        match self.pick(["request", "request", "watch", "kill", "kill"]):
            case "request":
                self.world.pods[0].suffer(f"{self.pick(FAULTS)}: {self.pick(REQUESTS)}", self.random.uniform(0.2, 3))
            case "watch":
                self.world.pods[0].suffer(f"stall: {self.pick(['widgets', 'children'])}", self.random.uniform(1, 4))
            case "kill":
                for _ in range(self.random.randint(1, 4)):
                    self.world.advance(1, until="write child done")
                self.world.stop_operator()
                self.world.start_operator()

    def settle(self):
        self.world.start_operator()
        self.maybe(self.disturb)
        self.world.advance(self.pick([0.3, 10]))
        self.world.pause_collector(False)
        if self.has_late_status:
            self.has_late_status = False
            self.world.advance(STATUS_RETRY_SECONDS)  # a change of the status triggers no run
        self.world.advance(SETTLE_SECONDS)
        while self.finalize_children():
            self.world.advance(SETTLE_SECONDS)
        self.oracle.check_settled()

    def finalize_children(self):
        """Remove the finalizers that the handler has put on terminating children, and return whether there were any."""
        children = {key: body for key, body in self.objects.items() if body["kind"] != "Widget"}
        waiting = [key for key, body in children.items() if is_going(body) and FINALIZER in finalizers(body)]
        for key in waiting:
            self.patch(key, {"metadata": {"finalizers": None}})
        return bool(waiting)

    def lose(self, keys):
        if OWNER in keys:
            self.patch(OWNER, {"spec": {"retainsBucket": True}})
            self.delete(OWNER, self.pick(["Background", "Orphan"]))
            self.world.advance(5)
        for key in keys:
            self.patch(key, {"metadata": {"finalizers": None}})
            self.delete(key)
        self.world.advance(self.pick([0, 2]))

    def restore_clone(self, names):
        parts = self.some(OPTIONAL_PARTS)
        self.oracle.log(f"the backup has {parts}")
        backup = [exported(self.objects[key], parts) for key in (OWNER, *names)]
        backup[0]["spec"].update(children=names, namespaces=CLONE_NAMESPACES, **self.pick([{}, {"adopt": False}]))
        self.random.shuffle(backup)
        self.maybe(self.world.stop_operator)
        self.world.pause_collector("ownerReferences" in parts and self.random.random() < 0.7)
        for body in backup:
            body["metadata"]["namespace"] = CLONE_NAMESPACES[body["metadata"]["namespace"]]
            if key_of(body) not in self.objects:
                self.restore_by_create(body)
            self.maybe(self.disturb, 0.15)
            self.world.advance(self.pick([0, 0, 0.05, 2]))

    def list_originals(self):
        """Let the clone list a child of the original, which must fail."""
        name = self.pick(self.listed())
        namespaces = dict.fromkeys(CLONE_NAMESPACES)
        self.edit_spec(CLONE, children=[name], namespaces=namespaces, adopt=self.pick([None, False, True]))
        self.world.advance(5)
        revision = self.objects[CLONE].get("status", {}).get("revision")
        self.oracle.require(revision != self.revision, f"the clone gets no error for the original's {name}")

    def restore_by_create(self, body):
        """Create an object, and then patch its status and its managedFields back, as Velero does."""
        managers = body["metadata"].pop("managedFields", None)
        key = key_of(body)
        uid = self.create(body, "restore").uid
        if body.get("status"):
            self.patch(key, {"status": body["status"]}, "restore", "status")
        if managers:
            self.world.advance(self.pick([0, 0, 0.1, 1]))
            if key in self.objects and uid_of(self.objects[key]) == uid:
                self.patch(key, {"metadata": {"managedFields": managers}}, "restore")

    def restore_by_apply(self, body):
        try:
            with self.oracle.client("restore"):
                self.store.apply(*self.address(body), body, Options(manager="restore", force=True))
        except opkit.ApiError as error:
            if "Only one reference can have Controller" not in str(error):
                raise

    def restore_by_patch(self, body):
        self.patch(key_of(body), body, "restore")

    def edit_spec(self, key=OWNER, **changes):
        self.revision += 1
        self.patch(key, {"spec": {"revision": self.revision, **changes}})
