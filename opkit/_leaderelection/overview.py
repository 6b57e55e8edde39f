"""
Summarize an election from its Leases alone, for `opkit lease` and other external viewers.

Replicas are identified by their pod names. Never base decisions on the ages here: they compare two machines' clocks.
"""

import datetime
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import SHARD_MAP_ANNOTATION
from opkit._core.sharding import InvalidShardMap, ShardMap, ShardMember, ranges, read, shard_of, shard_of_text
from opkit._leaderelection import lease_metadata
from opkit._leaderelection.lease_metadata import LeaseRecord, annotation_of


def overview(lease: Raw, members: Sequence[Raw], now: datetime.datetime) -> dict[str, Any]:
    """Summarize an election's Lease and, with sharding, the Lease of each replica."""
    meta = metadata(lease)
    found = {"lease": meta["name"], "namespace": meta["namespace"]}
    if not _is_sharded(lease, members):
        return {**found, "mode": "single", **_holder_summary(lease, now)}
    return {**found, "mode": "scoped", **_sharding_summary(lease, members, now)}


def _is_sharded(lease: Raw, members: Sequence[Raw]) -> bool:
    return annotation_of(lease, SHARD_MAP_ANNOTATION) is not None or bool(members)


def _holder_summary(lease: Raw, now: datetime.datetime) -> dict[str, Any]:
    """Summarize the holder and age of one Lease. In the result, `silent` is true if the Lease has expired."""
    record = LeaseRecord.of(lease)
    age = _age(record.renewed, now)
    return {
        "holder": record.holder or None,
        "since": record.acquired if record.holder else None,
        "renewed": record.renewed,
        "age": age,
        "duration": record.duration,
        "silent": bool(record.holder) and age is not None and age > record.duration,
        "transitions": record.transitions,
    }


def _age(stamp: str | None, now: datetime.datetime) -> float | None:
    try:
        return max((now - datetime.datetime.fromisoformat(stamp or "")).total_seconds(), 0.0)
    except ValueError, TypeError:  # missing or malformed
        return None


def _sharding_summary(lease: Raw, members: Sequence[Raw], now: datetime.datetime) -> dict[str, Any]:
    map, problem = None, None
    try:
        map = map_of(lease)
    except InvalidShardMap as error:
        problem = str(error)
    bodies = {metadata(body)["name"]: body for body in members}
    return {
        "epoch": map.epoch if map is not None else None,
        "slots": map.layout.count if map is not None else None,
        "by": map.layout.key if map is not None else None,
        "problem": problem,
        "members": list(_members(lease, map.members if map is not None else {}, bodies, now)),
        "handovers": list(_handovers(lease, map, bodies)) if map is not None else [],
    }


def map_of(lease: Raw) -> ShardMap | None:
    """Return the shard map in a Lease, or `None`. Raises `InvalidShardMap`."""
    text = annotation_of(lease, SHARD_MAP_ANNOTATION)
    return read(text) if text is not None else None


def _members(
    lease: Raw, known: Mapping[str, ShardMember], bodies: Mapping[str, Raw], now: datetime.datetime
) -> Iterator[dict[str, Any]]:
    """Describe the replicas in the shard map, and those that are waiting to be added to it."""
    for name in sorted(known.keys() | {name for name, body in bodies.items() if LeaseRecord.of(body).holder}):
        body = bodies.get(name, {})
        shards = known[name].shards if name in known else frozenset()
        yield {
            "pod": _pod(lease, name),
            **_holder_summary(body, now),
            "slots": ranges(shards),
            "count": len(shards),
            "serves": sorted(lease_metadata.serves_of(body)),
            "joins": name not in known,
            "leaves": lease_metadata.is_leaving(body),
            # No shard is taken over until all members have acknowledged the map.
            "up_to_date": lease_metadata.acknowledged_map_of(body) == metadata(lease).get("resourceVersion"),
        }


def _handovers(lease: Raw, map: ShardMap, bodies: Mapping[str, Raw]) -> Iterator[dict[str, str]]:
    """Yield the shard handovers in progress: reassigned shards whose previous replica is still reconciling them."""
    for name, body in sorted(bodies.items()):
        for other, member in map.members.items():
            if other != name and (shards := member.shards & lease_metadata.draining_shards_of(body)):
                yield {"slots": ranges(shards), "from": _pod(lease, name), "to": _pod(lease, other)}


def _pod(lease: Raw, member: str) -> str:
    return member.removeprefix(f"{metadata(lease)['name']}-")


def owner(lease: Raw, members: Sequence[Raw], resource: str, body: Raw) -> dict[str, Any]:
    """
    Return an object's shard, the replica that owns it, and any previous replica that is still reconciling that shard.

    `resource` is a name such as `webapps.example.com`. Raises `InvalidShardMap` if the map is invalid, or uses a custom
    shard key function.
    """
    map = map_of(lease)
    if map is None:
        holder = "" if _is_sharded(lease, members) else LeaseRecord.of(lease).holder
        return {"owner": holder.rpartition("_")[0] or None, "slot": None, "waits_for": None}
    shard = _shard(map, body)
    found = map.owner(shard, resource)
    late = (metadata(one)["name"] for one in members if shard in lease_metadata.draining_shards_of(one))
    return {
        "owner": _pod(lease, found) if found is not None else None,
        "slot": shard,
        "waits_for": next((_pod(lease, name) for name in late if name != found), None),
    }


def _shard(map: ShardMap, body: Raw) -> int:
    meta = metadata(body)
    match map.layout.key:
        case "uid":
            return shard_of(meta["uid"], map.layout.count)
        case "namespace":
            return shard_of_text(meta.get("namespace") or "", map.layout.count)
    raise InvalidShardMap(
        f"the objects are sharded by the function {map.layout.key}, which only the operator can evaluate"
    )
