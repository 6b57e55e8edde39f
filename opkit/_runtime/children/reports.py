"""Tell the user what opkit has decided about a child, and how to decide otherwise."""

import contextlib
import shlex
from collections.abc import Callable, Iterator

from opkit._client.transport.retries import has_unknown_outcome
from opkit._core.api.body import Raw, identity, is_deleting, metadata, reference
from opkit._core.api.marks import (
    INSTALLATION_LABEL,
    KEEP_ANNOTATION,
    OWNER_KIND_ANNOTATION,
    OWNER_LABEL,
    PROVENANCE_ANNOTATION,
    annotation_of,
)
from opkit._core.api.owner_references import AlreadyTaken, already_owned, controller_of, qualified_kind
from opkit._core.api.resource import Resource
from opkit._core.api.tool_marks import APPLY_SET_LABEL
from opkit._core.bounded_dict import BoundedDict
from opkit._core.safe_text import escape_line
from opkit._logging import get_logger
from opkit._runtime.children.rules.decisions import PruneAction, WriteAction
from opkit._runtime.children.rules.marks import RELEASED, Marks, Relation
from opkit._runtime.children.rules.ownership import Ownership
from opkit._runtime.resource.undeclared_finalizers import edit_command
from opkit._runtime.writer.rejections import causes_of
from opkit.errors import AlreadyOwned, ApiError

logger = get_logger("opkit.objects")

_MAX_WARNED = 10_000


def describe(raw: Raw) -> str:
    return f"{raw.get('kind')} {reference(raw)}"


def rejection(live: Raw, marks: Marks, ownership: Ownership) -> AlreadyOwned:
    """Return the error for an object that must not be written."""
    owner = describe(ownership.owner)
    recorded = _recorded_owner(live, marks, ownership.owner)
    if ownership.options.is_cross_namespace:
        detail = f"opkit did not create it for {owner}; give the child another name"
        if marks.synced_for is Relation.PREDECESSOR and is_deleting(ownership.owner):
            detail = f"can't be adopted, because {owner} is being deleted"
        elif marks.synced_for is Relation.OTHER and recorded:
            detail = f"opkit did not create it for {owner}, but for {recorded}; give the child another name"
    elif marks.controller is not Relation.OTHER:
        remedy = f"give the child another name, or allow its adoption in {_method(ownership)}(adopt=True)"
        detail = f"is not on record as a child of {owner}; {remedy}"
    elif (controller := controller_of(live)) is not None:
        return already_owned(live, controller)
    else:
        remedy = f"give the child another name or, if that owner is gone, remove the label {OWNER_LABEL}"
        detail = f"belongs to {recorded}; {remedy}, and pass adopt=True"
    mark = f"{PROVENANCE_ANNOTATION}={ownership.origin_of(live, '')}"
    if ownership.options.is_cross_namespace:
        detail += ". adopt=True does not apply to other namespaces or to cluster-scoped children"
        if marks.provenance is None and marks.controller is not Relation.OTHER:
            detail += f". If it is this owner's, and may be deleted with that, run: {_annotate_command(live, mark)}"
    elif marks.provenance is None and marks.controller is Relation.NONE:
        detail += f". If it is this owner's, as after kubectl replace, annotate it with {mark}"
    return AlreadyTaken(f"{describe(live)} already exists, and {detail}", details={"name": metadata(live).get("name")})


def _annotate_command(live: Raw, annotation: str) -> str:
    """Return the kubectl command that annotates an object. Its name may have any character."""
    meta = metadata(live)
    namespace = ["-n", meta["namespace"]] if meta.get("namespace") else []
    overwrite = ["--overwrite"] if annotation_of(live, PROVENANCE_ANNOTATION) is not None else []
    name = f"{qualified_kind(live).lower()}/{meta['name']}"
    return shlex.join(["kubectl", "annotate", name, *namespace, *overwrite, annotation])


def _recorded_owner(live: Raw, marks: Marks, owner: Raw) -> str:
    """Describe the owner that a child's marks name, with its API group if the kind alone would look like ours."""
    if marks.provenance is None:
        return ""
    kind, _, name = marks.provenance.owner.partition("/")
    qualified = annotation_of(live, OWNER_KIND_ANNOTATION) or kind
    is_other_group = kind == owner.get("kind") and qualified != qualified_kind(owner)
    return escape_line(f"{qualified if is_other_group else kind} {name}"[:400])


def _method(ownership: Ownership) -> str:
    return "cluster.apply" if ownership.options.group is None else "cluster.sync"


