"""
Record in an annotation which fields were applied to a child, because a restore drops its `managedFields`.

The value is the base64 of one CRC-32 for each field's path. The items of a list are identified by their usual key, such
as `name`; a list without one counts as one field. A field that the record lacks is never removed because of it.
"""

import base64
import functools
import zlib
from collections.abc import Collection
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.marks import FIELDS_PREFIX, annotation_of, find_mark

# These are part of the stored format. A port's number and a mount's path identify it, although it has a name too.
_ITEM_KEYS = ("mountPath", "devicePath", "containerPort", "port", "name", "ip", "topologyKey", "type", "key", "id")
_SIZE = 4

# About 5 kB, of the 256 KiB that all annotations of an object may have.
_MAX_FIELDS = 1000
_MAX_DEPTH = 32

_UNRECORDED = ("apiVersion", "kind", "metadata", "status")


@functools.lru_cache(maxsize=256)
def record_key(manager: str) -> str:
    """Return the annotation for a field manager. Two that shared one would overwrite it in turns."""
    return f"{FIELDS_PREFIX}{_checksum(manager).hex()}"


def with_record(manifest: Raw, manager: str, *, is_wanted: bool = True) -> Raw:
    meta = dict(manifest["metadata"])
    annotations = dict(meta.pop("annotations", {}))
    annotations.pop(record_key(manager), None)
    if is_wanted:
        paths: list[str] = []
        _add_paths(paths, content_of(manifest), "", 0)
        checksums = sorted(set(map(_checksum, paths))) if len(paths) <= _MAX_FIELDS else []
        annotations[record_key(manager)] = base64.b64encode(b"".join(checksums)).decode()
    return {**manifest, "metadata": {**meta, "annotations": annotations} if annotations else meta}


def recorded_part(live: Raw, manager: str) -> Raw:
    try:
        record = base64.b64decode(annotation_of(live, record_key(manager)) or "")
    except ValueError:
        return {}
    checksums = {record[start : start + _SIZE] for start in range(0, len(record), _SIZE)}
    return _select(content_of(live), "", 0, checksums) or {}


def content_of(body: Raw) -> Raw:
    """Return the fields that a handler decides on: all but the status, the identity, the owners and the marks."""
    content = {name: value for name, value in body.items() if name not in _UNRECORDED}
    for part in ("labels", "annotations"):
        given = body["metadata"].get(part) or {}
        if values := {key: value for key, value in given.items() if find_mark(part, key) is None}:
            content.setdefault("metadata", {})[part] = values
    return content


def _parts(value: Any, depth: int) -> list[tuple[str, Any]]:
    """Return the fields of a map or the identifiable items of a list, each with its name."""
    if depth >= _MAX_DEPTH or not isinstance(value, (dict, list)):
        return []
    if isinstance(value, dict):
        return list(value.items())
    return [(name, item) for item in value if isinstance(item, dict) and (name := _item_name(item))]


def _item_name(item: Raw) -> str:
    key = next((key for key in _ITEM_KEYS if isinstance(item.get(key), (str, int))), None)
    protocol = "" if item.get("protocol") in (None, "TCP") else item["protocol"]
    return f"{key}={item[key]}{protocol}" if key else ""


def _add_paths(paths: list[str], value: Any, path: str, depth: int) -> None:
    """Append the paths of a value's fields, until there are more than `_MAX_FIELDS`."""
    if not (parts := _parts(value, depth)):
        paths.append(path)
    for name, part in parts:
        if len(paths) > _MAX_FIELDS:
            return
        if type(part) is str:  # most fields
            paths.append(f"{path}\0{name}")
        else:
            _add_paths(paths, part, f"{path}\0{name}", depth + 1)


def _select(value: Any, path: str, depth: int, checksums: Collection[bytes]) -> Any:
    """Return the recorded part of a value, or `None`."""
    parts = ((name, _select(part, f"{path}\0{name}", depth + 1, checksums)) for name, part in _parts(value, depth))
    selected = [(name, part) for name, part in parts if part is not None]
    if not selected and _checksum(path) not in checksums:
        return None
    if isinstance(value, list):
        return [item for _, item in selected]
    return dict(selected) if isinstance(value, dict) else value


def _checksum(text: str) -> bytes:
    return zlib.crc32(text.encode(errors="replace")).to_bytes(_SIZE)
