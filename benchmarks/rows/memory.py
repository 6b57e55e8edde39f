"""
Compare the cache's memory for each object with that of plain decoded JSON.

As in a cluster, the objects differ in their metadata, a label and their spec.
"""

import functools
import gc
import json
import tracemalloc
from collections.abc import Iterator
from typing import Any

from benchmarks.measures import Row
from benchmarks.options import Options
from benchmarks.server import widget
from opkit._core.api.protocol import EventType, Mark
from opkit._runtime.cache.store import Store

_PAGE = 500


async def measure(options: Options) -> Row:
    objects = options.size(5_000, 50_000, options.objects)
    row = Row("memory", f"memory of an object, {objects:,} of them")
    pages = list(_pages(objects))
    row.add("opkit", "on the wire", "bytes", sum(map(len, pages)) / objects)
    for peer, make in (("json.loads alone", _decoded), ("opkit", _stored)):
        row.add(peer, "in memory", "bytes", traced(functools.partial(make, pages)) / objects)
    return row


def _decoded(pages: list[bytes]) -> list[Any]:
    return [json.loads(page)["items"] for page in pages]


def _stored(pages: list[bytes]) -> Store:
    store = Store()
    store.apply(None, Mark.BEGIN_LIST)
    for page in pages:
        store.apply(None, [(EventType.LISTED, item) for item in json.loads(page)["items"]])
    store.apply(None, Mark.END_LIST)
    return store


def traced(make: Any) -> float:
    """Return the bytes that the function's result keeps allocated."""
    gc.collect()
    tracemalloc.start()
    try:
        made = make()
        gc.collect()
        size = tracemalloc.get_traced_memory()[0]
        del made
        return float(size)
    finally:
        tracemalloc.stop()


def _pages(objects: int) -> Iterator[bytes]:
    """Yield the pages of a list response."""
    for first in range(0, objects, _PAGE):
        items = [_as_served(number) for number in range(first, min(first + _PAGE, objects))]
        yield json.dumps({"kind": "WidgetList", "items": items}, separators=(",", ":")).encode()


def _as_served(number: int) -> dict[str, Any]:
    body = widget(f"w{number}")
    body["metadata"]["labels"]["app.kubernetes.io/instance"] = f"w{number}"
    body["spec"] |= {"n": number, "text": f"{number:040x}"}
    created = f"2026-01-01T{number // 3_600 % 24:02}:{number // 60 % 60:02}:{number % 60:02}Z"
    fields = {f"f:{name}": {} for name in body["spec"]}
    body["metadata"] |= {
        "namespace": "default",
        "uid": f"{number:08x}-0000-4000-8000-{number:012x}",
        "resourceVersion": str(1_000_000 + number),
        "generation": 1,
        "creationTimestamp": created,
        "managedFields": [
            {
                "apiVersion": "example.com/v1",
                "fieldsType": "FieldsV1",
                "fieldsV1": {"f:spec": fields},
                "manager": "python",
                "operation": "Update",
                "time": created,
            },
        ],
    }
    return body
