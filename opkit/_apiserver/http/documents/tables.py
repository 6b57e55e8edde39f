"""Objects as `kubectl get` wants them: tables, and metadata alone."""

from __future__ import annotations

import datetime
import itertools
from typing import Any

from opkit._apiserver.http.documents import jsonpath
from opkit._apiserver.kinds.kind import Column, Endpoint
from opkit._core.api.body import Raw

_AGE = Column(
    "Age",
    "date",
    ".metadata.creationTimestamp",
    "CreationTimestamp is the time when this object was created.",
)
_NAME = {
    "name": "Name",
    "type": "string",
    "format": "name",
    "description": "Name must be unique within a namespace.",
    "priority": 0,
}
# What an Event is about is shown as `webapp/shop`, which is no field: so this is no path.
_INVOLVED = "involvedObject as kind/name"

_BUILTIN: dict[str, tuple[Column, ...]] = {
    "namespaces": (Column("Status", "string", ".status.phase"), _AGE),
    "nodes": (Column("Version", "string", ".status.nodeInfo.kubeletVersion"), _AGE),
    "pods": (
        Column("Status", "string", ".status.phase"),
        Column("Node", "string", ".spec.nodeName", priority=1),
        _AGE,
    ),
    "services": (
        Column("Type", "string", ".spec.type"),
        Column("Cluster-IP", "string", ".spec.clusterIP"),
        _AGE,
    ),
    "deployments": (
        Column("Replicas", "integer", ".spec.replicas"),
        Column("Ready", "integer", ".status.readyReplicas"),
        Column("Images", "string", ".spec.template.spec.containers[*].image", priority=1),
        _AGE,
    ),
    "secrets": (Column("Type", "string", ".type"), _AGE),
    "leases": (Column("Holder", "string", ".spec.holderIdentity"), _AGE),
    "customresourcedefinitions": (Column("Created At", "string", ".metadata.creationTimestamp"),),
    "events": (
        Column("Last Seen", "date", ".lastTimestamp"),
        Column("Type", "string", ".type"),
        Column("Reason", "string", ".reason"),
        Column("Object", "string", _INVOLVED),
        Column("Message", "string", ".message"),
    ),
}


def table(endpoint: Endpoint, bodies: list[Raw], list_meta: Raw, now: datetime.datetime, include: str) -> Raw:
    """
    A Table of these objects. `include` says what stands beside each row: `Metadata`, `Object` or `None`.
    """
    columns = endpoint.version.columns or _BUILTIN.get(endpoint.kind.plural) or (_AGE,)
    # kube-apiserver stops at the first column whose path it can't parse.
    columns = tuple(itertools.takewhile(lambda one: one.path == _INVOLVED or jsonpath.is_valid(one.path), columns))
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": list_meta,
        "columnDefinitions": [_NAME, *(_definition(column) for column in columns)],
        "rows": [_row(columns, body, now, include) for body in bodies],
    }


def partial(body: Raw) -> Raw:
    """The object's metadata alone."""
    return {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": body["metadata"]}


def _definition(column: Column) -> Raw:
    return {
        "name": column.name,
        "type": column.type,
        "format": column.format,
        "description": column.description,
        "priority": column.priority,
    }


def _row(columns: tuple[Column, ...], body: Raw, now: datetime.datetime, include: str) -> Raw:
    cells = [body["metadata"].get("name"), *(_cell(column, body, now) for column in columns)]
    row: Raw = {"cells": cells}
    if include == "Object":
        row["object"] = body
    elif include != "None":
        row["object"] = partial(body)
    return row


def _cell(column: Column, body: Raw, now: datetime.datetime) -> Any:
    """The first value at the column's path; nothing for one that does not have the column's type."""
    if column.path == _INVOLVED:
        about = body.get("involvedObject") or {}
        return f"{about.get('kind', '').lower()}/{about.get('name', '')}"
    found = jsonpath.find(body, column.path, nulls=True)
    if not found:
        return None
    value, is_number = found[0], type(found[0]) in (int, float)
    if column.type == "date":
        return _age(value, now) if isinstance(value, str) else None
    if column.type == "string":
        return "<no value>" if value is None else value if isinstance(value, str) else jsonpath.show(value)
    if column.type == "boolean":
        return value if isinstance(value, bool) else None
    return (int(value) if column.type == "integer" else value) if is_number else None


def _age(value: str, now: datetime.datetime) -> str:
    """A duration as kubectl shows it: two units at most."""
    try:
        seconds = int((now - datetime.datetime.fromisoformat(value)).total_seconds())
    except (ValueError, TypeError):
        return "<invalid>"
    if seconds < 0:
        # The clocks of two machines may differ by a second.
        return "<invalid>" if seconds < -1 else "0s"
    minutes, hours, days = seconds // 60, seconds // 3600, seconds // 86400
    # Up to which age the bigger of two units is told, with how much of the smaller one.
    for limit, is_short, shown, rest in (
        (120, True, f"{seconds}s", ""),
        (600, False, f"{minutes}m", f"{seconds % 60}s"),
        (3 * 3600, True, f"{minutes}m", ""),
        (8 * 3600, False, f"{hours}h", f"{minutes % 60}m"),
        (48 * 3600, True, f"{hours}h", ""),
        (8 * 86400, False, f"{days}d", f"{hours % 24}h"),
        (2 * 365 * 86400, True, f"{days}d", ""),
        (8 * 365 * 86400, False, f"{days // 365}y", f"{days % 365}d"),
    ):
        if seconds < limit:
            return shown if is_short or rest[:-1] == "0" else shown + rest
    return f"{days // 365}y"
