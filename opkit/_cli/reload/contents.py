"""
Apply manifest files and generated CRDs to the embedded API server.

Only objects whose manifests changed are applied again, so that edits made with kubectl survive.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from opkit._apiserver.http.manifests import apply, files_in, load, with_generated_crds
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw, reference


class ManifestApplier:
    """Apply manifest files and generated CRDs to the embedded API server whenever they change."""

    def __init__(self, store: ClusterStore, manifests: Sequence[str | Path]) -> None:
        self._store = store
        self._manifests = manifests
        self._applied: dict[tuple[str, str], Raw] = {}
        """The last applied manifest of each object, by kind and name."""

    def files(self) -> Iterator[Path]:
        """Yield the manifest files that the `--apply` paths currently contain. Raises `ManifestError`."""
        for path in self._manifests:
            yield from files_in(Path(path))

    async def apply_changes(self, definitions: Sequence[Raw]) -> None:
        """Apply the new or changed manifests and CRDs. Raises `ManifestError` and `ApiError`."""
        for body in with_generated_crds(definitions, load(self._manifests)):
            key = body["kind"], reference(body)
            if self._applied.get(key) != body:
                await apply(self._store, [body])
                self._applied[key] = body
