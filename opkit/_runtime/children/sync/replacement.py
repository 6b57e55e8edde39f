"""
Delete a child that can't be updated, so that `cluster.sync` can create it again (rule 13.34).

A deletion can't be undone. It needs a dry run of the creation, then reads of the child and of its owner, and it names
the child's UID and resource version.
"""

import dataclasses
import functools
from collections.abc import Callable

from opkit._client.transport.retries import is_transient
from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata
from opkit._core.api.protocol import Propagation, optional_request
from opkit._core.api.resource import Resource
from opkit._core.api.secret_errors import redact_marked
from opkit._kubemodel.builtin_resources import is_builtin
from opkit._runtime.children import writes
from opkit._runtime.children.call import ObjectCall
from opkit._runtime.children.owner_changes import check_unchanged
from opkit._runtime.children.reports import describe
from opkit._runtime.children.rules.marks import Relation
from opkit._runtime.children.rules.ownership import Ownership
from opkit._runtime.children.sync import replacement_rules as rules
from opkit._runtime.children.sync.cross_namespace import CrossNamespaceChildren
from opkit.errors import AlreadyExists, ApiError, Conflict, NotFound, TemporaryError

# Attempts to delete a child that keeps changing.
_TRIES = 4

# Seconds between the checks of a terminating child. A filter may reject the event of its deletion.
_POLL_INTERVAL = 5.0

# With the generated suffix, this fits the shortest limit on names: 52 characters for a CronJob.
_NAME_PREFIX_LENGTH = 40

_BINDINGS = {("rbac.authorization.k8s.io", "rolebindings"), ("rbac.authorization.k8s.io", "clusterrolebindings")}
_REVIEWS = Resource("authentication.k8s.io", "v1", "selfsubjectreviews", "SelfSubjectReview", namespaced=False)


class ChildTerminating(ApiError, TemporaryError):
    """Report that a child can't be created again yet. As an `ApiError`, it does not delay other namespaces."""

    def __init__(self, live: Raw) -> None:
        message = f"waiting for {describe(live)} to be deleted, in order to create it again"
        if names := finalizers(live):
            message += f"; it has the finalizers {', '.join(names)}"
        super().__init__(message, status=409, reason="Terminating")
        self.delay = _POLL_INTERVAL


