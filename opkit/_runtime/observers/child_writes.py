"""Describe a write of a child for the loop detector, and find out which fields it has changed, and whose they were."""

import dataclasses
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec

from opkit._core.api.body import Raw, metadata
from opkit._core.api.marks import DIGEST_ANNOTATION, FIELDS_PREFIX
from opkit._core.api.resource import Resource
from opkit._kubemodel import field_sets

Path = tuple[str | int, ...]
"""The keys and list positions that lead to a field. It has no keys of list items, because those are values."""

# A handler may have copied these from the stored object, where they change with every write.
_STAMPS = frozenset({"uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"})

# These annotations only reflect changes of other fields.
_DERIVED = (DIGEST_ANNOTATION, FIELDS_PREFIX)


@dataclasses.dataclass(eq=False, slots=True)
class ChildWrite:
    """Describe a create or an apply that the API server has accepted."""

    resource: Resource
    manifest: Raw
    manager: str
    response: Raw
    before: Raw | None = None
    """The object before the write, if it was cached or read."""
    entries: Sequence[Raw] = ()
    """The `managedFields` before the write, as far as they are known."""

    @property
    def is_secret(self) -> bool:
        """Return whether the child is a Secret."""
        return self.resource.kind_key == ("", "secrets")

    def changed_paths(self) -> list[Path]:
        """Return the fields that the write has changed, or none if the earlier state is unknown."""
        return [] if self.before is None else changes(self.before, self.response, self.manifest)

    def digest(self) -> int:
        """Return a hash of the manifest."""
        return hash(msgspec.json.encode(_content(self.manifest), order="deterministic"))

    def applied_at(self) -> str | None:
        """Return the time in the manager's entry of `managedFields`, which a no-op apply leaves as it is."""
        for entry in metadata(self.response).get("managedFields") or ():
            if entry.get("manager") == self.manager and entry.get("operation") == "Apply":
                return str(entry.get("time"))
        return None

    def other_managers(self, paths: Sequence[Path]) -> list[str]:
        """Return the other field managers that have owned any of these fields before the write."""
        found = {
            str(entry.get("manager"))
            for entry in self.entries
            if any(_owns(field_sets.tree_of(entry), self.before, path) for path in paths)
        }
        return sorted(found - {self.manager})


def changes(old: Raw, new: Raw, manifest: Raw) -> list[Path]:
    """Return the differing fields of two bodies that a manifest sets, or that the newer body lacks."""
    paths = _differences(_content(old), _content(new), manifest, ())
    return [path for path in paths if not str(path[-1]).startswith(_DERIVED)]


def show(path: Path) -> str:
    """Return a path in the form `webhooks[0].clientConfig`."""
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")


def _content(body: Raw) -> Raw:
    content = {key: value for key, value in body.items() if key not in ("status", "apiVersion", "kind")}
    content["metadata"] = {key: value for key, value in metadata(body).items() if key not in _STAMPS}
    return content


def _differences(old: Any, new: Any, wanted: Any, path: Path) -> Iterator[Path]:
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict) and isinstance(wanted, dict):
        for key in sorted((new.keys() & wanted.keys()) | (old.keys() - new.keys()), key=str):
            yield from _differences(old.get(key), new.get(key), wanted.get(key), (*path, str(key)))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        # Other clients' items shift the positions, so the manifest's items may not match.
        items = wanted if isinstance(wanted, list) and len(wanted) == len(new) else new
        for position, (old_item, new_item, item) in enumerate(zip(old, new, items, strict=True)):
            yield from _differences(old_item, new_item, item, (*path, position))
    else:
        yield path


def _owns(tree: Raw, value: Any, path: Path) -> bool:
    """Return whether a FieldsV1 tree has a field of a value, a part of it, or an atomic list or map around it."""
    if not path or not tree:
        return True
    step = path[0]
    part = value[step] if isinstance(step, int) else value.get(step)
    steps: Iterable[str] = (
        field_sets.ItemIndex(tree).steps_to(part) if isinstance(step, int) else [field_sets.field(step)]
    )
    return any(name in tree and _owns(tree[name], part, path[1:]) for name in steps)
