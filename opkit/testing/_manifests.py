"""Read the manifests that a test passes to `apply` and `add`."""

import contextlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

from opkit._apiserver.writes import payloads
from opkit._core.api.body import Raw, serialize
from opkit._crd.library_objects import LibraryObject, is_library_object
from opkit._crd.objects import Object, as_json, body_of
from opkit._files.crd_files import only_crds
from opkit._files.reader import FileError
lazy from opkit._apiserver.http.manifests import ManifestError, files_in, load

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
    """Yield the objects in a file or directory. A file that has only CRDs may be a Helm template."""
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
