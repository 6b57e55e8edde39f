"""
Contents: what is in an embedded cluster because files say so: manifests, and the definitions of typed classes.

Applies what has changed in the files, and nothing else: the author may have changed the objects since.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from opkit._apiserver.http.manifests import after, apply, files_in, load
from opkit._apiserver.store import Store
from opkit._core.api.body import Raw, reference


class Contents:
    """The contents of one cluster."""

    def __init__(self, store: Store, manifests: Sequence[str | Path]) -> None:
        self._store = store
        self._manifests = manifests
        self._applied: dict[tuple[str, str], Raw] = {}
        """What each object was last said to be, by its kind and name."""

    def files(self) -> Iterator[Path]:
        """The files that there are now. Raises `ManifestError`."""
        for path in self._manifests:
            yield from files_in(Path(path))

    async def renew(self, definitions: Sequence[Raw]) -> None:
        """Apply what is new in files and definitions. Raises `ManifestError` and `ApiError`."""
        for body in after(definitions, load(self._manifests)):
            key = body["kind"], reference(body)
            if self._applied.get(key) != body:
                await apply(self._store, [body])
                self._applied[key] = body
