"""
Simulate the CRD controllers: establish new CRDs, and clean up deleted ones.

Deleting a CRD removes its custom objects, then the CRD, and then its API routes. Each change to a CRD triggers one
step, whose write triggers the next, so a kind is served as soon as its CRD is stored.
"""

import dataclasses

from opkit._apiserver.controllers import naming
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.storage import Commit
from opkit._apiserver.writes.context import WriteContext
from opkit._apiserver.writes.delete import delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import patch
from opkit._core.api.body import Raw

_NAMES_REJECTED = b'"type":"NamesAccepted","status":"False"'


class CrdController:
    """Start and stop serving custom resources as their CRDs are created, updated and deleted."""

    def __init__(self, context: WriteContext) -> None:
        self._context = context

    def on_commit(self, commit: Commit) -> None:
        """
        Establish or clean up a CRD after it changes, and finish deleting a CRD once its last custom object is gone.
        """
        # As in kube-apiserver, the objects of a deleted CRD are removed without admission.
        if self._context.webhooks.dispatcher.current is not None:
            with self._context.webhooks.dispatcher.running(None):
                self.on_commit(commit)
        elif commit.key == crds.KEY:
            if commit.body is None:
                self._on_crd_deleted(commit.record)
            else:
                self._reconcile_crd(commit.body, commit.record)
        elif commit.body is None and (kind := self._context.catalog[commit.key]).has_crd:
            self._remove_finalizer_if_empty(kind)

    def _reconcile_crd(self, body: Raw, record: Record) -> None:
        """Advance a CRD by one step: accept its names, establish it or clean it up."""
        time = self._context.stamps.time()
        result = naming.check_names(body, self._context.catalog.all())
        if result is not None:
            self._write_status(body, naming.status(body, result, time), record)
        elif crds.has_condition(body, "Established"):
            self._serve(crds.kind_of(body), record)
            if _awaits_cleanup(body):
                self._delete_objects(crds.kind_of(body))
        elif crds.has_condition(body, "NamesAccepted"):
            # Serve the kind first, because clients use it as soon as they see the condition.
            self._serve(crds.kind_of(body), record)
            message = "the initial names have been accepted"
            condition = crds.condition("Established", True, "InitialNamesAccepted", message, time)
            self._write_status(body, naming.with_condition(body["status"], condition), record)
        elif _awaits_cleanup(body):
            self._remove_finalizer_if_empty(crds.kind_of(body))

    def _serve(self, defined: Kind, record: Record) -> None:
        known = self._context.catalog.get(defined.key)
        if known is not None:
            is_same = _stored_schema(known) == _stored_schema(defined)
            defined = dataclasses.replace(defined, revised=known.revised if is_same else record.version)
        self._context.catalog.install(defined)

    def _write_status(self, body: Raw, status: Raw, record: Record) -> None:
        new = {**body, "metadata": dict(body["metadata"]), "status": status}
        # Commit directly, because the server's own writes have no field manager.
        self._context.storage.commit(crds.KEY, new, record)

    def _on_crd_deleted(self, record: Record) -> None:
        """Stop serving a deleted CRD's kind, and check again the CRDs of its group whose names were rejected."""
        plural, _, group = record.name.partition(".")
        kind = self._context.catalog.get((group, plural))
        if kind is not None and kind.has_crd:
            self._context.catalog.uninstall(kind)
        for other in list(self._context.storage[crds.KEY].all()):
            if other.name.partition(".")[2] == group and _NAMES_REJECTED in other.data:
                self._reconcile_crd(other.body(), other)

    def _delete_objects(self, defined: Kind) -> None:
        """Delete the objects of a CRD that is being deleted."""
        endpoint = Endpoint(defined, defined.versions[0])
        for record in self._context.records(endpoint):
            # An earlier deletion may have cascaded to this object.
            if self._context.find(endpoint, record.name, record.namespace) is record:
                delete(self._context, endpoint, record, DeleteOptions())
        self._remove_finalizer_if_empty(defined)

    def _remove_finalizer_if_empty(self, defined: Kind) -> None:
        """Remove the cleanup finalizer from a CRD that is being deleted, once it has no objects."""
        endpoint = self._context.catalog.endpoint(crds.GROUP, "v1", crds.PLURAL)
        record = self._context.find(endpoint, defined.qualified)
        is_served = self._context.catalog.get(defined.key) is not None
        if record is None or (is_served and len(self._context.storage[defined.key])):
            return
        body = endpoint.decode(record)
        if _awaits_cleanup(body):
            rest = [name for name in body["metadata"]["finalizers"] if name != crds.CLEANUP_FINALIZER]
            change = {"metadata": {"finalizers": rest}}
            patch(self._context, endpoint, record.name, None, change, "merge", Options())


def _stored_schema(kind: Kind) -> Raw | None:
    """Return the OpenAPI schema of a custom resource's storage version."""
    return next((version.schema.source for version in kind.versions if version.is_storage and version.schema), None)


def _awaits_cleanup(body: Raw) -> bool:
    meta = body["metadata"]
    has_finalizer = crds.CLEANUP_FINALIZER in (meta.get("finalizers") or ())
    return has_finalizer and bool(meta.get("deletionTimestamp"))
