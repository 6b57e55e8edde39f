"""Convert objects to Table and PartialObjectMetadata responses."""

import datetime
import itertools
from typing import Any

from opkit._apiserver import jsonpath
from opkit._apiserver.kinds.kind import Endpoint, PrinterColumn
from opkit._core.api.body import Raw

_AGE = PrinterColumn(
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
# A marker instead of a JSONPath, because an Event's object is shown as `webapp/shop`.
_INVOLVED = "involvedObject as kind/name"

_BUILTIN: dict[str, tuple[PrinterColumn, ...]] = {
    "namespaces": (PrinterColumn("Status", "string", ".status.phase"), _AGE),
    "nodes": (PrinterColumn("Version", "string", ".status.nodeInfo.kubeletVersion"), _AGE),
    "pods": (
        PrinterColumn("Status", "string", ".status.phase"),
        PrinterColumn("Node", "string", ".spec.nodeName", priority=1),
        _AGE,
    ),
    "services": (
        PrinterColumn("Type", "string", ".spec.type"),
        PrinterColumn("Cluster-IP", "string", ".spec.clusterIP"),
        _AGE,
    ),
    "deployments": (
        PrinterColumn("Replicas", "integer", ".spec.replicas"),
        PrinterColumn("Ready", "integer", ".status.readyReplicas"),
        PrinterColumn("Images", "string", ".spec.template.spec.containers[*].image", priority=1),
        _AGE,
    ),
    "secrets": (PrinterColumn("Type", "string", ".type"), _AGE),
    "leases": (PrinterColumn("Holder", "string", ".spec.holderIdentity"), _AGE),
    "customresourcedefinitions": (PrinterColumn("Created At", "string", ".metadata.creationTimestamp"),),
    "events": (
        PrinterColumn("Last Seen", "date", ".lastTimestamp"),
        PrinterColumn("Type", "string", ".type"),
        PrinterColumn("Reason", "string", ".reason"),
        PrinterColumn("Object", "string", _INVOLVED),
        PrinterColumn("Message", "string", ".message"),
    ),
}


def table(endpoint: Endpoint, bodies: list[Raw], list_meta: Raw, now: datetime.datetime, include: str) -> Raw:
    """Return a Table of these objects. `include` selects each row's object: `Metadata`, `Object` or `None`."""
    builtin = _BUILTIN.get(endpoint.kind.plural) if endpoint.kind.is_builtin else None
    columns = endpoint.version.columns or builtin or (_AGE,)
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
    return {"kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1", "metadata": body["metadata"]}


def _definition(column: PrinterColumn) -> Raw:
    return {
        "name": column.name,
        "type": column.type,
        "format": column.format,
        "description": column.description,
        "priority": column.priority,
    }


def _row(columns: tuple[PrinterColumn, ...], body: Raw, now: datetime.datetime, include: str) -> Raw:
    cells = [body["metadata"].get("name"), *(_cell(column, body, now) for column in columns)]
    row: Raw = {"cells": cells}
    if include == "Object":
        row["object"] = body
    elif include != "None":
        row["object"] = partial(body)
    return row


def _cell(column: PrinterColumn, body: Raw, now: datetime.datetime) -> Any:
    """Return an object's table cell for a printer column, or `None` if the value is missing or has the wrong type."""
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
    """Format the age of a timestamp as kubectl does, with at most two units."""
    try:
        seconds = int((now - datetime.datetime.fromisoformat(value)).total_seconds())
    except ValueError, TypeError:
        return "<invalid>"
    if seconds < 0:
        # The clocks of two machines may differ by a second.
        return "<invalid>" if seconds < -1 else "0s"
    minutes, hours, days = seconds // 60, seconds // 3600, seconds // 86400
    # Each row: the upper age limit, whether to omit the smaller unit, the larger unit and the smaller unit.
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