@dataclasses.dataclass(eq=False, slots=True)
class Replacement:
    call: ObjectCall
    resource: Resource
    manifest: Raw
    ownership: Ownership
    rejection: ApiError

    async def suggest(self) -> None:
        """Name `opkit.recreate` in the rejection if it would help. A failed request only omits that."""
        if not is_builtin(*self.resource.kind_key):
            return  # only its operator knows what its deletion destroys
        try:
            with optional_request():
                live = await writes.get(self.call, self.resource, self.manifest)
                if live and not self._why_refused(live, "orphan") and await self._creation_error() is None:
                    self._explain("To let cluster.sync() delete it and create it again, wrap it in opkit.recreate()")
                    if self.resource.kind_key == ("apps", "statefulsets"):
                        self._explain('That deletes all of its Pods at once, unless propagation is "orphan"')
        except ApiError:
            return

    async def delete_old(self, propagation: Propagation, check_not_taken: Callable[[Raw], None]) -> Raw | None:
        """Return `None` once the old child is gone, or that child if it stays as it is. Raises `ApiError`."""
        if (live := await writes.get(self.call, self.resource, self.manifest)) is None:
            raise self.rejection  # the server has rejected a creation
        uid = identity(live)
        for tries_left in reversed(range(_TRIES)):
            if is_deleting(live):
                raise ChildTerminating(live)
            check_not_taken(live)
            if await self._is_from_manifest(live):
                self.call.state.reports.differs_from_unchanged(live, self.rejection)
                return live
            if await self._outlives_owner(live):  # an error would block the finalizer forever
                self.call.state.reports.orphaned_without_update(live, self.rejection)
                return live
            await self._check_evidence(live, propagation)
            live = await self._adopted(live)
            await self._check_owner(live)
            try:
                with self.call.state.reports.replacement(live, self.call.raw, self.rejection):
                    await writes.delete(self.call, self.resource, live, propagation)
            except Conflict, NotFound:
                if not tries_left:
                    raise
            if (live := await writes.get(self.call, self.resource, self.manifest)) is None:
                return None
            if identity(live) != uid:
                break
        if is_deleting(live):
            raise ChildTerminating(live)
        raise Conflict(f"another client has created {describe(live)} while it was being replaced")

    async def _is_from_manifest(self, live: Raw) -> bool:
        """Return whether only admission has changed a child. Raises `ApiError` if its digest hides another change."""
        is_unchanged = rules.has_same_digest(self.manifest, live)
        if is_unchanged is None and not self._why_kept(live, "orphan"):
            sent, admitted = await self._preview()
            return bool(admitted and rules.would_be_recreated_as_it_is(sent, live, admitted, self.call.manager))
        if not is_unchanged:
            return False
        sent, admitted = await self._preview()
        if admitted is None or not rules.differs_only_by_admission(sent, live, admitted):
            raise self._refusal("its manifest has not changed. To have it created from that manifest, delete it")
        return True

    async def _outlives_owner(self, live: Raw) -> bool:
        """Return whether a finalizer has listed a child that the deletion of its owner orphans."""
        marks = self.ownership.marks_of(live, self.call.state.author.operator)
        if not is_deleting(self.call.raw) or marks.keep is not None or marks.synced_for is Relation.NONE:
            return False
        return marks.controller is Relation.NONE or await self._is_orphan_deletion(self.call.raw)

    async def _is_orphan_deletion(self, owner: Raw) -> bool:
        lifetime = CrossNamespaceChildren(self.call)
        return is_deleting(owner) and await lifetime.read_propagation(owner) == "orphan"

    async def _check_evidence(self, live: Raw, propagation: Propagation) -> None:
        """Raise `ApiError` unless the child may be deleted, and its current manifest can then be created."""
        if reason := self._why_refused(live, propagation):
            raise self._refusal(reason)
        if (error := await self._creation_error()) is not None:
            if error.status == 422 and error.message in self.rejection.message:
                raise self._refusal("the manifest is invalid for a new object too")
            raise self._refusal(f"a dry run of its creation has failed: {error}")
        if self.resource.kind_key in _BINDINGS:
            await self._check_binding(live)

    async def _check_binding(self, live: Raw) -> None:
        """Raise `ApiError` if a role binding applies to the operator, or warn if the server can't tell."""
        if (user := await self._own_user()) is None:
            self.call.state.reports.may_bind_operator(live)
        elif rules.binds(live, user):
            raise self._refusal("it applies to the operator itself, which might then lack the permission to create it")

    async def _own_user(self) -> Raw | None:
        """Return the operator's user name and groups, or `None` before Kubernetes 1.28. Raises `ApiError`."""
        review = {"apiVersion": _REVIEWS.api_version, "kind": _REVIEWS.kind}
        request = functools.partial(self.call.writer.server.create, _REVIEWS, review, None)
        try:
            return dict((await self.call.writer.cancellable(request))["status"]["userInfo"])
        except NotFound:
            return None

    async def _adopted(self, live: Raw) -> Raw:
        """Adopt an orphaned or restored child, as its update would have done, and return it."""
        operator = self.call.state.author.operator
        if self.ownership.marks_of(live, operator).controller is not Relation.OWNER:
            live = await writes.mark(self.call, self.resource, live, self.ownership)
        if self.ownership.marks_of(live, operator).controller is not Relation.OWNER:
            raise self._refusal("it was orphaned")
        return live

    async def _check_owner(self, live: Raw) -> None:
        """Raise `ApiError` if the manifest may be outdated, or the user keeps the children."""
        owner = await self.call.refresh()
        if await self._is_orphan_deletion(owner):
            raise self._refusal("its owner is being deleted with --cascade=orphan")
        check_unchanged(self.call.raw, self.call.own_writes, owner, live, self.call.state.postponed)

    def _why_kept(self, live: Raw, propagation: Propagation) -> str | None:
        author = self.call.state.author
        marks = self.ownership.marks_of(live, author.operator)
        reason = rules.why_kept(marks, self.ownership.options, author)
        return reason or rules.why_risky(self.manifest, live, propagation)

    def _why_refused(self, live: Raw, propagation: Propagation) -> str | None:
        reason = self._why_kept(live, propagation)
        return reason or rules.why_unintended(self.resource, self.manifest, live, self.rejection, self.call.manager)

    async def _creation_error(self) -> ApiError | None:
        """Return the error of a dry run, unless that is only about the name, which the server checks last."""
        try:
            await self._dry_run(await self.call.writer.unset.omit(self.resource, self.manifest))
        except AlreadyExists:
            return None
        except ApiError as error:
            return error
        return None  # the child was deleted meanwhile

    async def _preview(self) -> tuple[Raw, Raw | None]:
        """Return the manifest as it is sent, and what the server would store under a free name, if it accepts that."""
        sent = await self.call.writer.unset.omit(self.resource, self.manifest)
        meta = dict(sent["metadata"])
        meta["generateName"] = meta.pop("name")[:_NAME_PREFIX_LENGTH].rstrip("-.")
        try:
            return sent, await self._dry_run({**sent, "metadata": meta})
        except ApiError as error:
            if is_transient(error):
                raise
            return sent, None

    async def _dry_run(self, body: Raw) -> Raw:
        namespace = metadata(body).get("namespace")
        create = functools.partial(
            self.call.writer.server.create, self.resource, body, namespace, manager=self.call.manager, dry_run=True
        )
        self.call.writer.check_leading()
        try:
            return await self.call.writer.cancellable(create)
        except ApiError as error:
            redact_marked(error, body)
            raise

    def _refusal(self, reason: str) -> ApiError:
        self._explain(f"It is not recreated, because {reason}")
        return self.rejection

    def _explain(self, sentence: str) -> None:
        self.rejection.message = f"{self.rejection.message.rstrip('. ')}. {sentence}"
