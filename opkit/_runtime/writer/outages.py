"""
Tell a brief 403 or 404 from one that lasts, where opkit must eventually go on without a read.

A deleted namespace takes the operator's Role with it. But an API server that is starting, or a RoleBinding that is
being replaced, gives the same response for a moment.
"""

import asyncio

from opkit._core.api.resource import Resource

# Seconds for which a read must keep failing.
_LASTING = 10.0

# Seconds without a failure after which the next one begins a new outage. Retries are closer together.
_EXPIRY = 900.0


class Outages:
    """Record since when one type of read has been failing, for each kind and namespace."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, str | None], float] = {}
        self._last: dict[tuple[str, str | None], float] = {}

    def note_failure(self, resource: Resource, namespace: str | None = None) -> None:
        key = (resource.kind_name, namespace)
        now = asyncio.get_running_loop().time()
        if key not in self._last or now - self._last[key] > _EXPIRY:
            self._since[key] = now
        self._last[key] = now

    def note_success(self, resource: Resource, namespace: str | None = None) -> None:
        self._since.pop((resource.kind_name, namespace), None)
        self._last.pop((resource.kind_name, namespace), None)

    def duration(self, resource: Resource, namespace: str | None = None) -> float:
        since = self._since.get((resource.kind_name, namespace))
        return 0.0 if since is None else asyncio.get_running_loop().time() - since

    def is_lasting(self, resource: Resource, namespace: str | None = None) -> bool:
        """Return whether a read has been failing for too long to wait for it."""
        return self.duration(resource, namespace) >= _LASTING