def _why_unowned(action: WriteAction, marks: Marks, ownership: Ownership) -> str | None:
    """Return why a listed object gets no owner and how to change that, unless someone has asked for it."""
    remedy = f"use {_method(ownership)}(..., adopt=True)"
    if action is WriteAction.USE and not ownership.options.is_create_only:
        problem = "already exists, and is not on record as a child"
        if marks.keep is not None:
            remedy = f"remove its annotation {KEEP_ANNOTATION}, and {remedy}"
    elif action is WriteAction.RELEASE and marks.keep in (None, RELEASED):
        problem = "has lost its owner reference" if marks.keep is None else "was released"
        remedy = f"remove its annotation {KEEP_ANNOTATION}, which takes effect in the owner's next run"
    else:
        return None
    effect = f"It is not adopted, so it is never pruned, or deleted with {describe(ownership.owner)}"
    return f"{problem}. {effect}. To adopt it, {remedy}."


def _rejected_fields(rejection: ApiError) -> str:
    """Name the fields that a validation error is about, without their values."""
    fields = sorted({str(cause["field"]) for cause in causes_of(rejection) if cause.get("field")})
    return escape_line(", ".join(fields)[:400]) or "a field"


class Reports:
    """Log adoptions and replacements, and warn once about each object that is kept."""

    def __init__(self) -> None:
        self.post_event: Callable[[Raw, str, str, str], None] = lambda owner, reason, action, message: None
        """A function that posts an Event about an owner."""
        self._warned: BoundedDict[str, set[int]] = BoundedDict(_MAX_WARNED)
        """The hashes of the warnings, by the UID or the kind that they are about."""

    def adoption(self, child: Raw, owner: Raw) -> contextlib.AbstractContextManager[None]:
        message = f"Adopting {describe(child)}, which already exists; it will be deleted with {describe(owner)}."
        return self._reporting(owner, "Adopted", "Adopt", message)

    def replacement(self, child: Raw, owner: Raw, rejection: ApiError) -> contextlib.AbstractContextManager[None]:
        """Report that the write in the block deletes a child in order to create it again."""
        message = (
            f"Recreating {describe(child)}, because the server rejects its update of {_rejected_fields(rejection)}."
        )
        return self._reporting(owner, "Recreated", "Recreate", message)

    @contextlib.contextmanager
    def _reporting(self, owner: Raw, reason: str, action: str, message: str) -> Iterator[None]:
        """Log a message and post it as an Event about an owner, unless the write in the block is rejected."""
        is_rejected = False
        try:
            yield
        except ApiError as error:
            is_rejected = not has_unknown_outcome(error)
            raise
        finally:
            if not is_rejected:
                logger.info("%s", message)
                self.post_event(owner, reason, action, message)

    def differs_from_unchanged(self, live: Raw, rejection: ApiError) -> None:
        """Warn about a child in `opkit.recreate` that rejects the manifest from which it was created."""
        self._warn(
            live,
            f"differs from its manifest in {_rejected_fields(rejection)}, as after a change by admission, and can't be "
            "updated. It stays as it is until its manifest changes, or someone deletes it.",
        )

    def orphaned_without_update(self, live: Raw, rejection: ApiError) -> None:
        """Warn about a child in `opkit.recreate` that stays outdated, because its owner's deletion orphans it."""
        self._warn(live, f"is orphaned, so it is not recreated, although {_rejected_fields(rejection)} has changed.")

    def may_bind_operator(self, live: Raw) -> None:
        """Warn before a role binding is recreated, if the API server can't name the operator's user."""
        self._warn(
            live,
            "is about to be recreated, and only Kubernetes 1.28 or newer can tell whether it applies to the operator "
            "itself. If the operator then lacks the permission to create it, apply it with kubectl.",
        )

    def listed(self, action: WriteAction, live: Raw, marks: Marks, ownership: Ownership) -> None:
        """Warn about a listed object that gets no owner."""
        if not is_deleting(ownership.owner) and (text := _why_unowned(action, marks, ownership)):
            self._warn(live, text)

    def unlisted(self, action: PruneAction, live: Raw, marks: Marks, owner: Raw, installation: str | None) -> None:
        """Warn about an unlisted child that is kept because it may be someone else's."""
        if action is PruneAction.REPORT_INSTALLATION:
            reason = f"it belongs to the installation {marks.installation}, and this one is {installation or 'unnamed'}"
            change = (
                f"set its label {INSTALLATION_LABEL} to {installation}"
                if installation
                else f"remove its label {INSTALLATION_LABEL}"
            )
            remedy = f"If this installation has replaced that one, and may prune the child, {change}"
        elif action is PruneAction.REPORT_RESTORED:
            reason = "another client has restored or copied it"
            remedy = "opkit manages it again once the handler lists it"
        elif action is PruneAction.REPORT_SHARED_NAME:
            reason = "another operator with the default name may have written it"
            remedy = (
                f"To let opkit prune it, set OPKIT_INSTALLATION and its label {INSTALLATION_LABEL} to the same value"
            )
        else:
            return
        if is_deleting(owner) and not marks.has_reference:
            remedy = "An owner that is created again under this name adopts it, if the handler lists it"
            self._warn(live, f"is not deleted with {describe(owner)}, because {reason}. {remedy}.")
            return
        keep = f"To keep it, even beyond its owner, annotate it with {KEEP_ANNOTATION}=true"
        self._warn(live, f"is no longer listed, but is not pruned, because {reason}. {remedy}. {keep}.")

    def invalid_reference(self, manifest: Raw, owner: Raw) -> None:
        """Warn about an owner reference that is left out, once for each pair of kinds."""
        if self._is_new(manifest["kind"], owner["kind"]):
            logger.warning(
                "%s is written without its owner reference to %s, which is not in that namespace. Kubernetes would "
                "delete the object or the reference. Remove it from metadata.ownerReferences.",
                escape_line(describe(manifest)),
                escape_line(f"{owner['kind']} {owner['name']}"),
            )

    def unchecked_reference(self, manifest: Raw, owner: Raw) -> None:
        """Warn about an owner reference that may be invalid, once for each pair of kinds."""
        if self._is_new(manifest["kind"], f"get {owner['kind']}"):
            logger.warning(
                "%s has an owner reference to %s, which the operator may not get. Unless that owner is in the same "
                "namespace, Kubernetes deletes the object or the reference after each write. Remove a copied reference "
                "from metadata.ownerReferences, or allow the operator to get that kind.",
                escape_line(describe(manifest)),
                escape_line(f"{owner['kind']} {owner['name']}"),
            )

    def retained_with_owner(self, manifest: Raw, owner: Raw) -> None:
        """Warn about a retained child that shares an owner with its own, once for each pair of kinds."""
        if self._is_new(manifest["kind"], f"retained with {owner.get('kind')}"):
            logger.warning(
                "%s is retained, but its manifest has an owner reference to %s, which also owns the handled object. "
                "Deleting that deletes both. To keep the child, remove the reference from metadata.ownerReferences.",
                escape_line(describe(manifest)),
                escape_line(f"{owner.get('kind')} {owner.get('name')}"),
            )

    def keeps_apply_set(self, manifest: Raw) -> None:
        """Warn about a child that stays in its owner's ApplySet, once for each kind."""
        if self._is_new(manifest["kind"], "ApplySet"):
            logger.warning(
                "The %s keeps its owner's label %s, because a selector may need it. If the ApplySet has that kind, "
                "kubectl apply --prune deletes such objects. Remove the label from the manifest and its selectors.",
                manifest["kind"],
                APPLY_SET_LABEL,
            )

    def unwatched(self, kind: str, error: ApiError) -> None:
        """Warn about a child that is written although `owns="*"` can't cover it, once for each kind."""
        if self._is_new(kind, "unwatched"):
            logger.warning("Changes of a %s trigger no reconcile, because %s.", kind, error.message.rstrip(". "))

    def selects_left_out_label(self, kind: str, label: str) -> None:
        """Warn about a list that would miss the handler's own children, once for each kind."""
        if self._is_new(kind, label):
            logger.warning(
                "cluster.list() selects by the label %s, which a %s does not inherit from its owner, because kubectl "
                "would prune it. To find your children, remove that label from the selector.",
                label,
                kind,
            )

    def not_released(self, live: Raw, owner: Raw) -> None:
        """Warn about an annotated object that is not on record as a child."""
        self._warn(
            live,
            f"has the annotation {KEEP_ANNOTATION}, but another client has made {escape_line(describe(owner))} its "
            "owner, so it may still be deleted with that. To keep it, remove its owner reference.",
        )

    def keeps_reverting(self, live: Raw) -> None:
        """Warn that a release or a repair does not last."""
        self._warn(
            live,
            "may still be deleted, because another client or a webhook keeps restoring its owner reference, or the "
            "metadata from its owner. To find that client, run kubectl get -o yaml --show-managed-fields.",
        )

    def stays_terminating(self, child: Raw, resource: Resource, finalizer: str) -> None:
        """Warn about a child whose deletion waits for a finalizer of its owner's kind."""
        self._warn(
            child,
            f"is still terminating, because it has the finalizer {finalizer}, which opkit removes only from its owner. "
            "Unless your handlers need it there, leave it out of the child's manifest, and remove it with: "
            f"{edit_command(child, resource)}",
        )

    def forget(self, uid: str) -> None:
        self._warned.pop(uid, None)

    def _warn(self, live: Raw, text: str) -> None:
        if self._is_new(identity(live), text):
            logger.warning("%s %s", describe(live), text)

    def _is_new(self, subject: str, text: str) -> bool:
        warned = self._warned.setdefault(subject, set())
        is_new = hash(text) not in warned
        warned.add(hash(text))
        return is_new
