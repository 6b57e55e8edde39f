"""Turn a decision about a child into the owner reference, labels and annotations that record it. No I/O."""

from typing import NamedTuple

import msgspec

from opkit._core.api.body import Raw, identity, metadata
from opkit._core.api.marks import (
    DIGEST_ANNOTATION,
    GROUP_LABEL,
    INSTALLATION_LABEL,
    KEEP_ANNOTATION,
    OWNER_KIND_ANNOTATION,
    OWNER_LABEL,
    OWNERSHIP_MARKS,
    PROVENANCE_ANNOTATION,
    annotation_of,
)
from opkit._core.api.owner_references import controller_of, has_same_name, qualified_kind, references_of
from opkit._runtime.apply.field_record import record_key
from opkit._runtime.children.rules.decisions import (
    ChildOptions,
    PruneAction,
    WriteAction,
    decide_write,
    needs_origin,
    would_undo_users_keep,
)
from opkit._runtime.children.rules.inherited import with_opt_out
from opkit._runtime.children.rules.marks import (
    KEPT,
    RELEASED,
    RETAINED,
    Marks,
    Relation,
    is_set_by_user,
    origin_of,
    read_marks,
)

_OWNING = (WriteAction.OWN, WriteAction.ADOPT)

ORIGIN_KEYS = (PROVENANCE_ANNOTATION, OWNER_KIND_ANNOTATION)
"""The annotations that together name a child's owner."""

_Values = dict[str, str | None]
"""Labels or annotations, where `None` stands for one that must be absent."""


class Author(NamedTuple):
    """Identify the operator that a child's marks name."""

    operator: str = ""
    installation: str | None = None


