"""Check invariants 1 to 4, using only the API server's history and what the handlers received and did."""

import asyncio
import collections
import contextlib
import contextvars
import copy
import dataclasses
import itertools

import opkit

PROTECTED = ("persistentvolumeclaims", "persistentvolumes")
RECORD = "opkit/kinds-"
"""The prefix of the annotation with the kinds of an owner's children."""

# It stays set after the handler has returned, because the same task then sends the handler's patch.
_current_run = contextvars.ContextVar("run", default=None)


@dataclasses.dataclass(eq=False)
class Run:
    """Record one call of a handler."""

    pod: object
    handler: str
    body: dict
    name: str
    uid: str
    note: str
    """A value for `status.note` that no other writer uses."""
    listed: list = dataclasses.field(default_factory=list)
    owner_read: dict | None = None
    """The owner as the process last read it since this call began; empty if it was gone."""
    has_succeeded: bool = False
    failed_at: int | None = None
    """The cluster's version when a status write first failed after this call."""


@dataclasses.dataclass(eq=False)
class Request:
    pod: object
    what: str
    run: Run | None
    adopted: tuple | None = None


def version(body):
    return int(body["metadata"]["resourceVersion"])


def owners(body):
    return {one["uid"] for one in body["metadata"].get("ownerReferences") or ()}


def is_going(body):
    return not body or "deletionTimestamp" in body["metadata"]


def inputs(body, operator):
    """Return what a handler may base its children on, without its own status fields and the records of kinds."""
    meta, own = body["metadata"], (operator, "note")
    status = {key: value for key, value in (body.get("status") or {}).items() if key not in own}
    annotations = {key: value for key, value in meta.get("annotations", {}).items() if not key.startswith(RECORD)}
    fields = {"spec": body["spec"], "status": status, "annotations": annotations}
    return fields | {key: meta.get(key) for key in ("uid", "labels")}


