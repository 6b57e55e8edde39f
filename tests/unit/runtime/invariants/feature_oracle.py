"""Check the operator of feature_handlers.py against the API server's history and the state of the service."""

import asyncio
import contextlib

import opkit
from tests.unit.runtime.invariants.feature_handlers import FINALIZER, PARTS
from tests.unit.runtime.invariants.oracle import Oracle, is_going, version

# opkit starts a throttled call up to 5 ms early, because timers are inexact.
TOLERANCE = 0.006


def name_of(body):
    return body["metadata"]["name"]


def uid_of(body):
    return body["metadata"]["uid"]


def finalizers(body):
    return body["metadata"].get("finalizers") or [] if body else []


def is_protected(body):
    return any(".in-use." in one for one in finalizers(body))


def owner_of(child):
    return (child["metadata"].get("labels") or {}).get("opkit/owner")


def target_of(body):
    """Return the name of the object that a widget or a gadget protects (13.25)."""
    return None if not body or finalizers(body) == ["foregroundDeletion"] else body.get("spec", {}).get("uses")


def listed_by(widget):
    return {f"{name_of(widget)}-{part}" for part in widget["spec"]["parts"]}


class FeatureOracle(Oracle):
    """Follow one scenario. The names of its objects are unique among all kinds and namespaces."""

    def __init__(self, world):
        super().__init__(world)
        self._pauses = []  # the process, the key, the start and the end of each delay
        self._finalized = set()  # the UIDs of the widgets whose finalizer has succeeded
        self._used = {}  # the name of the object that a handler has used, by the name of its referrer
        self._listed = {}  # the children of the last reconcile, by process and widget name
        self._owners = {}  # the UID of the last owner, by the UID of each child that the operator has created
        self._orphaned_at = {}  # the version, by widget UID

    def all(self, *kinds):
        return [one for one in self.objects.values() if one["kind"] in kinds]

    def foreign(self):
        return [one for one in self.all("ConfigMap", "ClusterRole") if uid_of(one) not in self._owners]

    def children(self, widget):
        return {name for name, one in self.objects.items() if uid_of(one) in self._owners and owner_of(one) == widget}

    # What handlers receive and do

    @contextlib.contextmanager
    def run(self, pod, handler, body):
        if not pod.is_alive:
            raise asyncio.CancelledError
        what, account = f"{pod.name} calls {handler} for {name_of(body)} v{version(body)}", body["spec"]["account"]
        self.log(what)
        for *key, start, end in self._pauses:
            is_early = key == [pod, account] and start < self.world.now < end - TOLERANCE
            self.check(not is_early, "6.14", f"{what}, although {account} is throttled from {start:.2f} to {end:.2f}")
        if handler == "reconcile":
            self._listed[pod, name_of(body)] = listed_by(body)
        try:
            yield
        except BaseException as error:
            self.log(f"{handler} for {name_of(body)} raises {error!r:.150}")
            is_expected = isinstance(
                error, opkit.OpkitError | opkit.TemporaryError | ConnectionError | asyncio.CancelledError
            )
            self.check(is_expected or not pod.is_alive, "bug", f"{what}, which raises {error!r}")
            # The result of a thread that outlasts its process's leadership is discarded.
            if isinstance(error, opkit.Throttled) and pod not in self.standbys:
                self._pauses.append((pod, account, self.world.now, self.world.now + error.delay))
            raise
        if handler == "finalize":
            self._finalized.add(uid_of(body))

    def created(self, pod, body, key):
        self.log(f"{pod.name} creates the resource {key} for {name_of(body)}")
        ids = self.world.service.ids_of(uid_of(body))
        self.check(ids == [key], "24.4 (duplicate)", f"{name_of(body)} has the resources {ids}")

    def used(self, referrer, target):
        live_referrer, live = (self.objects.get(name_of(one)) for one in (referrer, target))
        if target_of(live_referrer) != name_of(target) or is_going(live):
            return
        if (uid_of(live_referrer), uid_of(live)) == (uid_of(referrer), uid_of(target)):
            self._used[name_of(referrer)] = name_of(target)
            self._check_used("is used by a handler")

    def _check_used(self, event):
        """Require the finalizer at every moment, because a user could delete the object at any."""
        self._used = {name: used for name, used in self._used.items() if target_of(self.objects.get(name)) == used}
        for name, used in self._used.items():
            message = f"{used} {event} without its finalizer, while {name} refers to it"
            self.check(is_protected(self.objects.get(used)), "13.24 (unprotected)", message)

    # What the API server stores

    def _describe(self, body):
        if body is None:
            return "gone"
        meta = body["metadata"]
        marks = {**meta.get("labels", {}), "intent": meta.get("annotations", {}).get("opkit/external-id", "")[58:]}
        facts = [is_going(body) and "terminating", finalizers(body), body.get("spec"), body.get("status")]
        return " ".join(map(str, filter(None, [meta["uid"][:8], *facts, *(one[:16] for one in marks.values())])))

    def _on_widget(self, pod, name, old, new):
        uid, service = uid_of(new or old), self.world.service
        self.versions.append(self.world.store.version)
        self._check_used("is left")
        if "orphan" in finalizers(new):
            self._orphaned_at.setdefault(uid, self.world.store.version)
        if resource := service.live.get((new or {}).get("status", {}).get("id")):
            self.check(resource.uid == uid, "24.2 (copy)", f"{name} has the resource of another widget")
        if FINALIZER in finalizers(old) and FINALIZER not in finalizers(new):
            self.check(uid in self._finalized, "6.16", f"{name} loses its finalizer, which has not succeeded")
            self.check(not service.ids_of(uid), "24.4 (leak)", f"{name} leaves {service.ids_of(uid)}")
        if new is None:
            self.check(not self.children(uid), "13.29 (leak)", f"{name} leaves {self.children(uid)}")

    def _on_child(self, request, plural, name, old, new):
        self._check_used("is left")
        if plural not in ("configmaps", "clusterroles") or not request:
            return
        uid, pod = uid_of(new or old), request.pod
        if old and uid not in self._owners and not (new and self._is_restored_and_listed(pod, old)):
            self.check(False, "7.30", f"{pod.name} changes or deletes {name}, which a user created")
        elif new and owner_of(new):
            self._owners[uid] = owner_of(new)
        elif new:
            was_orphan = old and not owner_of(old)  # a restored one gets its field manager back before its owner
            self.check(was_orphan or self._owners.get(uid) in self._orphaned_at, "13.29", f"{pod.name} releases {name}")
        else:
            self._on_deletion(pod, name, self._owners[uid])

    def _is_restored_and_listed(self, pod, child):
        """Return whether a user has recreated a listed child with its marks, under its own name (invariant 6)."""
        name = name_of(child)
        has_marks = "opkit/origin" in (child["metadata"].get("annotations") or {})
        return has_marks and name in self._listed.get((pod, name.rpartition("-")[0]), ())

    def _on_deletion(self, pod, name, owner):
        widget = name.rpartition("-")[0]
        is_pruned = name not in self._listed.get((pod, widget), {name})
        if owner in self._orphaned_at:
            # No precondition can stop a deletion that was decided before the owner's began.
            is_earlier = is_pruned and self._last_read.get((pod, widget), (0, 0))[1] < self._orphaned_at[owner]
            self.check(is_earlier, "13.29 (orphan)", f"{pod.name} deletes {name}, which a user chose to keep")
        else:
            self.check(
                is_pruned or is_going(self.objects.get(widget)), "13.15", f"{pod.name} deletes the listed {name}"
            )

    # The state without faults

    def check_children(self, rule, namespaces):
        parts = tuple(f"-{part}" for part, namespace in PARTS.items() if namespace in namespaces)
        for widget in self.all("Widget"):
            wrong = [name for name in self.children(uid_of(widget)) ^ listed_by(widget) if name.endswith(parts)]
            self.check(is_going(widget) or not wrong, rule, f"these children are missing or obsolete: {sorted(wrong)}")

    def check_settled(self):
        widgets = self.all("Widget")
        for widget in widgets:
            self.check(not is_going(widget), "5 (hang)", f"{name_of(widget)} is still terminating")
        stored = {one.get("status", {}).get("id"): uid_of(one) for one in widgets}
        live = {key: one.uid for key, one in self.world.service.live.items()}
        self.check(stored == live, "24.3", f"the widgets have {stored}, but the service has {live}")
        in_use = {target_of(one) for one in self.all("Widget", "Gadget")}
        for one in self.all("Gadget", "Secret"):
            is_right = is_protected(one) == (name_of(one) in in_use)
            self.check(is_right, "13.25", f"{name_of(one)} has the finalizers {finalizers(one)}, with {in_use} in use")
        self.check_children("13.27", PARTS.values())
        uids = {uid_of(one) for one in widgets}
        left = [
            name
            for name, one in self.objects.items()
            if uid_of(one) in self._owners and owner_of(one) not in {None, *uids}
        ]
        left += [name_of(one) for one in self.all("ControllerRevision") if name_of(one)[-36:] not in uids]
        self.check(not left, "13.29 (leak)", f"deleted widgets have left {left}")
