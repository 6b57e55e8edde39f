"""Check invariant 6, using only the state and history of the API server and of a storage service."""

import contextlib
import itertools

from tests.unit.runtime.invariants.feature_oracle import name_of, owner_of, uid_of
from tests.unit.runtime.invariants.oracle import Oracle, is_going, owners
from tests.unit.runtime.invariants.restore_handlers import CHILDREN, FIELDS, FINALIZER, WRITTEN_FOR

OWNER = "home/shop"
OTHER_WIDGET = "away/shop"
CLONE = "clone/shop"
CLONE_NAMESPACES = {"home": "clone", "east": "clone-east"}
"""Where a clone and its children are restored, by their original namespace."""
FOREIGN_FIELD = "foreign"
RELEASED = "example.com/released"
"""The annotation that tells the oracle of a release, also after a restore. It means nothing to opkit."""
QUIET_SECONDS = 10


def is_cloned(body):
    return body["metadata"].get("namespace") in CLONE_NAMESPACES.values()


def key_of(body):
    if is_cloned(body):
        return f"clone/{name_of(body)}"
    return f"{body['metadata']['namespace']}/{name_of(body)}" if body["kind"] == "Widget" else name_of(body)


def annotations(body):
    return body["metadata"].get("annotations") or {}


def installation_of(body):
    return (body["metadata"].get("labels") or {}).get("opkit/installation")


def values(body, names):
    """Return the named entries of each map in which the handler sets fields."""
    maps = [annotations(body)]
    if body["kind"] in ("ConfigMap", "Secret"):
        maps.append(body.get("data") or {})
    return [{name: entries[name] for name in names if name in entries} for entries in maps]


def edited_fields(old, new):
    """Return the names and new values of the fields that an update changes, unless it also changes opkit's marks."""
    changed = annotations(new).items() - annotations(old).items()
    return set() if any(name.startswith("opkit/") for name, _ in changed) else changed


def unmanaged_fields(body):
    """Return the names and values of the fields that restored `managedFields` lack, and that no apply removes."""
    trees = [entry["fieldsV1"] for entry in body["metadata"].get("managedFields", ())]
    managed = {step for tree in trees for step in tree.get("f:metadata", {}).get("f:annotations", ())}
    return {(name, value) for name, value in annotations(body).items() if trees and f"f:{name}" not in managed}


def finalizers(body):
    return body["metadata"].get("finalizers") or []


def is_kept(child):
    return CHILDREN[name_of(child)].is_retained or RELEASED in annotations(child)


class ClientOracle(Oracle):
    """Attribute each write to the operator, a client or the garbage collector."""

    _client = None

    @contextlib.contextmanager
    def client(self, name):
        """Attribute the next write to a client. Any further one is the garbage collector's."""
        self._client = name
        try:
            yield
        finally:
            self._client = None

    def require(self, holds, message):
        self.check(holds, "6", message)

    def _take_writer(self):
        writer = "operator" if self._sender else self._client or "collector"
        self._sender = None
        self._client = None
        return writer


