"""
The end of a namespace: first what is in it, then the namespace.

Takes the name of a namespace of which something has changed; deletes by ordinary requests. Never ends a namespace that
nobody has asked to delete.
"""

from __future__ import annotations

from opkit._apiserver.writes.backend import NAMESPACES, Backend
from opkit._apiserver.writes.delete import delete
from opkit._apiserver.writes.options import DeleteOptions, Options
from opkit._apiserver.writes.update import replace


def end(backend: Backend, name: str) -> None:
    """Delete what is in a namespace that is being deleted, and the namespace when it is empty."""
    namespace = backend.namespace(name)
    if namespace is None or not namespace.body()["metadata"].get("deletionTimestamp"):
        return
    is_empty = True
    for endpoint in [kind.preferred for kind in backend.catalog.stored() if kind.namespaced]:
        for record in backend.records(endpoint, name):
            is_empty = False
            # A deletion may take others along, or change them: only what is still as it was listed is meant.
            if backend.find(endpoint, record.name, name) is record:
                # Without a policy, Jobs and ReplicationControllers would leave their Pods behind.
                delete(backend, endpoint, record, DeleteOptions(uid=record.uid, propagation="Background"))
    if is_empty or _is_empty(backend, name):
        _finalize(backend, name)


def _is_empty(backend: Backend, name: str) -> bool:
    kinds = [kind for kind in backend.catalog.stored() if kind.namespaced]
    return not any(next(backend.storage[kind.key].all(name), None) for kind in kinds)


def _finalize(backend: Backend, name: str) -> None:
    """Take away what keeps the namespace."""
    endpoint = backend.catalog[NAMESPACES].preferred
    body = endpoint.decode(backend.get(endpoint, name))
    body["spec"] = {**body.get("spec", {}), "finalizers": []}
    replace(backend, endpoint, name, None, body, Options(subresource="finalize"))
