"""Describe a write of a child for the loop detector, and find out which fields it has changed."""

import dataclasses
import json
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import DIGEST_ANNOTATION, FIELDS_PREFIX
from opkit._core.api.resource import Resource

# A handler may have copied these from the stored object, where they change with every write.
_STAMPS = frozenset({"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"})

# These annotations only reflect changes of other fields.
_DERIVED = (DIGEST_ANNOTATION, FIELDS_PREFIX)


@dataclasses.dataclass(eq=False, slots=True)
class ChildWrite:
    """Describe a create or an apply that the API server has accepted."""

    resource: Resource
    manifest: Raw
    response: Raw
    before: Raw | None = None
    """The object before the write, if it was cached or read."""

    def changed_fields(self) -> list[str]:
        """Return the fields that the write has changed, or none if the earlier state is unknown."""
        return [] if self.before is None else changed_fields(self.before, self.response, self.manifest)

    def digest(self) -> int:
        return hash(json.dumps(_content(self.manifest), sort_keys=True))


def changed_fields(old: Raw, new: Raw, manifest: Raw) -> list[str]:
    """
    Return the differing fields of two bodies that a manifest sets, or that the newer body lacks.

    A field has the form `webhooks[0].clientConfig`. It has no keys of list items, because those are values.
    """
    return [field.removeprefix(".") for field in _differences(_content(old), _content(new), manifest, "")]


def _content(body: Raw) -> Raw:
    content = {key: value for key, value in body.items() if key not in ("apiVersion", "kind")}
    content["metadata"] = {key: value for key, value in metadata(body).items() if key not in _STAMPS}
    return content


def _differences(old: Any, new: Any, wanted: Any, field: str) -> Iterator[str]:
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict) and isinstance(wanted, dict):
        for key in sorted((new.keys() & wanted.keys()) | (old.keys() - new.keys()), key=str):
            if not str(key).startswith(_DERIVED):
                yield from _differences(old.get(key), new.get(key), wanted.get(key), f"{field}.{key}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        # Other clients' items shift the positions, so the manifest's items may not match.
        items = wanted if isinstance(wanted, list) and len(wanted) == len(new) else new
        for position, (old_item, new_item, item) in enumerate(zip(old, new, items, strict=True)):
            yield from _differences(old_item, new_item, item, f"{field}[{position}]")
    else:
        yield field
