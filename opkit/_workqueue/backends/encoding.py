"""
Texts: entries as engines store them.

One JSON object in few letters. Its times are those of the engine's clock. Fields that are unknown are ignored and
missing ones have their usual value, so that two versions of opkit can share an engine while one replaces the other.
"""

from __future__ import annotations

import functools
import json
from json.encoder import encode_basestring as quoted

from opkit._core.reconcile.triggers import Trigger
from opkit._workqueue.backlog import Entry, Place
from opkit._workqueue.requests import Request

_read = json.JSONDecoder().raw_decode
_TRIGGERS = {trigger.value: trigger for trigger in Trigger}


@functools.lru_cache(256)
def _triggers_to_text(triggers: frozenset[Trigger]) -> str:
    return json.dumps(sorted(triggers), separators=(",", ":"))


@functools.lru_cache(256)
def _triggers_from_names(names: tuple[str, ...]) -> frozenset[Trigger]:
    """The triggers of these names; those of a newer opkit count as a wish."""
    return frozenset(_TRIGGERS.get(name, Trigger.MANUAL) for name in names)


def to_text(entry: Entry, now: float) -> str:
    """What an engine stores of an entry beside its place and its due time; `now` is the time of its clock."""
    # Written by hand: each run needs two of them, and an encoder takes three times as long.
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
    if entry.returns:
        text += f',"x":{entry.returns:d}'
    if request.overtaken:
        text += ',"o":1'
    if request.afresh:
        text += ',"f":1'
    if request.listed:
        text += ',"l":1'
    return text + "}"


def from_text(text: str, place: Place, due: float, now: float) -> Entry:
    """The entry that such a text was made of. `due` and `now` are times of the engine's clock."""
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
    )
    return Entry(place.resource, place.controller, get("ns"), fields["n"], request, get("x", 0))
