"""Look up one object's state and its recent events, reconciles and writes, or explain why the object is unknown."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw, finalizers, identity, metadata, reference
from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import Role
from opkit._endpoints.status.controllers import snapshots_of
from opkit._endpoints.status.formatting import join_truncated
from opkit._endpoints.status.hosted import HostedSnapshot
from opkit._endpoints.status.rows import row
from opkit._endpoints.status.waiting import not_ready
from opkit._runtime.resource.undeclared_finalizers import describe
lazy from opkit._runtime.kopf.objects import KopfObject
lazy from opkit._runtime.manager.served_resource import ServedResource
lazy from opkit._runtime.operator import Operator

# The number of names compared before yielding to the event loop.
_SLICE = 5000


MISSING = "the resource's CustomResourceDefinition or the watched namespace is missing"


class UnknownObject(Exception):
    """Report an unknown object, with the possible reasons in the message."""


async def explain_object(operator: Operator, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
    """
    Return an object's state in each controller and its recent events, reconciles and writes, even after deletion.

    Without a namespace, the name must be unique. Raises `UnknownObject`.
    """
    try:
        served = operator._internals.resource(resource)
    except TypeError as error:
        raise UnknownObject(str(error)) from error
    snapshot = HostedSnapshot.of(operator)
    kinds = _hosted_kinds(snapshot, resource, served) if snapshot is not None and operator.leads else set()
    if snapshot is None or not kinds:
        return await _explain_own(operator, served, resource, namespace, name)
    if (hosted := await _find_hosted(snapshot, kinds, namespace, name)) is not None:
        own = None
        with contextlib.suppress(UnknownObject):
            own = await _explain_own(operator, served, resource, metadata(hosted.body).get("namespace"), name)
        return _with_hosted(own, snapshot, hosted)
    if served is not None and served.controllers:
        return await _explain_own(operator, served, resource, namespace, name)
    raise UnknownObject(
        f"{min(kinds)} {'/'.join(filter(None, (namespace, name)))} not found among the objects of the kopf handlers: "
        "it does not exist or was deleted, matches no handler's filters, or has needed no handler since kopf started"
    )


def _hosted_kinds(snapshot: HostedSnapshot, resource: str, served: ServedResource | None) -> set[str]:
    """Return the kinds with this name that kopf watches. If opkit's handlers use the name too, they decide."""
    selector = ResourceSelector.parse(resource)
    kinds = {one.kind_name for one in snapshot.host.resources() if selector.matches_kind(one)}
    return kinds if served is None else kinds & {served.resource.kind_name}


async def _find_hosted(
    snapshot: HostedSnapshot, kinds: set[str], namespace: str | None, name: str
) -> KopfObject | None:
    """Return the only object with this name that kopf has handled, regularly yielding to the event loop."""
    known, found = list(snapshot.objects.values()), list["KopfObject"]()
    for start in range(0, len(known), _SLICE):
        found += [one for one in known[start : start + _SLICE] if metadata(one.body).get("name") == name]
        await asyncio.sleep(0)
    found = [one for one in found if one.resource.kind_name in kinds]
    found = [one for one in found if namespace in (None, metadata(one.body).get("namespace") or namespace)]
    if len(found) > 1:
        names = sorted(f"{one.resource.kind_name} {reference(one.body)}" for one in found)
        raise UnknownObject(f"several objects are named {name}; choose one of {join_truncated(names)}")
    return found[0] if found else None


def _with_hosted(own: dict[str, Any] | None, snapshot: HostedSnapshot, hosted: KopfObject) -> dict[str, Any]:
    """Add the state and the last attempts of an object's kopf handlers to what opkit's controllers know of it."""
    found = own or {
        "resource": hosted.resource.kind_name,
        "namespace": metadata(hosted.body).get("namespace"),
        "name": metadata(hosted.body).get("name"),
        "gone": False,
        "elsewhere": None,
        "shared_queue": False,
        **_public_metadata(hosted.body),
        "not_ready": None,
        "undeclared_finalizers": [],
        "controllers": [],
        "decisions": [],
    }
    decisions = sorted([*found["decisions"], *snapshot.decisions(hosted)], key=lambda one: one["at"])
    return {**found, "controllers": [*found["controllers"], *snapshot.rows(hosted)], "decisions": decisions}


async def _explain_own(
    operator: Operator, served: ServedResource | None, resource: str, namespace: str | None, name: str
) -> dict[str, Any]:
    if served is None:
        raise UnknownObject(_why_not_watched(operator, resource))
    if not served.controllers:
        raise UnknownObject(
            f"{served.resource.kind_name} has no controller and is only watched for other objects; run `opkit "
            "explain` on the object's owner instead, or on an object that refers to it"
        )
    if not served.resource.namespaced:
        namespace = None
    elif namespace is None:
        namespace = await _only_namespace(served, name)
    clock = operator.clock
    raw, decisions = served.find(name, namespace), operator.explain(resource, name, namespace)
    if raw is None and not decisions:
        raise UnknownObject(await _why_unknown(operator, served, namespace, name))
    return {
        "resource": served.resource.kind_name,
        "namespace": namespace,
        "name": name,
        "gone": raw is None,
        "elsewhere": _other_owner(operator, served, raw),
        "shared_queue": operator._internals.queue_client is not None,
        **_public_metadata(raw or {}),
        "not_ready": not_ready(raw or {}),
        "undeclared_finalizers": [
            {"finalizer": name, "message": describe(name, raw or {}, served.resource)}
            for name in served.kind.undeclared_finalizers.of(raw or {}, served.resource)
        ],
        "controllers": [
            row(one, identity(raw), raw, clock)
            for one in snapshots_of(served, clock.now())
            if raw is not None and identity(raw) in one.controller.store and one.controller.selector.view.matches(raw)
        ],
        "decisions": [_with_display_name(one, served) for one in decisions],
    }


