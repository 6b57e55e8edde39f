"""
Do the garbage collector's work for children that can't have an owner reference (rules 13.27 to 13.30).

Such a child is in another namespace than its owner, or is cluster-scoped. It has a label with the owner's
UID, and a finalizer on the owner deletes it.

Once the garbage collector has processed an orphan deletion, the owner no longer shows it. So the owner also gets one
ordinary child, the *anchor*: the loss of its owner reference is the lasting evidence.
"""

import asyncio
import contextlib
import functools
from collections.abc import Awaitable, Hashable, Iterator, Sequence
from typing import Any, Literal

from opkit._client.transport.retries import has_unknown_outcome
from opkit._core.api.body import Raw, finalizers, identity, is_deleting, metadata, reference
from opkit._core.api.marks import ANCHOR_LABEL, OWNER_LABEL, annotation_of
from opkit._core.api.namespace_patterns import matches
from opkit._core.api.owner_references import reference_to, references_of
from opkit._core.api.protocol import ClusterApi, optional_request
from opkit._core.api.resource import Resource, ResourceSelector
from opkit._core.config.operator_name import dns_label
from opkit._logging import get_logger
from opkit._registry.plan.parts import ANCHORS
from opkit._runtime.children import writes
from opkit._runtime.children.call import Definitions, ObjectCall
from opkit._runtime.children.rules.decisions import PruneAction, PruneContext, decide_prune
from opkit._runtime.children.rules.marks import is_cross_namespace, is_retained_by_policy, read_marks
from opkit._runtime.children.rules.own_finalizers import finalizer_name
from opkit._runtime.children.state import Lifetime
from opkit._runtime.dynamic.record import recorded_kinds
from opkit._runtime.writer import finalizer_list
from opkit._runtime.writer.concurrency import map_concurrently
from opkit._runtime.writer.rejections import causes_of
from opkit._runtime.writer.writer import Writer
from opkit.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound, is_not_leading

logger = get_logger("opkit.objects")

_TEMPORARY = "-temporary"

# The API server's default limit on the duration of a request, in seconds.
_REQUEST_TIMEOUT = 60.0

# The errors that are named after the first.
_NAMED = 3


async def has_orphaned_anchor(server: ClusterApi, writer: Writer, operator: str, owner: Raw) -> bool:
    """Return whether an owner's anchor has lost its owner reference, which only an orphan deletion removes."""
    anchors = await server.resolve(ANCHORS.resource)
    for suffix in ("", _TEMPORARY):
        anchor = await _read_anchor(server, writer, anchors, _anchor_name(operator, identity(owner)) + suffix, owner)
        if anchor is not None and reference_to(anchor, identity(owner)) is None:
            return True
    return False


def _anchor_name(operator: str, uid: str) -> str:
    return f"{dns_label(operator)}-anchor-{uid}"


async def _read_anchor(server: ClusterApi, writer: Writer, anchors: Resource, name: str, owner: Raw) -> Raw | None:
    try:
        return await writer.cancellable(lambda: server.get(anchors, name, metadata(owner)["namespace"]))
    except NotFound as error:
        if not error.is_about_an_object:
            raise
        return None


