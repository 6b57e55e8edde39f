"""
Simulate an external name server. Replace this with your DNS provider's client.

All teams share the zone, so each write is conditional: it never changes a record with another target. A separate check
before the write would let two runs race. The writes are also idempotent, because the operator may repeat them.
"""

import threading

_records: dict[str, str] = {}
_lock = threading.Lock()


def create_dns(host: str, target: str) -> bool:
    """Create a record if `host` is free, and return whether it now points to `target`."""
    with _lock:
        return _records.setdefault(canonical(host), target) == target


def drop_dns(host: str, target: str) -> None:
    """Delete the record of `host`, if it points to `target`."""
    with _lock:
        if _records.get(canonical(host)) == target:
            del _records[canonical(host)]


def find_hosts(target: str) -> set[str]:
    """Return the hosts that point to `target`."""
    with _lock:
        return {host for host in _records if _records[host] == target}


def canonical(host: str) -> str:
    """Return a host as the name server stores it. DNS ignores case and a final dot."""
    return host.lower().rstrip(".")