def _other_owner(operator: Operator, served: ServedResource, raw: Raw | None) -> str | None:
    """
    Return the name of the other replica that reconciles an object.

    Return `None` if this replica reconciles the object or the object is gone, and `""` if no replica does.
    """
    if raw is None or (operator.leads and served.controllers and served.selection.is_ours(raw)):
        return None
    return operator.owner(served.resource.kind_name, metadata(raw)["name"], metadata(raw).get("namespace")) or ""


def _with_display_name(decision: dict[str, Any], served: ServedResource) -> dict[str, Any]:
    """Give an entry's controller the name that the metrics and `opkit check` use."""
    names = {one.name: one.stats.name for one in served.controllers}
    return {key: names.get(value, value) if key == "controller" else value for key, value in decision.items()}


def _public_metadata(raw: Raw) -> dict[str, Any]:
    """Return the fields of an object's metadata that the status API may expose. Labels and annotations are left out."""
    meta = metadata(raw)
    owners = meta.get("ownerReferences") or []
    return {
        "uid": meta.get("uid"),
        "generation": meta.get("generation"),
        "created": meta.get("creationTimestamp"),
        "deleted": meta.get("deletionTimestamp"),
        "finalizers": list(finalizers(raw)),
        "owners": [f"{owner.get('kind')}/{owner.get('name')}" for owner in owners],
    }


async def _only_namespace(served: ServedResource, name: str) -> str | None:
    """Return the namespace of the only object with this name, or `default` if there is none."""
    found = sorted(await _namespaces(served, name))
    if len(found) > 1:
        raise UnknownObject(
            f"an object named {name} exists in several namespaces; choose one of {join_truncated(found)}"
        )
    return found[0] if found else "default"


async def _namespaces(served: ServedResource, name: str) -> set[str]:
    """Return the namespaces that have or had an object with this name, regularly yielding to the event loop."""
    known = [place for store in served.stores.values() for place in store.names()]
    found = {
        where for where, _, one in (text.rpartition("/") for text in served.kind.decision_log.gone()) if one == name
    }
    for start in range(0, len(known), _SLICE):
        found |= {where for where, one in known[start : start + _SLICE] if one == name and where}
        await asyncio.sleep(0)
    return found - {""}


def _why_not_watched(operator: Operator, resource: str) -> str:
    missing = operator.unserved()
    if operator._internals.kopf is not None and not operator.leads:
        return f"{resource} is not watched: this replica is on standby, and only the leader runs the kopf handlers"
    if missing is None:
        return f"{resource} is not watched yet: the operator is waiting for API discovery"
    if planned := [one for one in missing if ResourceSelector.parse(resource).may_equal(ResourceSelector.parse(one))]:
        return f"{planned[0]} is not watched: {MISSING}"
    hosted = operator._internals.kopf.resources() if operator._internals.kopf is not None else []
    own = [served.resource for served in operator._internals.resources() if served.controllers]
    names = sorted({one.kind_name for one in (*own, *hosted)})
    return f"the operator has no handler for {resource}; it handles {join_truncated(names) or 'nothing'}"


async def _why_unknown(operator: Operator, served: ServedResource, namespace: str | None, name: str) -> str:
    where, elsewhere = f"{namespace}/{name}" if namespace else name, sorted(await _namespaces(served, name))
    reasons = "; or ".join(_reasons(operator, served, namespace, elsewhere))
    return f"{served.resource.kind_name} {where} not found in the operator's cache: {reasons}"


def _reasons(operator: Operator, served: ServedResource, namespace: str | None, elsewhere: list[str]) -> Iterator[str]:
    if operator.settings.queue.role is Role.WORK:
        yield (
            "this process is only a queue worker (--role work) and has no cache; query a process that "
            "watches the cluster, or run `opkit queue`"
        )
        return
    streams = [stream for stream in operator.streams() if stream.scope.resource == served.resource]
    if any(not stream.listed for stream in streams):
        yield "the cache is not synced yet"
    if elsewhere:
        yield f"an object of that name exists in another namespace ({join_truncated(elsewhere)})"
    if not operator.settings.leader_election.cache_all_shards:
        yield "the object is assigned to another replica (see `opkit lease`)"
    watched = {stream.scope.namespace for stream in streams}
    if namespace is not None and None not in watched and namespace not in watched:
        yield (
            f"the operator watches only these namespaces: {join_truncated(sorted(map(str, watched)))}"
            if watched
            else MISSING
        )
    plans = [controller.plan for controller in served.controllers]
    selectors = {",".join(filter(None, (plan.label_selector, plan.field_selector))) for plan in plans}
    if "" not in selectors:
        yield f"the object does not match the selector {' or '.join(sorted(map(str, selectors)))}"
    yield "the object does not exist, or was deleted long ago"