class CrossNamespaceChildren:
    """Manage the lifetime of one object's cross-namespace children, during one handler call."""

    def __init__(self, call: ObjectCall) -> None:
        self._call = call
        self._owner = call.raw
        self._writer = call.writer
        self._author = call.state.author
        self._secondaries = call.controller.secondaries
        self._namespaces = call.controller.selection.namespaces
        """The watched namespaces. `None` stands for the whole cluster."""
        self._label_selector = f"{OWNER_LABEL}={call.uid}"

    @property
    def _is_possible(self) -> bool:
        return self._secondaries.reach_of(self._call.handler).crosses_namespaces and self._call.resource.namespaced

    @property
    def lifetime(self) -> Lifetime:
        return self._call.state.lifetime_of(self._owner)

    def note_listed(self) -> None:
        lifetime = self.lifetime
        lifetime.listed_by.add(self._call.manager)
        lifetime.is_listed_now = True
        lifetime.next_check = None

    def end_run(self, *, has_succeeded: bool) -> None:
        """Record the end of a reconcile. Only a successful one shows that its controller lists no child."""
        if (lifetime := self._call.state.lifetimes.get(identity(self._owner))) is None:
            return
        if has_succeeded and not lifetime.is_listed_now:
            lifetime.listed_by.discard(self._call.manager)
        lifetime.is_listed_now = False

    def are_listed(self) -> bool:
        """Return whether a controller that still reconciles the owner has listed a child in its last run."""
        listed_by = self.lifetime.listed_by
        return self._call.manager in listed_by or not listed_by.isdisjoint(self._call.other_managers())

    @contextlib.contextmanager
    def track_write(self) -> Iterator[None]:
        """Keep the owner's finalizer for a while if the write of a child gets no response."""
        try:
            yield
        except (ApiError, asyncio.CancelledError) as error:
            if not isinstance(error, ApiError) or has_unknown_outcome(error):
                self.lifetime.unconfirmed_until = self._call.state.now() + _REQUEST_TIMEOUT
            raise

    def check_watched(self, child: Raw) -> None:
        """Raise `ApiError` for a child that could be neither repaired nor found again."""
        namespace = metadata(child).get("namespace")
        if namespace is not None and None not in self._namespaces and namespace not in self._namespaces:
            message = (
                f"{child['kind']} {reference(child)} is not written, because the operator does not watch that "
                "namespace; create it, or add it with --watch-namespace"
            )
            # The operator would watch a selected namespace if that existed.
            is_missing = any(matches(namespace, pattern) for pattern in self._call.state.namespace_patterns)
            details = {"kind": "namespaces", "name": namespace} if is_missing else None
            raise ApiError(message, status=400, reason="BadRequest", details=details)

    async def prepare(self) -> None:
        """Make sure that the owner has the finalizer and the anchor, before a child is written. Raises `ApiError`."""
        controller = self._call.controller
        name = finalizer_name(self._author.operator)
        cached = self._writer.newest(self._call.resource, self._owner)
        owner = await finalizer_list.append(
            self._writer,
            self._call.resource,
            cached,
            lambda body: [] if name in finalizers(body) or not controller.selection.may_attach(body) else [name],
            controller.selector.finalizer_manager,
        )
        if name not in finalizers(owner) and not is_deleting(owner):
            raise Conflict(f"{reference(owner)} is no longer selected, so it gets no child outside its namespace")
        if name not in finalizers(owner) or is_deleting(owner) != is_deleting(self._owner):
            raise self._too_late()
        if is_deleting(owner):
            return  # a new anchor says nothing about a deletion that has already begun
        # Another replica may have deleted the cached anchor along with the finalizer.
        await self._create_anchor(trusts_cache=name in finalizers(cached))

    async def has_cached_anchor(self) -> bool:
        return bool(self._cached_anchors(await self._anchors(), identity(self._owner)))

    async def are_known(self) -> bool:
        """Return whether a watch shows a child that needs the finalizer."""
        return any(self._needs_finalizer(raw) for _, raw in await self._known())

    async def free_owner(self) -> bool:
        """
        Remove the finalizer and the anchor if the API server has no child that needs them, and return whether so.

        Raises `ApiError` if a list fails, or the owner changes meanwhile.
        """
        live = await self._writer.get_live(self._call.resource, self._owner)
        if is_deleting(live):
            return False
        for resource in await self._owned_resources():
            if any(map(self._needs_finalizer, await self.list_everywhere(resource))):
                return False
        anchors = await self._anchors()
        name = self._anchor_name(identity(live))
        found = [anchor for suffix in (_TEMPORARY, "") if (anchor := await self._read_anchor(anchors, name + suffix))]
        # The finalizer goes first, because it would take an orphan deletion without an anchor for a cascading one.
        await finalizer_list.remove_if_unchanged(
            self._writer,
            self._call.resource,
            live,
            finalizer_name(self._author.operator),
            self._call.controller.selector.finalizer_manager,
        )
        if found:
            self.lifetime.deleted_anchors = frozenset(map(identity, found))
        for anchor in found:
            await self._delete_anchor(anchors, metadata(anchor)["name"], identity(anchor))
        return True

    def _needs_finalizer(self, raw: Raw) -> bool:
        if not is_cross_namespace(self._owner, raw) or is_deleting(raw):
            return False
        marks = read_marks(raw, self._author.operator, self._owner)
        return decide_prune(marks, PruneContext(installation=self._author.installation)) is not PruneAction.IGNORE

    async def list_everywhere(self, resource: Resource) -> Sequence[Raw]:
        """List the children of one kind, also in unwatched namespaces if the role allows that. Raises `ApiError`."""
        list_in = functools.partial(self._writer.list_live, resource, labels=self._label_selector)
        try:
            with optional_request():
                return await list_in(None)
        except Forbidden:
            if None in self._namespaces or not (self._namespaces and resource.namespaced):
                raise
        results = await map_concurrently(list_in, sorted(self._namespaces, key=str))
        return [raw for listed in results for raw in listed]

    async def _create_anchor(self, *, trusts_cache: bool) -> None:
        anchors = await self._anchors()
        uid = identity(self._owner)
        for cached in self._cached_anchors(anchors, uid) if trusts_cache else ():
            if reference_to(cached, uid) and identity(cached) not in self.lifetime.deleted_anchors:
                return
        name = self._anchor_name(uid)
        if (anchor := await self._read_anchor(anchors, name)) is None:
            await self._replace_anchor(anchors, name, None)
        elif reference_to(anchor, uid) is None:
            # It was restored without its reference, and would make any deletion look like an orphan deletion. The role
            # allows no patch, so a temporary anchor records a real orphan deletion while this one is replaced.
            await self._check_not_deleting()
            temporary = name + _TEMPORARY
            await self._replace_anchor(anchors, temporary, await self._read_anchor(anchors, temporary))
            await self._replace_anchor(anchors, name, anchor)
            await self._delete_anchor(anchors, temporary)

    async def _replace_anchor(self, anchors: Resource, name: str, stored: Raw | None) -> None:
        """Create an anchor in place of a stored one. Raises `Conflict` if it may have missed the owner's deletion."""
        if stored is not None:
            await writes.delete(self._call, anchors, stored)
        with contextlib.suppress(AlreadyExists):
            await writes.create(self._call, anchors, self._anchor(anchors, name))
        await self._check_not_deleting()

    async def _delete_anchor(self, anchors: Resource, name: str, uid: str | None = None) -> None:
        with contextlib.suppress(NotFound):
            namespace = metadata(self._owner)["namespace"]
            await self._writer.delete(anchors, name, namespace, uid=uid, written_by=self._call.written_by)

    async def delete_anchor_of(self, predecessor: str) -> None:
        """Delete the restored anchor of an earlier object with the owner's name, given that object's UID."""
        anchors = await self._anchors()
        for anchor in self._cached_anchors(anchors, predecessor):
            if not references_of(anchor):
                # This raises if the owner is gone, in which case the UID may be that of a newer one.
                await self._call.refresh()
                with contextlib.suppress(NotFound, Conflict):
                    await writes.delete(self._call, anchors, anchor)

    async def _check_not_deleting(self) -> None:
        if is_deleting(await self._call.refresh()):
            raise self._too_late()

    def _too_late(self) -> Conflict:
        return Conflict(f"{reference(self._owner)} is being deleted, so it gets no child outside its namespace")

    async def read_propagation(self, live: Raw) -> Literal["orphan", "cascade"]:
        """Return what the deletion of the owner, which was just read, does to its children."""
        if "orphan" in finalizers(live):
            return "orphan"
        if not self._is_possible:
            return "cascade"
        is_orphaned = await has_orphaned_anchor(self._writer.server, self._writer, self._author.operator, live)
        return "orphan" if is_orphaned else "cascade"

    async def finalize(self) -> None:
        """Delete the cross-namespace children, or orphan them in an orphan deletion."""
        if not is_deleting(self._owner) or not self._is_possible:
            return  # for example, it has only left a selector
        await self.warn_without_record()
        failures = Failures()
        children, is_complete = await self._list(failures)
        propagation = await self.read_propagation(await self._writer.get_live(self._call.resource, self._owner))
        context = PruneContext(installation=self._author.installation, is_orphan_deletion=propagation == "orphan")
        for resource, child in children:
            marks = read_marks(child, self._author.operator, self._owner)
            context.is_retained_by_policy = is_retained_by_policy(resource, child, self._owner)
            action = decide_prune(marks, context)
            if action is PruneAction.REPORT_INSTALLATION:
                is_complete = False
            try:
                await writes.prune(self._call, resource, child, self._owner, action, marks)
            except ApiError as error:
                if not (isinstance(error, NotFound) and error.is_about_an_object):
                    failures.add(child, error)
        failures.check()
        # Without the anchor, a repeated call or another installation would delete a child that still has its label.
        if context.is_orphan_deletion and is_complete:
            anchors = await self._anchors()
            name = self._anchor_name(identity(self._owner))
            await self._delete_anchor(anchors, name)
            if await self._read_anchor(anchors, name + _TEMPORARY) is not None:
                await self._delete_anchor(anchors, name + _TEMPORARY)

    async def _list(self, failures: Failures) -> tuple[list[tuple[Resource, Raw]], bool]:
        """
        Return the children, and whether no forbidden namespace was skipped.

        They are listed from the API server, because the cache may lack another replica's last write.
        """
        is_complete = True
        found: dict[str, tuple[Resource, Raw]] = {}
        for resource in await self._owned_resources():
            namespaces = sorted(self._namespaces, key=str) if resource.namespaced else [None]
            results = await map_concurrently(functools.partial(self._list_in, resource), namespaces)
            # If every list fails, the cause is not a deleted namespace.
            has_access = not all(isinstance(listed, ApiError) for listed in results)
            for namespace, listed in zip(namespaces, results, strict=True):
                if not isinstance(listed, ApiError):
                    for raw in listed:
                        if is_cross_namespace(self._owner, raw) and not is_deleting(raw):
                            found[identity(raw)] = (resource, raw)
                elif has_access and await self._may_skip(resource, namespace, listed):
                    self._warn_of_skip(resource, namespace)
                    is_complete = False
                else:
                    dynamic = (
                        self._secondaries.reach_of(self._call.handler).owning_any
                        if isinstance(listed, Forbidden)
                        else ()
                    )
                    if keys := [one.record_key for one in dynamic if one.covers(resource)]:
                        listed.message += (
                            f"; or, if there is no such child, remove the kind from the annotation {keys[0]}"
                        )
                    failures.add({"kind": resource.kind, "metadata": {"namespace": namespace, "name": "*"}}, listed)
        return list(found.values()), is_complete

    async def _owned_resources(self) -> list[Resource]:
        """Return the resources in `owns` and in the record of kinds, except those whose CRD is not installed."""
        resources: list[Resource] = []
        named = [owned.resource for owned in self._secondaries.reach_of(self._call.handler).owned if owned != ANCHORS]
        for selector in dict.fromkeys([*named, *self._dynamic_kinds()]):
            try:
                resource = await self._writer.server.resolve(selector)
                if selector in named or ("list" in resource.verbs and resource not in resources):
                    resources.append(resource)
            except ApiError as error:
                # An upgrade of the cluster can remove a recorded built-in kind.
                if not isinstance(error, NotFound) and (error.status != 400 or selector in named):
                    raise
                # A starting API server omits kinds too, but only a deleted CRD takes the known children with it.
                known = await self._known()
                resources += dict.fromkeys(resource for resource, _ in known if selector.matches_kind(resource))
        return resources

    def _dynamic_kinds(self) -> Iterator[ResourceSelector]:
        """Yield the recorded kinds, and those whose caches show a child. Raises `ValueError` for too long a record."""
        for dynamic in self._secondaries.reach_of(self._call.handler).owning_any:
            for body in (self._owner, dynamic.newest(self._owner)):
                yield from recorded_kinds(body, dynamic.record_key)
            yield from dynamic.kinds_with_children(identity(self._owner))

    async def warn_without_record(self) -> None:
        """Warn if the anchor shows that the owner has had cross-namespace children, but their kinds are unknown."""
        if not ((dynamic := self._secondaries.reach_of(self._call.handler).owning_any) and self._is_possible):
            return
        key = dynamic[0].record_key
        owner = dynamic[0].newest(self._owner)
        if annotation_of(owner, key) is not None or finalizer_name(self._author.operator) not in finalizers(owner):
            return
        anchors = await self._anchors()
        if await self._read_anchor(anchors, self._anchor_name(identity(owner))) is not None:
            logger.warning(
                "%s lacks the annotation %s, so children outside its namespace may be left behind, unless owns= names "
                "their kind or the handler lists it. You can find them by the label %s.",
                reference(self._owner),
                key,
                self._label_selector,
            )

    async def _list_in(self, resource: Resource, namespace: str | None) -> Sequence[Raw] | ApiError:
        try:
            return await self._writer.list_live(resource, namespace, self._label_selector)
        except ApiError as error:
            if not error.status or is_not_leading(error):
                raise  # the other lists would fail too
            return error

    async def _may_skip(self, resource: Resource, namespace: str | None, error: ApiError) -> bool:
        """Return whether a namespace seems to be gone with the operator's Role, which must not block every deletion."""
        if not (isinstance(error, Forbidden) and self._writer.forbidden_lists.is_lasting(resource, namespace)):
            return False
        known = await self._known()
        return all(metadata(raw).get("namespace") != namespace for _, raw in known)

    def _warn_of_skip(self, resource: Resource, namespace: str | None) -> None:
        logger.warning(
            "Any %s of %s in the namespace %s are left behind, because the operator may not list them. If that "
            "namespace was deleted, remove it from --watch-namespace. Otherwise, you can find them by the label %s.",
            resource.kind_name,
            reference(self._owner),
            namespace,
            self._label_selector,
        )

    def _known(self) -> Awaitable[Sequence[tuple[Resource, Raw]]]:
        return self._secondaries.children(self._call.handler, self._owner, self._label_selector)

    def _anchors(self) -> Awaitable[Resource]:
        return self._writer.server.resolve(ANCHORS.resource)

    def _anchor_name(self, uid: str) -> str:
        return _anchor_name(self._author.operator, uid)

    def _cached_anchors(self, anchors: Resource, uid: str) -> Sequence[Raw]:
        return self._writer.cached(anchors, self._anchor_name(uid), metadata(self._owner)["namespace"])

    def _anchor(self, anchors: Resource, name: str) -> Raw:
        meta = metadata(self._owner)
        owner: dict[str, Any] = {"apiVersion": self._owner["apiVersion"], "kind": self._owner["kind"]}
        return {
            "apiVersion": anchors.api_version,
            "kind": anchors.kind,
            "metadata": {
                "name": name,
                "namespace": meta["namespace"],
                "labels": {ANCHOR_LABEL: "true"},
                "ownerReferences": [{**owner, "name": meta["name"], "uid": meta["uid"]}],
            },
            "revision": 1,
            "data": {"purpose": "Shows opkit whether the owner's deletion keeps its children in other namespaces."},
        }

    async def _read_anchor(self, anchors: Resource, name: str) -> Raw | None:
        return await _read_anchor(self._writer.server, self._writer, anchors, name, self._owner)


