"""
Recognize the updates that only advance a deletion, which no admission handler may block (rule 23.6).

The two objects of such a request can still differ, through defaults and mutating webhooks. The API server records the
client's changes in `managedFields` before it calls any webhook, which tells them apart.
"""

import asyncio
import datetime
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw, finalizers, is_deleting, metadata
from opkit._core.api.marks import CLEANUPS_ANNOTATION
from opkit._core.api.patches import same
from opkit._core.api.protocol import ClusterApi, optional_request
from opkit._core.api.resource import CRDS
from opkit._kubemodel import field_sets
from opkit._kubemodel.structure import SchemaNode
from opkit._registry.predicates.kopf_state import KopfState
from opkit._runtime.writer import kopf_cleanups
from opkit.errors import ApiError

_BOOKKEEPING = ("finalizers", "managedFields", "generation", "resourceVersion")

# Seconds to wait for a CRD. The shortest timeout of a webhook is 1 s.
_TIMEOUT = 0.5


async def only_advances_deletion(request: Raw, kopf: KopfState | None, cluster: ClusterApi | None) -> bool:
    """Return whether a client only removes finalizers from a terminating object, or records a cleanup's progress."""
    old, new = request.get("oldObject"), request.get("object")
    if old is None or new is None or not is_deleting(old) or not _is_progress(old, new, kopf):
        return False
    before, after = _content(old, kopf), _content(new, kopf)
    if not _needs_review(request, before, after):
        return True
    # The API server attributes the defaults of the request's version to the client.
    return not _needs_review(request, await _with_defaults(request, before, after, cluster), after)


def _is_progress(old: Raw, new: Raw, kopf: KopfState | None) -> bool:
    return (
        set(finalizers(new)) < set(finalizers(old))
        or kopf_cleanups.recorded_cleanups(new) != kopf_cleanups.recorded_cleanups(old)
        or (kopf is not None and kopf.state_of(new) != kopf.state_of(old))
    )


def _content(raw: Raw, kopf: KopfState | None) -> Raw:
    """Return an object without the fields that record the progress of its deletion."""
    raw = raw if kopf is None else kopf.without_state(raw)
    meta = {key: value for key, value in metadata(raw).items() if key not in _BOOKKEEPING}
    annotations = meta.get("annotations") or {}
    meta["annotations"] = {key: text for key, text in annotations.items() if key != CLEANUPS_ANNOTATION}
    return {**raw, "metadata": meta}


def _needs_review(request: Raw, before: Raw, after: Raw) -> bool:
    """Return whether the client has changed an object's content. In doubt, it has if the change would be stored."""
    if not (entries := metadata(request["object"]).get("managedFields")):
        return not same(before, after) and _is_stored(request)
    clients = [field_sets.tree_of(one) for one in entries if _may_be_client(one, request)]
    if _is_converted(request):
        # The client's entry names the fields of another version, so only the top-level ones can be matched.
        clients = [
            {key: below if key == field_sets.field("metadata") else {} for key, below in one.items()} for one in clients
        ]
    changes = list(_client_changes(before, after, clients, [field_sets.tree_of(one) for one in entries]))
    return any(changes) or (bool(changes) and _is_stored(request))


def _client_changes(old: Raw, new: Raw, clients: list[Raw], everyone: list[Raw]) -> Iterator[bool]:
    """
    Yield a value for each difference that the client may have made: whether it certainly has.

    `everyone` has the field sets (FieldsV1) of all managers after the request, and `clients` those that may be its own.
    """
    for key in old | new:
        step = field_sets.field(key)
        by_client, by_anyone = ([one[step] for one in sets if step in one] for sets in (clients, everyone))
        if key not in new:
            if not by_anyone:  # a field that a webhook removes keeps its managers
                yield False
        elif key not in old:
            if by_client:
                yield True
        elif not same(old[key], new[key]):
            is_atomic = bool(old[key]) and {} in by_client
            if isinstance(old[key], dict) and isinstance(new[key], dict) and not is_atomic:
                yield from _client_changes(old[key], new[key], by_client, by_anyone)
            elif by_client:  # possibly since an earlier request
                yield False


def _may_be_client(entry: Raw, request: Raw) -> bool:
    """Return whether a `managedFields` entry has the request's manager, if known, and changed during the deletion."""
    meta = metadata(request["oldObject"])
    grace = datetime.timedelta(seconds=meta.get("deletionGracePeriodSeconds") or 0)
    deadline, written = meta["deletionTimestamp"], entry.get("time") or meta["deletionTimestamp"]
    is_recent = datetime.datetime.fromisoformat(written) >= datetime.datetime.fromisoformat(deadline) - grace
    return is_recent and (request.get("options") or {}).get("fieldManager") in (None, "", entry.get("manager"))


def _is_stored(request: Raw) -> bool:
    """Return whether the API server will store an update of a terminating object, instead of deleting the object."""
    new = request["object"]
    return bool(
        finalizers(new)
        or metadata(request["oldObject"]).get("deletionGracePeriodSeconds")
        or request.get("subResource")
        or (new.get("kind") == "Namespace" and (new.get("spec") or {}).get("finalizers"))
    )


def _is_converted(request: Raw) -> bool:
    """Return whether the API server has converted the objects from the client's version to the webhook's."""
    return request.get("requestResource") not in (None, request["resource"])


async def _with_defaults(request: Raw, before: Raw, after: Raw, cluster: ClusterApi | None) -> Raw:
    """Add the defaults of the request's version to the old object. If they are unknown, any new field may be one."""
    named = request["resource"]
    if "." not in (named.get("group") or ""):  # a built-in kind has the same defaults in both objects
        return before
    assumed: Raw = _with_new_fields(before, after)
    if cluster is None or _is_converted(request):
        return assumed
    try:
        with optional_request():
            async with asyncio.timeout(_TIMEOUT):
                crd = await cluster.get(CRDS, f"{named['resource']}.{named['group']}")
    except (ApiError, TimeoutError) as error:
        return before if isinstance(error, ApiError) and error.status == 404 else assumed
    for version in crd["spec"]["versions"]:
        if version["name"] == named["version"] and (schema := version.get("schema", {}).get("openAPIV3Schema")):
            before = SchemaNode(schema, is_root=True).complete(before, [])
    return before


def _with_new_fields(old: Any, new: Any) -> Any:
    """Return `old` with the fields that only `new` has, at any depth."""
    if isinstance(old, dict) and isinstance(new, dict):
        return new | {key: _with_new_fields(value, new.get(key)) for key, value in old.items()}
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return list(map(_with_new_fields, old, new, strict=True))
    return old
