"""Tell a changed manifest from a child that admission has changed (rule 13.34). No I/O."""

import hashlib
import json
from collections.abc import Iterator
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.children import annotation_of
from opkit._core.api.marks import DIGEST_ANNOTATION
from opkit._runtime.apply.field_record import content_of, record_key, with_record
from opkit._runtime.writer.unset_fields import omit_all

# Hexadecimal digits. Like the content of the digest, this is a stored format.
_DIGEST_LENGTH = 16

_Path = tuple[str | int, ...]


def with_digest(manifest: Raw) -> Raw:
    """Return a manifest with a digest of its fields. That omits what a restore changes: the namespace and owners."""
    # The write reports a value that is not JSON, with its field.
    text = json.dumps(content_of(omit_all(manifest)), sort_keys=True, default=repr)
    digest = hashlib.sha256(text.encode()).hexdigest()[:_DIGEST_LENGTH]
    meta = manifest["metadata"]
    annotations = {**(meta.get("annotations") or {}), DIGEST_ANNOTATION: digest}
    return {**manifest, "metadata": {**meta, "annotations": annotations}}


def has_same_digest(manifest: Raw, live: Raw) -> bool | None:
    """Return whether a child was last written from a manifest, or `None` if it has no record of that."""
    recorded = annotation_of(live, DIGEST_ANNOTATION)
    return None if recorded is None else recorded == annotation_of(manifest, DIGEST_ANNOTATION)


def differs_only_by_admission(manifest: Raw, live: Raw, admitted: Raw) -> bool:
    """Return whether a child differs from its manifest only in fields in which a new, `admitted` object does too."""
    return _changes(manifest, live).keys() <= _changes(manifest, admitted).keys()


def would_be_recreated_as_it_is(manifest: Raw, live: Raw, admitted: Raw, manager: str) -> bool:
    """Return whether admission turns a manifest into a child's present fields, so that a replacement is pointless."""
    key = record_key(manager)
    has_same_fields = annotation_of(live, key) in (None, annotation_of(with_record(manifest, manager), key))
    changes = _changes(manifest, admitted)
    return has_same_fields and bool(changes) and changes == _changes(manifest, live)


def _changes(manifest: Raw, stored: Raw) -> dict[_Path, Any]:
    """Return the stored value of each field that the manifest sets to another one."""
    return dict(_differences(content_of(manifest), content_of(stored), ()))


def _differences(wanted: Any, stored: Any, path: _Path) -> Iterator[tuple[_Path, Any]]:
    if isinstance(wanted, dict) and isinstance(stored, dict):
        for name, value in wanted.items():
            yield from _differences(value, stored.get(name), (*path, name))
    elif isinstance(wanted, list) and isinstance(stored, list) and len(wanted) == len(stored):
        for index, item in enumerate(wanted):
            yield from _differences(item, stored[index], (*path, index))
    elif wanted != stored and (wanted or stored):  # the server omits empty values
        yield path, stored
