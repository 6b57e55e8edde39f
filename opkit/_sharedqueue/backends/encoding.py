"""
Encode the entries of a shared work queue for storage in PostgreSQL or Redis.

An entry (one object's reconcile request) is a JSON object with short keys, and its times are on the database server's
clock. Unknown fields are ignored and missing ones have defaults, so that two versions of opkit can share a queue during
an upgrade.
"""

import functools
import json
from json.encoder import encode_basestring as quoted

from opkit._core.reconcile.triggers import Trigger
from opkit._sharedqueue.backend import Entry, EntryKey
from opkit._workqueue.requests import Request

_read = json.JSONDecoder().raw_decode
_TRIGGERS = {trigger.value: trigger for trigger in Trigger}


@functools.lru_cache(256)
def _triggers_to_text(triggers: frozenset[Trigger]) -> str:
    return json.dumps(sorted(triggers), separators=(",", ":"))


@functools.lru_cache(256)
def _triggers_from_names(names: tuple[str, ...]) -> frozenset[Trigger]:
    """Convert stored names to `Trigger` values. An unknown name, written by a newer opkit, becomes `Trigger.MANUAL`."""
    return frozenset(_TRIGGERS.get(name, Trigger.MANUAL) for name in names)


def to_text(entry: Entry, now: float) -> str:
    """Encode a shared-queue entry as JSON, without its UID and due time. `now` is on the database server's clock."""
    # Formatted directly, because each reconcile encodes two entries and a JSON encoder takes three times as long.
    request = entry.request
    text = f'{{"n":{quoted(entry.name)},"t":{_triggers_to_text(request.triggers)}'
    if entry.namespace is not None:
        text += f',"ns":{quoted(entry.namespace)}'
    if request.generation is not None:
        text += f',"g":{request.generation:d}'
    if request.attempt != 1:
        text += f',"a":{request.attempt:d}'
    if request.conflicts:
        text += f',"c":{request.conflicts:d}'
    if request.retry_due is not None:
        text += f',"r":{now + request.retry_due:.3f}'
    if entry.expirations:
        text += f',"x":{entry.expirations:d}'
    if request.backoff_shortened:
        text += ',"o":1'
    if request.reset_backoff:
        text += ',"f":1'
    if request.low_priority:
        text += ',"l":1'
    if request.edit_delay is not None:
        text += f',"ed":{request.edit_delay:.3f}'
    if request.failed_at is not None:
        text += f',"fa":{now + request.failed_at:.3f}'
    if request.edited_runs:
        text += f',"er":{request.edited_runs:d}'
    if request.failure is not None:
        text += f',"e":{json.dumps(request.failure)}'  # the backends search for this key
    return text + "}"


def from_text(text: str, place: EntryKey, due: float, now: float) -> Entry:
    """Decode a shared-queue entry from JSON. `due` and `now` are times on the database server's clock."""
    fields, _ = _read(text)
    get, retry_due = fields.get, fields.get("r")
    request = Request(
        place.uid,
        due - now,
        _triggers_from_names(tuple(fields["t"])),
        get("a", 1),
        get("g"),
        None,
        None if retry_due is None else retry_due - now,
        "o" in fields,
        get("c", 0),
        "f" in fields,
        "l" in fields,
        edit_delay=get("ed"),
        failed_at=fields["fa"] - now if "fa" in fields else None,
        edited_runs=get("er", 0),
        failure=get("e"),
    )
    return Entry(place.resource, place.controller, get("ns"), fields["n"], request, get("x", 0))
