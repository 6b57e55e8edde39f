"""Index the node ports of the stored Services, so that a write need not read the other Services."""

from collections import Counter
from typing import Any

from opkit._apiserver.storage.records import StoredChange
from opkit._core.api.body import Raw

SERVICES = ("", "services")
"""The (API group, plural) under which Services are stored."""


class NodePortIndex:
    """Track which node ports are taken. An old state file may have several Services with the same port."""

    def __init__(self) -> None:
        self._users: Counter[int] = Counter()

    def __contains__(self, number: object) -> bool:
        return number in self._users

    def track(self, change: StoredChange) -> None:
        """Update the index for a change to a Service."""
        if change.previous is not None:
            for number in node_ports_of(change.previous.body()):
                self._users[number] -= 1
                if not self._users[number]:
                    del self._users[number]
        if change.type != "DELETED":
            self._users.update(node_ports_of(change.record.body()))


def node_ports_of(service: Raw) -> set[int]:
    """Return a Service's node ports, including that of its health check. An old state file may have invalid bodies."""
    ports = _field(service.get("spec"), "ports")
    numbers = [_field(port, "nodePort") for port in ports] if isinstance(ports, list) else []
    numbers.append(_field(service.get("spec"), "healthCheckNodePort"))
    return {number for number in numbers if isinstance(number, int)}


def _field(parent: Any, name: str) -> Any:
    return parent.get(name) if isinstance(parent, dict) else None