class Oracle:
    """Follow one scenario, and collect its trace and its violations."""

    def __init__(self, world):
        self.world = world
        self.trace, self.violations = [], []
        self.versions = []  # of all changes of widgets
        self.objects = {}
        """The stored widgets and children, by name."""
        self._numbers = itertools.count(1)
        self._sender = None
        self._runs = collections.defaultdict(list)  # by process and widget name
        self._active = []  # the runs whose handler or thread is working
        self._newest = collections.Counter()  # the version acted on, by operator and widget name
        self._patched = {}  # the previous version and the new status, by the version of an operator's status write
        self._last_read = {}  # the time and the cluster's version, by process and widget name
        self._holder = None  # of the first operator's Lease
        self.standbys = set()  # the processes that `lose_lead` has deposed
        self._gone = {}  # the version and the possible leaders at the deletion, by widget UID
        self._creators = {}  # the operator, or None for a user, by child UID
        self._foreign = set()  # the UIDs of users' objects that were never adopted
        self._kept = {}  # the UID of the owner that was deleted with orphan propagation, by child UID
        self._orphaning = set()
        self._late_children = collections.Counter()  # the creations for a deleted widget, by process, its UID and name
        self._unreported = []  # the adoptions that have no Event yet
        self._reported = []
        self._external = {}  # the ID, and the process that must remember it, by operator and widget UID
        self._noted_at = {}  # the version of the last change of `status.note`, by widget UID

    def log(self, line):
        if not self.violations:
            self.trace.append(f"{self.world.now:7.2f}  {line}")

    def cancel_orphaning(self, name):
        """Stop protecting the children that still have their owner, because a user requests another policy."""
        uid = self.objects[name]["metadata"]["uid"]
        self._orphaning.discard(uid)
        for child in self.objects.values():
            if uid in owners(child):
                self._kept.pop(child["metadata"]["uid"], None)

    def check(self, holds, rule, message):
        if not holds:
            self.log(f"VIOLATION of {rule}: {message}")
            self.violations.append(f"{rule}: {message}")

    def foreign_names(self):
        return {name for name, body in self.objects.items() if body["metadata"]["uid"] in self._foreign}

    def allow_deletion(self, name):
        """Stop guarding a foreign object, because its user is about to delete it."""
        self._foreign.remove(self.objects[name]["metadata"]["uid"])

    # What handlers receive and do

    @contextlib.contextmanager
    def run(self, pod, handler, body):
        if not pod.is_alive:
            raise asyncio.CancelledError
        body = copy.deepcopy(dict(body))
        name, uid = body["metadata"]["name"], body["metadata"]["uid"]
        run = Run(pod, handler, body, name, uid, f"run {next(self._numbers)}")
        what = f"{pod.name} calls {handler} for {name} v{version(body)}"
        self.log(f"{what} ({run.note}), status {body.get('status')}")
        newest = self._newest[pod.operator, name]
        # A finalizer sees an unconfirmed patch in the body that it was sent for, which has the same content.
        is_patched = handler == "finalize" and self._patched.get(newest) == (version(body), body.get("status"))
        is_current = version(body) >= newest or is_patched
        self.check(is_current, "1 (old body)", f"{what}, after this operator acted on v{newest}")
        self._newest[pod.operator, name] = max(newest, version(body))
        busy = [one for one in self._active if (one.pod.operator, one.uid) == (pod.operator, uid) and one.pod.is_alive]
        self.check(not busy, "4 (overlap)", f"{what}, while {[one.note for one in busy]} still works")
        if handler == "finalize":
            read_at, read = self._last_read.get((pod, name), (0, 0))
            is_unseen = uid not in self._gone or (read < self._gone[uid][0] and self.world.now - read_at < 2)
            self.check(is_unseen, "1 (gone)", f"{what}, which is gone")
            if self._must_remember(run):
                is_shown = (body.get("status") or {}).get(pod.operator) == self._external[pod.operator, uid][0]
                self.check(is_shown, "3 (finalizer)", f"{what}, without the ID of its external resource")
        if handler != "audit":
            self._runs[pod, name].append(run)
        self._active.append(run)
        _current_run.set(run)
        foreign = self.foreign_names()
        try:
            yield run
            run.has_succeeded = True
            if pod.is_alive:
                used = sorted(foreign & self.foreign_names() & set(run.listed))
                may_use = handler == "reconcile" and body["spec"].get("adopt")
                self.check(may_use or not used, "2 (foreign)", f"{run.note} gets no error for the user's {used}")
        except BaseException as error:
            self.log(f"{run.note} for {name} raises {error!r}")
            raise
        finally:
            self._active.remove(run)

    @contextlib.contextmanager
    def thread(self, run):
        self.log(f"{run.note} for {run.name} starts work in a thread")
        self.world.reach("thread")
        self._active.append(run)
        try:
            yield
        finally:
            self._active.remove(run)
            self.log(f"the thread of {run.note} for {run.name} ends")

    def create_external(self, run):
        """Stand in for a service in which each call creates a resource, and return the new ID."""
        key = (run.pod.operator, run.uid)
        self.check(not self._must_remember(run), "3 (repeat)", f"{run.note} creates a second resource for {run.name}")
        self._external[key] = (f"id of {run.note}", run.pod)
        return self._external[key][0]

    def _must_remember(self, run):
        return self._external.get((run.pod.operator, run.uid), (None, None))[1] in (run.pod, "stored")

    def delete_handler(self, pod, body):
        is_missed = pod.is_alive and pod not in self._gone.get(body["metadata"]["uid"], (0, []))[1]
        message = f"{pod.name} calls the delete handler for {body['metadata']['name']}, deleted while it did not lead"
        self.check(not is_missed, "1 (standby)", message)

    def interrupted(self, pod):
        """Excuse the Events that a process had no time to post."""
        self._unreported = [one for one in self._unreported if one[0] is not pod]

    def leaders(self):
        elected = self.world.has_election
        pods = [pod for pod in self.world.pods if pod not in self.standbys]
        return [pod for pod in pods if pod is self._holder or pod.operator == "second" or not elected]

    # What the API server receives and stores

    @contextlib.contextmanager
    def request(self, pod, what):
        request = Request(pod, what, _current_run.get())
        try:
            yield request
        except BaseException as error:
            status = getattr(error, "status", 0)
            if what != "write lease" and status != 404:
                self.log(f"{pod.name}: '{what}' fails with {status or type(error).__name__}")
            if what == "write status" and status not in (404, 409) and request.run:
                request.run.failed_at = request.run.failed_at or self.world.store.version
            raise
        if request.adopted and not pod.has("fail: write lease"):
            self._unreported.append(request.adopted)

    def execute(self, request, execute):
        """Execute a request, and attribute its write to its sender."""
        self._sender, name = request, None
        try:
            response = execute()
            name = response["metadata"]["name"] if request.what == "get owner" else None
            return response
        except Exception as error:
            # The operator would only retry after a mistake in this oracle.
            self.check(isinstance(error, opkit.ApiError), "bug", f"'{request.what}' raised {error!r}")
            name = error.details.get("name") if request.what == "get owner" else None
            raise
        finally:
            self._sender = None
            if name:
                self.log(f"{request.pod.name} reads {name}")
                self._last_read[request.pod, name] = (self.world.now, self.world.store.version)
                if request.run in self._active:
                    request.run.owner_read = self.objects.get(name, {})

    def on_commit(self, commit):
        # Any further write during a request is the garbage collector's.
        request, self._sender = self._sender, None
        pod, plural, name = request and request.pod, commit.key[1], commit.record.name
        if plural == "customresourcedefinitions":
            return
        new = None if commit.body is None else self.world.store.kind_at(commit.key).preferred.decode(commit.record)
        if plural == "leases":
            self._on_lease(pod, new["spec"].get("holderIdentity"))
        elif plural == "events":
            if new["reason"] == "Adopted":
                self._reported.append((new["involvedObject"]["uid"], new["message"]))
        else:
            old = self.objects.pop(name, None)
            if new:
                self.objects[name] = new
            self.log(
                f"{pod.name if pod else 'cluster'} stores {name} v{self.world.store.version}: {self._describe(new)}"
            )
            if plural == "widgets":
                self._on_widget(pod, name, old, new)
            else:
                self._on_child(request, plural, name, old, new)

    def _describe(self, body):
        return _summary(body)

    def _on_lease(self, pod, holder):
        if not holder:
            busy = [run.note for run in self._active if run.pod is pod]
            self.check(not busy, "4 (Lease)", f"{pod.name} releases the Lease, while {busy} still works")
        if (holder := pod if holder else None) is not self._holder:
            self.log(f"the Lease goes to {holder and holder.name}")
            self.interrupted(self._holder)
            self._holder = holder
            for key, (external, keeper) in self._external.items():
                if key[0] == "first" and holder and keeper not in (holder, "stored"):
                    self._external[key] = (external, None)

    def _on_widget(self, pod, name, old, new):
        now, uid = self.world.store.version, (new or old)["metadata"]["uid"]
        self.versions.append(now)
        if pod:
            self._newest[pod.operator, name] = now
        if new is None:
            self._gone[uid] = (now, self.leaders())
            return
        if "orphan" in new["metadata"].get("finalizers", ()) and uid not in self._orphaning:
            self._orphaning.add(uid)
            self._kept |= {one["metadata"]["uid"]: uid for one in self.objects.values() if uid in owners(one)}
        status = new.get("status") or {}
        if pod and status != old.get("status", {}):
            self._patched[now] = (version(old), status)
        for operator in status.keys() & {"first", "second"}:
            self._external[operator, uid] = (status[operator], "stored")
        if old and status.get("note") != (replaced := (old.get("status") or {}).get("note")):
            for run in self._runs[pod, name]:
                is_late = run.note == status.get("note") and (run.failed_at or now) < self._noted_at.get(uid, 0)
                self.check(not is_late, "3 (overwrite)", f"the delayed patch of {run.note} replaces '{replaced}'")
            self._noted_at[uid] = now

    def _on_child(self, request, plural, name, old, new):
        pod, uid = request and request.pod, (new or old)["metadata"]["uid"]
        run = request and request.run
        if old is None:
            self._creators[uid] = pod and pod.operator
            if run and run.handler == "reconcile":
                self._on_child_creation(run, name)
            if not pod:
                self._foreign.add(uid)
        elif is_going(new):
            if not is_going(old):
                self._on_child_deletion(run, name, old)
        elif pod:
            passwords = {body.get("data", {}).get("password") for body in (old, new)} - {None}
            self.check(len(passwords) < 2, "2 (password)", f"{pod.name} replaces the password in {name}")
            added = owners(new) - owners(old)
            if added - {self._kept.get(uid)}:
                self._kept.pop(uid, None)  # a recreated owner has taken it over
            if uid in self._foreign:
                adopt = run.body["spec"].get("adopt") if run.handler == "reconcile" else None
                self.check(adopt, "2 (foreign)", f"{run.note} changes the user's {name}")
                if added:
                    self._foreign.remove(uid)
                    self._creators[uid] = pod.operator
                    request.adopted = (pod, run.uid, name)

    def _on_child_creation(self, run, name):
        """Allow one creation for a deleted owner, because the deletion can always come just before a request."""
        owner = self.objects.get(run.name)
        if is_going(owner) or owner["metadata"]["uid"] != run.uid:
            self._late_children[run.pod, run.uid, name] += 1
            is_first = self._late_children[run.pod, run.uid, name] == 1
            self.check(is_first, "1 (deleted owner)", f"{run.note} creates {name} again for a deleted widget")

    def _on_child_deletion(self, run, name, old):
        uid = old["metadata"]["uid"]
        self.check(uid not in self._foreign, "2 (foreign)", f"the user's {name} is deleted")
        if not run:
            self.check(uid not in self._kept, "2 (orphan)", f"the garbage collector deletes the orphaned {name}")
            return
        what, operator = f"{run.note} prunes {name}", run.pod.operator
        owner = self.objects.get(run.name, {}) if run.owner_read is None else run.owner_read
        is_orphaned = run.uid not in owners(old) or (uid in self._kept and is_going(owner))
        self.check(not is_orphaned, "2 (orphan)", f"{what}, which was orphaned")
        self.check(self._creators[uid] == operator or self._is_undefended(run, name), "2 (second operator)", what)
        is_outdated = old.get("immutable") and old["data"]["revision"] != str(run.body["spec"]["revision"])
        self.check(name not in run.listed or is_outdated, "2 (listed)", f"{what}, which it lists")
        seen, current = inputs(run.body, operator), inputs(owner, operator) if owner else {}
        changed = {key for key in seen if seen[key] != current.get(key)}
        earlier = self._runs[run.pod, run.name][-4:-1]
        if len(earlier) == 3 and all(one.owner_read is not None for one in earlier):
            changed.discard("status")  # a status that never rests must not postpone pruning forever
        self.check(not changed, "1 (prune)", f"{what}, although the owner's {sorted(changed)} changed")

    def _is_undefended(self, run, name):
        """Return whether a child's operator, which nothing tells apart from the other, has stopped asking for it."""
        theirs = [one for pod in self.world.pods if pod is not run.pod for one in self._runs[pod, run.name][-1:]]
        is_dropped = any(one.listed and name not in one.listed for one in theirs)
        return self.world.second_operator == "anonymous" and (is_dropped or is_going(self.objects.get(run.name)))

    # The final state

    def check_settled(self):
        """Check that the children of each widget are those of its last run, and that all adoptions have an Event."""
        for _, uid, name in self._unreported:
            is_reported = any(owner == uid and name in message for owner, message in self._reported)
            self.check(is_reported, "2 (Event)", f"the adoption of {name} has no Event")
        for pod, (name, widget) in itertools.product(self.leaders(), list(self.objects.items())):
            if "-" in name:  # a child
                continue
            self.check(not is_going(widget), "progress", f"{name} is still being deleted")
            run = next(reversed(self._runs[pod, name]), None)
            is_done = run and run.has_succeeded and run.body["spec"] == widget["spec"]
            self.check(is_done, "progress", f"{pod.name} has not reconciled {name}")
            if is_done:
                self._check_children(run)

    def _check_children(self, run):
        own = {name for name, child in self.objects.items() if run.pod.operator in name and run.uid in owners(child)}
        # Without a name or an installation, some children are pruned only by the process that synced them (rule 13.21).
        runs = self._runs[run.pod, run.name]
        inherited = own - {name for one in runs if one.has_succeeded and one.uid == run.uid for name in one.listed}
        if self.world.second_operator == "anonymous":
            own -= inherited
        elif self.world.second_operator is None:
            own -= {name for name in inherited if name.endswith("-data")}
        self.check(own <= set(run.listed), "2 (obsolete)", f"{sorted(own - set(run.listed))} are never pruned")
        for name in run.listed:
            self.check(child := self.objects.get(name), "progress", f"{name} is missing")
            if not child:
                continue
            meta, part = child["metadata"], name.rpartition("-")[2]
            may_be_foreign = part == "once" or (part == "data" and not run.body["spec"].get("adopt"))
            is_owned = run.uid in owners(child) or (may_be_foreign and meta["uid"] in self._foreign)
            self.check(is_owned, "2 (adoption)", f"{name} is not adopted")
            is_written = meta.get("annotations", {}).get("revision") == str(run.body["spec"]["revision"])
            self.check(is_written or part == "once", "2 (fields)", f"{name} lacks the handler's fields")


def _summary(body):
    if body is None:
        return "deleted"
    meta = body["metadata"]
    fields = {key: meta.get(key) for key in ("labels", "annotations", "finalizers", "deletionTimestamp")}
    fields |= {"uid": meta["uid"][:4], "owners": [uid[:4] for uid in sorted(owners(body))]}
    if "-" not in meta["name"]:
        fields |= {"spec": body["spec"], "status": body.get("status")}
    return ", ".join(f"{key} {value}" for key, value in fields.items() if value)
