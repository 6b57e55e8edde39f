"""Read the manifests that a test passes to `apply` and `add`, and compute the patch of a client-side apply."""

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.writes import payloads
from opkit._core.api.body import Raw, metadata, serialize
from opkit._crd.library_objects import LibraryObject, is_library_object
from opkit._crd.objects import Object, as_json, body_of
from opkit._files.crd_files import only_crds
from opkit._files.reader import FileError
from opkit._kubemodel.field_rules import TypeRules, builtin_rules
lazy from opkit._apiserver.embedded.manifests import ManifestError, files_in, load

type Manifests = str | os.PathLike[str] | Mapping[str, Any] | LibraryObject | Object | Sequence[Manifests]


def read_manifests(sources: Iterable[Manifests]) -> list[Raw]:
    """Return copies of the objects in these files, directories, dicts, models and lists, in apply order."""
    return load(_flattened(sources))


def _flattened(sources: Iterable[Manifests]) -> Iterator[Path | Raw]:
    for source in sources:
        if isinstance(source, str | os.PathLike):
            yield from _from_path(Path(source))
        elif isinstance(source, list | tuple):
            yield from _flattened(source)
        elif isinstance(source, Mapping | Object) or is_library_object(source):
            yield payloads.decode(serialize(as_json(body_of(cast(Any, source)))))
        else:
            raise TypeError(f"apply() takes paths, manifests as dicts, and lists of them, not {type(source).__name__}")


def _from_path(path: Path) -> Iterator[Raw]:
    """Yield the objects in a file or directory. A CRD in a Helm template gets an error with its fix."""
    for file in files_in(path):
        try:
            yield from load([file])
        except ManifestError as error:
            found = []
            with contextlib.suppress(OSError):
                try:
                    found = only_crds(file)
                except FileError as reason:
                    raise ManifestError(str(reason)) from None
            if not found:
                hint = "; to take only the CRDs from a directory, pass it as crds=" if file != path else ""
                raise ManifestError(f"{error}{hint}") from None
            yield from load(found)


def apply_patch(endpoint: Endpoint, previous: Raw, manifest: Raw) -> tuple[Raw, str]:
    """Return the patch that sets a manifest's fields and removes those that only the previous one had, and its type."""
    before, after = metadata(previous), metadata(manifest)
    # The operator may have added its own labels and annotations.
    emptied: Raw = {key: {} for key in ("labels", "annotations") if before.get(key) and not after.get(key)}
    rules = builtin_rules(endpoint.api_version, endpoint.kind.kind) if endpoint.kind.is_builtin else None
    patch = _changes(previous, {**manifest, "metadata": after | emptied}, rules)
    return patch, "merge" if rules is None else "strategic"


def _changes(old: Any, new: Raw, rules: TypeRules | None) -> Raw:
    old = old if isinstance(old, dict) and not (rules is not None and rules.is_replaced) else {}
    patch: Raw = dict.fromkeys(key for key in old if key not in new)
    if rules is not None and rules.retains_keys and old != new:
        patch["$retainKeys"] = list(new)
    for key, value in new.items():
        below = None if rules is None else rules.below(key)
        patch[key] = _changes(old.get(key), value, below) if isinstance(value, dict) else value
        if isinstance(value, list) and isinstance(old.get(key) or [], list) and below is not None and below.is_merged:
            if below.merge_key:
                patch[key] = _item_changes(old.get(key) or [], value, below)
            else:
                patch[f"$deleteFromPrimitiveList/{key}"] = [item for item in old.get(key) or () if item not in value]
    return patch


def _item_changes(old: list[Any], new: list[Any], rules: TypeRules) -> list[Any]:
    """Return the patch of a list whose items are merged by a key, such as the name of a container."""
    key = rules.merge_key
    before, after = (
        {item[key]: item for item in items if isinstance(item, dict) and key in item} for items in (old, new)
    )
    if (len(before), len(after)) != (len(old), len(new)):  # such as one port for both TCP and UDP
        return [*new, {"$patch": "replace"}]
    removals = [{key: name, "$patch": "delete"} for name in before if name not in after]
    return [*(_changes(before.get(name), item, rules.item()) for name, item in after.items()), *removals]
