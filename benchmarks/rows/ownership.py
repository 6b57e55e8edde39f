"""
Measure how much the `managedFields` that the cache keeps for skipping applies add to the memory of a cached child.

The children are those of `steady`, as the simulated server stores them. The figures are marginal, so they describe a
serialized child, which is the smallest.
"""

import datetime
import functools
import json
import random
import uuid

from benchmarks.measures import Goal, Row
from benchmarks.options import Options
from benchmarks.peers.children import children_of
from benchmarks.rows.memory import traced
from benchmarks.server import widget
from opkit._apiserver.store import ClusterStore
from opkit._apiserver.writes.options import Options as WriteOptions
from opkit._core.api.body import Raw
from opkit._core.api.protocol import EventType
from opkit._runtime.cache import bodies
from opkit._runtime.cache.bodies import Budget
from opkit._runtime.cache.store import Store

_KINDS = ("ConfigMap", "Service", "Deployment")


async def measure(options: Options) -> Row:
    extra = options.size(500, 5_000, options.objects)
    row = Row("ownership", "memory of a cached child", tuple(Goal(f"{kind}, added", 25) for kind in _KINDS))
    children = _stored_children(bodies.MIN_DECODED + extra)
    for kind in _KINDS:
        without, kept = (
            traced(functools.partial(_cached, children[kind], keeps))
            - traced(functools.partial(_cached, children[kind][: bodies.MIN_DECODED], keeps))
            for keeps in (False, True)
        )
        row.add("opkit", f"{kind}, child", "bytes", without / extra)
        row.add("opkit", f"{kind}, ownership", "bytes", (kept - without) / extra)
        row.add("opkit", f"{kind}, added", "%", 100 * (kept - without) / without)
    return row


def _stored_children(objects: int) -> dict[str, list[str]]:
    """Return the JSON of each object's applied children, by kind."""
    rng = random.Random(0)
    server = ClusterStore(lambda: datetime.datetime.now(datetime.UTC), rng)
    found: dict[str, list[str]] = {kind: [] for kind in _KINDS}
    for number in range(objects):
        name = f"w{number}"
        owner: Raw = {"apiVersion": "example.com/v1", "kind": "Widget", "name": name, "controller": True}
        owner["uid"] = str(uuid.UUID(int=rng.getrandbits(128)))
        for child in children_of(name, widget(name)["spec"]):
            child = json.loads(json.dumps({**child, "metadata": {**child["metadata"], "ownerReferences": [owner]}}))
            endpoint = server.endpoint_of(child)
            record, _ = server.apply(endpoint, name, "default", child, WriteOptions(manager="opkit/reconcile"))
            found[child["kind"]].append(json.dumps(endpoint.decode(record)))
    return found


def _cached(children: list[str], keeps_applied_fields: bool) -> Store:
    store = Store(budget=Budget(0))
    store.keeps_applied_fields = keeps_applied_fields
    for text in children:
        store.apply(None, [(EventType.ADDED, json.loads(text))])
    return store
