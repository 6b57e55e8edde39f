"""
Explained: one object, with the decisions about it.

Takes the names that a person has typed; gives the object as each controller has it, and the last decisions, oldest
first, also after its end. Where there is nothing, it says why that can be.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from opkit._core.api.body import Raw, finalizers, identity, metadata
from opkit._core.api.resource import ResourceSelector
from opkit._core.config.settings import Role
from opkit._endpoints.status.controllers import in_room
from opkit._endpoints.status.objects import row

if TYPE_CHECKING:
    from opkit._runtime.controller.served_resource import ServedResource
    from opkit._runtime.operator import Operator

# So many namespaces, or resources, are named.
_NAMED = 10

# So many names are compared before the loop may do something else.
_SLICE = 5000


MISSING = "its CustomResourceDefinition or its namespace is missing"


class Unknown(Exception):
    """Nothing is known of an object; the text says why that can be."""


async def explained(operator: Operator, resource: str, namespace: str | None, name: str) -> dict[str, Any]:
    """
    All that is known of an object. Without a namespace it is the only one of that name.

    Raises `Unknown`.
    """
    try:
        room = operator._internals.resource(resource)
    except TypeError as error:
        raise Unknown(str(error)) from error
    if room is None:
        raise Unknown(_why_unserved(operator, resource))
    if not room.controllers:
        raise Unknown(
            f"{room.resource.kind_name} has no controller here: its changes run the objects that they concern"
        )
    if not room.resource.namespaced:
        namespace = None
    elif namespace is None:
        namespace = await _only_namespace(room, name)
    clock = operator.clock
    raw, decisions = room.find(name, namespace), operator.explain(resource, name, namespace)
    if raw is None and not decisions:
        raise Unknown(await _why_unknown(operator, room, namespace, name))
    return {
        "resource": room.resource.kind_name,
        "namespace": namespace,
        "name": name,
        "gone": raw is None,
        "elsewhere": _elsewhere(operator, room, raw),
        "shared_queue": operator._internals.queue_client is not None,
        **_of_body(raw or {}),
        "controllers": [
            row(one, identity(raw), raw, clock)
            for one in in_room(room, clock.now())
            if raw is not None and identity(raw) in one.controller.store and one.controller.view.matches(raw)
        ],
        "decisions": [_shown(one, room) for one in decisions],
    }


def _elsewhere(operator: Operator, room: ServedResource, raw: Raw | None) -> str | None:
    """The replica that works on an object, if it is another one; empty if nobody does."""
    if raw is None or (operator.leads and any(controller.is_ours(raw) for controller in room.controllers)):
        return None
    return operator.owner(room.resource.kind_name, metadata(raw)["name"], metadata(raw).get("namespace")) or ""


def _shown(decision: dict[str, Any], room: ServedResource) -> dict[str, Any]:
    """A decision in which controllers are named as everywhere outside."""
    names = {one.name: one.stats.name for one in room.controllers}
    return {key: names.get(value, value) if key == "controller" else value for key, value in decision.items()}


def _of_body(raw: Raw) -> dict[str, Any]:
    """What is shown of an object's body: nothing that its author has written."""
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


async def _only_namespace(room: ServedResource, name: str) -> str | None:
    """The namespace of the only object of this name; `default` if there is none."""
    found = sorted(await _namespaces(room, name))
    if len(found) > 1:
        raise Unknown(f"{name} is in several namespaces: choose one of {_few(found)}")
    return found[0] if found else "default"


async def _namespaces(room: ServedResource, name: str) -> set[str]:
    """Where there is, or was, an object of this name. In slices, since each has to be looked at."""
    known = [place for store in room.stores.values() for place in store.names()]
    found = {where for where, _, one in (text.rpartition("/") for text in room.kind.decision_log.gone()) if one == name}
    for start in range(0, len(known), _SLICE):
        found |= {where for where, one in known[start : start + _SLICE] if one == name and where}
        await asyncio.sleep(0)
    return found - {""}


def _why_unserved(operator: Operator, resource: str) -> str:
    missing = operator.unserved()
    if missing is None:
        return f"{resource} is not served yet: the API server has not said what there is"
    if planned := [one for one in missing if ResourceSelector.parse(resource).may_equal(ResourceSelector.parse(one))]:
        return f"{planned[0]} is not watched: {MISSING}"
    names = sorted({room.resource.kind_name for room in operator._internals.resources() if room.controllers})
    return f"no handler here is for {resource}; there are some for {_few(names) or 'nothing'}"


async def _why_unknown(operator: Operator, room: ServedResource, namespace: str | None, name: str) -> str:
    where, elsewhere = f"{namespace}/{name}" if namespace else name, sorted(await _namespaces(room, name))
    reasons = "; or ".join(_reasons(operator, room, namespace, elsewhere))
    return f"{room.resource.kind_name} {where} is not known here: {reasons}"


def _reasons(operator: Operator, room: ServedResource, namespace: str | None, elsewhere: list[str]) -> Iterator[str]:
    if operator.settings.queue.role is Role.WORK:
        yield "this process only works for a shared queue; ask one that watches, or `opkit backlog`"
        return
    streams = [stream for stream in operator.streams() if stream.scope.resource == room.resource]
    if any(not stream.listed for stream in streams):
        yield "not everything is listed yet"
    if elsewhere:
        yield f"there is one in {_few(elsewhere)}"
    if not operator.settings.leader_election.warm:
        yield "another replica has it, which `opkit lease` knows"
    watched = {stream.scope.namespace for stream in streams}
    if namespace is not None and None not in watched and namespace not in watched:
        yield f"the operator serves only {_few(sorted(map(str, watched)))}" if watched else MISSING
    selectors = {one.plan.label_selector or one.plan.field_selector for one in room.controllers}
    if None not in selectors:
        yield f"it does not match {' or '.join(sorted(map(str, selectors)))}"
    yield "it does not exist, or has been gone for long"


def _few(names: list[str]) -> str:
    more = f" and {len(names) - _NAMED} more" if len(names) > _NAMED else ""
    return ", ".join(names[:_NAMED]) + more
