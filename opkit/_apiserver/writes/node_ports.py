"""
Allocate the node ports of a Service, and reject those that are taken or outside the range.

As in kube-apiserver, this precedes validation and the check for an existing name.
"""

import itertools
import zlib
from collections.abc import Container, Iterable

from opkit._apiserver import errors
from opkit._apiserver.kinds.kind import Kind
from opkit._apiserver.storage.storage import SERVICES
from opkit._core.api.body import Raw

# The default range. Automatic allocation uses the ports below `_FIRST_DYNAMIC` last, to leave them to manifests.
_FIRST, _FIRST_DYNAMIC, _LAST = 30000, 30086, 32767


def allocate(kind: Kind, body: Raw, old: Raw | None, taken: Container[int], dry_run: bool = False) -> None:
    """Add the missing node ports to a defaulted Service in place, and check its new ones. Other kinds are ignored."""
    if kind.key != SERVICES or body["spec"]["type"] not in ("NodePort", "LoadBalancer"):
        return
    spec = body["spec"]
    before = (old or {}).get("spec", {})
    allocation = _Allocation(body, taken, dry_run)
    _allocate_ports(kind, body, old, allocation)
    needs_health_check = spec["type"] == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"
    if needs_health_check and not before.get("healthCheckNodePort"):
        if not (number := spec.get("healthCheckNodePort")):
            spec["healthCheckNodePort"] = allocation.take_any("health", "a HealthCheck NodePort 0")
        elif problem := allocation.take(number):
            raise errors.internal(f"failed to allocate requested HealthCheck NodePort {number}: {problem}")


def _allocate_ports(kind: Kind, body: Raw, old: Raw | None, allocation: _Allocation) -> None:
    spec = body["spec"]
    ports = spec.get("ports", ())
    is_automatic = spec["type"] == "NodePort" or spec["allocateLoadBalancerNodePorts"]
    own = _node_ports_of(old)
    # In a new Service, only the protocols of one port share a node port.
    shared: dict[int, int] = {}
    for index, port in enumerate(ports):
        number = port.get("nodePort")
        if not number and not is_automatic:
            continue
        if not number and old is None:
            number = shared.get(port["port"]) or _requested_for(port["port"], ports)
        if not number:
            number = allocation.take_any(f"{port['port']} {port['protocol']}", "a nodePort")
        elif number not in own and number != shared.get(port["port"]) and (problem := allocation.take(number)):
            cause = errors.bad_value(f"spec.ports[{index}].nodePort", number, problem)
            raise errors.invalid(kind, body["metadata"].get("name") or "", [cause])
        port["nodePort"] = number
        if old is None:
            shared.setdefault(port["port"], number)
        else:
            own.add(number)


def _node_ports_of(service: Raw | None) -> set[int | None]:
    return {port.get("nodePort") for port in (service or {}).get("spec", {}).get("ports") or ()}


def _requested_for(number: int, ports: Iterable[Raw]) -> int | None:
    """Return the first node port that is requested for this port number, with any protocol."""
    return next((port["nodePort"] for port in ports if port["port"] == number and "nodePort" in port), None)


class _Allocation:
    """Collect the ports that one request takes. Other requests see them once the Service is stored."""

    def __init__(self, body: Raw, taken: Container[int], dry_run: bool) -> None:
        self._uid = body["metadata"].get("uid")
        self._requested = {port.get("nodePort") for port in body["spec"].get("ports", ())}
        self._requested.add(body["spec"].get("healthCheckNodePort"))
        self._taken = taken
        self._added: set[int] = set()
        self._dry_run = dry_run

    def take(self, number: int) -> str | None:
        """Take a port, or return why that is impossible."""
        # kube-apiserver does not check the range in a dry run.
        if not _FIRST <= number <= _LAST and not self._dry_run:
            return f"provided port is not in the valid range. The range of valid ports is {_FIRST}-{_LAST}"
        if number in self._taken or number in self._added:
            return "provided port is already allocated"
        self._added.add(number)
        return None

    def take_any(self, seed: str, what: str) -> int:
        """Take a free port, chosen by the Service's UID and `seed`. Raises 500, naming `what`, if none is left."""
        start = _FIRST_DYNAMIC + zlib.crc32(f"{self._uid} {seed}".encode()) % (_LAST + 1 - _FIRST_DYNAMIC)
        for number in itertools.chain(range(start, _LAST + 1), range(start - 1, _FIRST - 1, -1)):
            if number not in self._requested and self.take(number) is None:
                return number
        raise errors.internal(f"failed to allocate {what}: range is full")
