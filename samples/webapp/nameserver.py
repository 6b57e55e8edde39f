"""
Simulate an external name server. Replace this with your DNS provider's client.

Both functions are idempotent, because the operator repeats a call whenever it can't be sure that it succeeded.
"""

_records: dict[str, str] = {}


def create_dns(host: str, target: str) -> None:
    """Create or update the record that points `host` to `target`."""
    _records[host] = target


def drop_dns(host: str) -> None:
    """Delete the record of `host`, if it exists."""
    _records.pop(host, None)