class Failures:
    """Collect the first error in each namespace and of each cluster-scoped child, to go on with others (rule 13.30)."""

    def __init__(self) -> None:
        self.errors: dict[Hashable, ApiError] = {}
        self._failed_crds = Definitions()

    def blocks(self, child: Raw) -> bool:
        """Return whether a child's Namespace or CRD, or an earlier child in its namespace, has failed."""
        return bool(self.errors) and (_place_of(child) in self.errors or self._failed_crds.of(child) is not None)

    def add(self, child: Raw, error: ApiError) -> None:
        """Record the error of a request for a child, or raise it if no other request should follow."""
        # Without a response or without leadership, the other requests would fail too.
        if not error.status or is_not_leading(error):
            raise error
        if (name := reference(child)) not in error.message:  # a quota or a policy may not name the namespace
            error.message = f"{child.get('kind')} {name}: {error.message}"
        self.errors.setdefault(_place_of(child), error)
        self._failed_crds.add(child)

    def check(self) -> None:
        """Raise the first error, with the others in its message."""
        if not self.errors:
            return
        first, *others = self.errors.values()
        if others:
            more = f"; and {len(others) - _NAMED} more" if len(others) > _NAMED else ""
            first.message = f"{first.message}; also {'; '.join(map(str, others[:_NAMED]))}{more}"
        raise first


def lacks_namespace(error: ApiError) -> bool:
    """Return whether a write has failed because its namespace is missing or terminating."""
    is_missing = error.status in (400, 404) and error.details.get("kind") == "namespaces"
    return is_missing or any(cause.get("reason") == "NamespaceTerminating" for cause in causes_of(error))


def _place_of(child: Raw) -> Hashable:
    meta = metadata(child)
    if (child.get("apiVersion"), child.get("kind")) == ("v1", "Namespace"):
        return str(meta.get("name"))  # it may be someone else's, so nothing may be written into it
    return meta.get("namespace") or (child.get("kind"), meta.get("name"))