class RestoreOracle(ClientOracle):
    """Follow one scenario. Only the widgets, and a child and its clone, share a name."""

    def __init__(self, world):
        super().__init__(world)
        self._last_write = 0
        self._confirmed = {}  # the owner's UID and the installation when a child was last settled, by its UID
        self._edited = {}  # by child: the fields that a restore has set as a user's edit would, or left unmanaged
        self.buckets = {}  # the creator's namespace and the token, by ID
        self._numbers = itertools.count()

    def buckets_of(self, namespace):
        return [bucket for bucket, (creator, _) in self.buckets.items() if creator == namespace]

    def create_bucket(self, namespace, token):
        self.require(not self.buckets_of(namespace), f"the widget in {namespace} gets a second bucket")
        bucket = f"bucket-{next(self._numbers)}"
        self.buckets[bucket] = (namespace, token)
        self.log(f"the widget in {namespace} creates {bucket}")
        return bucket

    def find_bucket(self, token):
        return next((bucket for bucket, (_, tag) in self.buckets.items() if tag == token), None)

    def delete_bucket(self, namespace, bucket):
        creator, _ = self.buckets.pop(bucket, (namespace, None))
        self.require(creator == namespace, f"the widget in {namespace} deletes the bucket of the one in {creator}")

    def on_commit(self, commit):
        writer = self._take_writer()
        if commit.key[1] in ("events", "leases"):
            return
        body = self.world.store.kind_at(commit.key).preferred.decode(commit.record)
        key = key_of(body)
        old = self.objects.pop(key, None)
        new = None if commit.body is None else body
        if new:
            self.objects[key] = new
        self._last_write = self.world.now
        self.log(f"{writer} {'updates' if old else 'creates'} {key}: {self._describe(new)}")
        if key.startswith("copy-"):
            self.require(writer != "operator", f"the operator changes or deletes {key}")
        elif name_of(body) in CHILDREN:
            if new and CHILDREN[name_of(body)].finalizer == "copied":
                self.require(not finalizers(new), f"{key} gets its owner's finalizers")
            if writer == "operator" and old and FINALIZER in finalizers(old):
                self.require(new and FINALIZER in finalizers(new), f"the operator removes the finalizer of {key}")
            if writer == "restore":
                # Until the handler lists it again, a restored child may as well be a copy.
                self._confirmed.pop(uid_of(body), None)
                if old and new:
                    self._edited.setdefault(key, set()).update(edited_fields(old, new), unmanaged_fields(new))
            elif writer != "user" and not is_going(old) and is_going(new):
                self._on_deletion(writer, key, old)
            elif writer == "operator" and old:
                self._on_update(key, old, new)

    def _describe(self, body):
        if not body:
            return "deleted"
        meta = body["metadata"]
        parts = {
            "uid": uid_of(body)[:4],
            "terminating": is_going(body),
            "finalizers": meta.get("finalizers"),
            "spec": body["kind"] == "Widget" and body["spec"],
            "references": sorted(uid[:4] for uid in owners(body)),
            "label": (owner_of(body) or "")[:4],
            "installation": installation_of(body),
            "fields": values(body, [*FIELDS, FOREIGN_FIELD, RELEASED, "opkit/keep"])[0],
            "managers": [entry["manager"] for entry in meta.get("managedFields") or ()],
        }
        return " ".join(f"{name}={value}" for name, value in parts.items() if value)

    def _on_deletion(self, writer, key, child):
        name = name_of(child)
        what = f"the {writer} deletes {key}"
        self.require(not is_kept(child), f"{what}, which is retained or released")
        owner = self.objects.get(CLONE if is_cloned(child) else OWNER)
        if writer != "operator":
            return
        self.require(owner, f"{what}, whose owner does not exist")
        if not is_going(owner):
            lists_originals = is_cloned(owner) and not owner["spec"]["namespaces"]
            self.require(lists_originals or name not in owner["spec"]["children"], f"{what}, which is listed")
            self.require(name != owner["spec"].get("existingClaim"), f"{what}, to which its owner refers")
            self.require(installation_of(child) in (None, self.world.installation), f"{what} of another installation")

    def _on_update(self, name, old, new):
        fixed = [FOREIGN_FIELD, RELEASED, *(FIELDS if CHILDREN[name_of(old)].is_create_only else ())]
        if not is_cloned(old):
            fixed.append(WRITTEN_FOR)
        before = values(old, fixed)
        after = values(new, fixed)
        self.require(before == after, f"the operator changes {name} from {before} to {after}")
        if is_kept(old):
            self.require(owners(new) <= owners(old), f"{name} gets an owner, although it is retained or released")
        for key in (OTHER_WIDGET,) if is_cloned(old) else (OTHER_WIDGET, CLONE):
            if widget := self.objects.get(key):
                self.require(uid_of(widget) not in {*owners(new), owner_of(new)}, f"{key} gets {name}")

    def check_settled(self):
        """Check the state that the operator must reach without faults."""
        self.require(self.world.now - self._last_write > QUIET_SECONDS, "the operator keeps writing")
        self._check_widget(self.objects.get(OWNER), "")
        self._check_widget(self.objects.get(CLONE), "clone/")
        # A clone that is restored with its status shares the original's bucket (rule 24.10).
        stored = {self.objects[key].get("status", {}).get("bucket") for key in (OWNER, CLONE) if key in self.objects}
        self.require(set(self.buckets) == stored, f"the buckets are {list(self.buckets)} instead of {stored}")

    def _check_widget(self, owner, prefix):
        if owner:
            self.require(not is_going(owner), "the owner's deletion hangs")
            self.require(owner.get("status", {}).get("revision") == owner["spec"]["revision"], "sync does not succeed")
        for name in CHILDREN:
            child = self.objects.get(prefix + name)
            if owner and name in owner["spec"]["children"]:
                self.require(child, f"{name} is missing")
                if child:
                    self._check_listed(name, child, owner)
            elif child:
                self._check_unlisted(name, child, owner)

    def _check_listed(self, name, child, owner):
        if CHILDREN[name].finalizer == "spelled out" and not CHILDREN[name].is_create_only:
            self.require(FINALIZER in finalizers(child), f"{name} lacks its finalizer")
        if not CHILDREN[name].is_create_only:
            wanted = owner["spec"]["fields"]
            kept = {field for field in self._edited.get(key_of(child), ()) if field[0] not in wanted}
            for stored in values(child, FIELDS):
                found = dict(stored.items() - kept)
                self.require(found == wanted, f"{name} has the fields {found} instead of {wanted}")
        is_retained_by_spec = name in owner["spec"].get("retained", ())
        if is_kept(child) or is_retained_by_spec:
            self.require(not owners(child), f"{name} has an owner, although it is retained or released")
        if RELEASED in annotations(child) or is_retained_by_spec:
            return
        has_reference = CHILDREN[name].namespace == "home" and not CHILDREN[name].is_retained
        found = owners(child) if has_reference else {owner_of(child)}
        self.require(found == {uid_of(owner)}, f"{name} does not belong to its owner")
        if self.world.identity == "installed":
            self.require(installation_of(child) == self.world.installation, f"{name} has another installation's label")
        self._confirmed[uid_of(child)] = (uid_of(owner), installation_of(child))

    def _check_unlisted(self, name, child, owner):
        owner_uid, installation = self._confirmed.pop(uid_of(child), (None, None))
        if is_kept(child) or not owner_uid:
            return
        self.require(owner, f"{name} is not deleted with its owner")
        if not owner or uid_of(owner) != owner_uid or installation not in (None, self.world.installation):
            return
        if name == owner["spec"].get("existingClaim"):
            self.require(not owners(child), f"{name} is not released, although its owner refers to it")
        else:
            # Without a name or an installation, only the process that synced a claim prunes it.
            may_stay = self.world.identity == "anonymous" and child["kind"] == "PersistentVolumeClaim"
            self.require(may_stay, f"{name} is not pruned")