class Ownership(msgspec.Struct, eq=False):
    """Describe for which owner, and with which options, a child is written."""

    owner: Raw
    reference: Raw
    """The owner reference, which a retained or cross-namespace child does not get."""
    options: ChildOptions
    author: Author
    manager: str

    @property
    def may_record_origin(self) -> bool:
        """Return whether this is a `cluster.apply` whose child needs `opkit/origin` to be adopted after a restore."""
        return self.options.group is None and self.options.controls

    def as_synced(self, manifest: Raw, child: Raw) -> Ownership | None:
        """
        Return the ownership with which a `cluster.apply` keeps the marks of its field manager's `cluster.sync`.

        Otherwise, the two would rewrite the child in turns. A Deployment would never stay ready, because each change of
        an annotation increments its generation.
        """
        if not self.may_record_origin or annotation_of(child, record_key(self.manager)) is None:
            return None
        if annotation_of(manifest, KEEP_ANNOTATION) is not None:
            return None  # the marks of `sync` would replace it
        marks = self.marks_of(child, self.author.operator)
        if marks.group is None or marks.synced_for is not Relation.OWNER:
            return None
        options = self.options._replace(group=marks.group, is_retained=marks.keep == RETAINED)
        return msgspec.structs.replace(
            self, options=options, author=self.author._replace(installation=marks.installation)
        )

    def marks_of(self, child: Raw, operator: str) -> Marks:
        marks = read_marks(child, operator, self.owner, self.manager, recognizes_clones=True)
        if would_undo_users_keep(marks, self.options):
            marks.keep = KEPT  # unlike its field manager, this value shows in the cache and in a backup
        return marks

    def prepared(self, manifest: Raw, known: Raw | None) -> Raw:
        """Return a manifest with the marks of a new or converged child, given its last known state."""
        if self.options.group is None:
            if known is None or not self.may_record_origin:
                return manifest
            return self.with_origin(manifest, stored=self.marks_of(known, self.author.operator))
        manifest = self.marked(manifest, self.options.usual_action, known)
        if known is not None and not self.options.is_create_only:
            # The record changes only with the other fields, so it is computed only for an apply that is sent.
            record = record_key(self.manager)
            manifest["metadata"]["annotations"][record] = annotation_of(known, record) or ""
        return manifest

    def with_origin(self, manifest: Raw, action: WriteAction = WriteAction.OWN, stored: Marks | None = None) -> Raw:
        """Return the manifest of a `cluster.apply` with `opkit/origin` if the child needs it, and otherwise without."""
        if not self.may_record_origin or not isinstance(given := manifest["metadata"].get("annotations") or {}, dict):
            return manifest
        annotations = {key: value for key, value in given.items() if key not in ORIGIN_KEYS}
        if stored is None or needs_origin(stored, action, self.options):
            uid = "" if action is WriteAction.RELEASE else self.reference["uid"]
            annotations[PROVENANCE_ANNOTATION] = self.origin_of(manifest, uid)
            annotations[OWNER_KIND_ANNOTATION] = qualified_kind(self.owner)
        if annotations == given:
            return manifest
        meta = {key: value for key, value in manifest["metadata"].items() if key != "annotations"}
        return {**manifest, "metadata": {**meta, "annotations": annotations} if annotations else meta}

    def origin_of(self, child: Raw, uid: str) -> str:
        return origin_of(child, self.author.operator, self.owner, uid)

    def marked(self, manifest: Raw, action: WriteAction, stored: Raw | None, keep: str | None = None) -> Raw:
        """Return a manifest with the marks for an action. `keep` is the stored value of `opkit/keep`."""
        meta = dict(manifest["metadata"])
        for part, wanted in self._marks(manifest, action, keep).items():
            if wanted and isinstance(given := meta.get(part) or {}, dict):  # the server reports another type
                values = meta[part] = given | wanted
                for key, value in wanted.items():
                    if value is None:
                        del values[key]
        if action not in _OWNING:
            meta["ownerReferences"] = [] if is_set_by_user(keep) else self._other_references(manifest)
            meta = {key: value for key, value in meta.items() if value not in ([], {})}
        marked = {**manifest, "metadata": meta}
        has_owner = meta.get("ownerReferences") or self._other_references(stored or {})
        return marked if has_owner else with_opt_out(marked, self.owner, stored)

    def changes(self, live: Raw, action: WriteAction, marks: Marks) -> Raw:
        """Return the merge patch of an existing create-only child's metadata, which is empty if it needs none."""
        if action in (WriteAction.USE, WriteAction.ORPHAN):
            return {}
        changes = self._reference_changes(live, action)
        is_marked = marks.group is not None or marks.keep is not None or self.options.is_cross_namespace
        if not is_marked and action in _OWNING and not (action is WriteAction.ADOPT and self.options.adopt):
            return changes  # a child that `sync` did not write stays unlabeled, and so is never pruned
        for part, wanted in self._marks(live, action, marks.keep).items():
            stored = metadata(live).get(part) or {}
            if changed := {key: value for key, value in wanted.items() if stored.get(key) != value}:
                changes[part] = changed
        return changes

    def has_final_marks(self, manifest: Raw, child: Raw, operator: str) -> bool:
        """Return whether a create-only child, with its `managedFields`, is the owner's and needs no patch."""
        if self.options.is_retained:
            return has_same_marks(manifest, child)
        marks = self.marks_of(child, operator)
        action = decide_write(marks, self.options)
        return action is WriteAction.OWN and not marks.is_restored and not self.changes(child, action, marks)

    def _reference_changes(self, live: Raw, action: WriteAction) -> Raw:
        """Return the merge patch that adds, updates or removes a create-only child's owner reference."""
        if self.options.is_cross_namespace:
            return {}
        others = self._other_references(live)
        if action not in _OWNING:
            return {"ownerReferences": others or None} if len(others) != len(references_of(live)) else {}
        # The garbage collector can't follow a reference in an API version that is no longer served.
        if action is WriteAction.ADOPT or (controller_of(live) or {}).get("apiVersion") != self.reference["apiVersion"]:
            return {"ownerReferences": [*others, self.reference]}
        return {}

    def is_settled(self, manifest: Raw, child: Raw, operator: str) -> bool:
        """Return whether a marked manifest leaves the ownership of a child as it is, and so needs no read."""
        if self.options.group is not None and has_same_marks(manifest, child):
            return True  # the marks record an earlier decision with the same result
        marks = self.marks_of(child, operator)
        if self.may_record_origin and marks.group is not None:
            return False  # only `managedFields` shows whether this apply would remove the origin that `sync` wrote
        if self.options.is_retained:
            return marks.keep == RETAINED and marks.controller is marks.synced_for is Relation.OWNER
        return decide_write(marks, self.options) is WriteAction.OWN and marks.synced_for is not Relation.PREDECESSOR

    def _other_references(self, child: Raw) -> list[Raw]:
        if self.options.is_cross_namespace:
            return list(references_of(child))
        return [other for other in references_of(child) if not has_same_name(other, self.reference)]

    def _marks(self, child: Raw, action: WriteAction, keep: str | None) -> dict[str, _Values]:
        options = self.options
        if action in _OWNING:
            keep = None
        elif action is WriteAction.RETAIN:
            keep = RETAINED
        elif action is WriteAction.RELEASE and keep is None:
            keep = KEPT if options.adopt else RELEASED  # `adopt=True` would undo the latter
        if options.group is None:
            return {} if keep is None else {"annotations": {KEEP_ANNOTATION: keep}}
        if action is WriteAction.USE:
            labels: _Values = dict.fromkeys((GROUP_LABEL, INSTALLATION_LABEL, OWNER_LABEL))
            absent = dict.fromkeys((*ORIGIN_KEYS, DIGEST_ANNOTATION))
            return {"labels": labels, "annotations": {**absent, KEEP_ANNOTATION: keep}}
        has_owner_label = options.is_retained or (options.is_cross_namespace and action in _OWNING)
        uid = self.reference["uid"] if has_owner_label or action is not WriteAction.RELEASE else ""
        labels = {
            GROUP_LABEL: options.group,
            INSTALLATION_LABEL: self.author.installation,
            OWNER_LABEL: uid if has_owner_label else None,
        }
        annotations = {
            PROVENANCE_ANNOTATION: self.origin_of(child, uid),
            OWNER_KIND_ANNOTATION: qualified_kind(self.owner),
            KEEP_ANNOTATION: keep,
        }
        return {"labels": labels, "annotations": annotations}


def has_same_marks(manifest: Raw, cached: Raw) -> bool:
    """Return whether a cached child has exactly the owners and the marks of a manifest from `cluster.sync`."""
    wanted = manifest["metadata"]
    found = cached["metadata"]
    for part, key in OWNERSHIP_MARKS:
        if not found.get(part) or wanted[part].get(key) != found[part].get(key):
            return False
    return bool(wanted.get("ownerReferences") == found.get("ownerReferences"))


def detaching_changes(live: Raw, owner: Raw, action: PruneAction, marks: Marks) -> Raw:
    """Return the merge patch of an unlisted child's metadata that releases or orphans it."""
    changes: Raw = {"labels": {OWNER_LABEL: None}}
    if marks.has_reference:
        changes["ownerReferences"] = [other for other in references_of(live) if other["uid"] != identity(owner)] or None
    if action is PruneAction.RELEASE:
        changes["annotations"] = {KEEP_ANNOTATION: RELEASED if marks.keep in (None, RETAINED) else marks.keep}
        if marks.provenance is not None:
            changes["annotations"][PROVENANCE_ANNOTATION] = str(marks.provenance._replace(uid=""))
            changes["annotations"][OWNER_KIND_ANNOTATION] = qualified_kind(owner)
    elif marks.has_reference:
        changes["labels"][GROUP_LABEL] = None
    return changes
