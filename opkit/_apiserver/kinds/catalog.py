"""
The kinds that are served now.

Takes kinds; gives them by their key, by a URL's words and by what a body says. Has a collection in storage for each.
Never makes a kind, and never decides that one comes or goes.
"""

from __future__ import annotations

from collections.abc import Iterable

from opkit._apiserver import errors
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.storage import Key, Storage
from opkit._core.api.body import Raw


class Catalog:
    """The kinds by group and plural."""

    def __init__(self, storage: Storage, kinds: Iterable[Kind]) -> None:
        self._storage = storage
        self._kinds: dict[Key, Kind] = {}
        # Kept, since an endpoint works out once what each request needs to know of its kind.
        self._endpoints: dict[tuple[str, str, str], Endpoint] = {}
        for kind in kinds:
            self.install(kind)

    def __getitem__(self, key: Key) -> Kind:
        return self._kinds[key]

    def get(self, key: Key) -> Kind | None:
        return self._kinds.get(key)

    def all(self) -> list[Kind]:
        return list(self._kinds.values())

    def stored(self) -> list[Kind]:
        """All kinds that keep objects of their own: none twice."""
        # Reviews are answered and not kept; Events of the second group are kept as those of the first.
        return [kind for kind in self._kinds.values() if kind.verbs != ("create",) and not kind.storage[1]]

    def endpoint(self, group: str, version: str, plural: str) -> Endpoint:
        """What a URL names. Raises 404."""
        names = (group, version, plural)
        if (known := self._endpoints.get(names)) is not None:
            return known
        kind = self._kinds.get((group, plural))
        endpoint = kind.endpoint(version) if kind is not None else None
        if endpoint is None:
            raise errors.no_such_resource()
        self._endpoints[names] = endpoint
        return endpoint

    def endpoint_of(self, body: Raw) -> Endpoint:
        """The endpoint for what a body says that it is. Raises 404."""
        group, _, version = str(body.get("apiVersion") or "").rpartition("/")
        for kind in self._kinds.values():
            if kind.group == group and body.get("kind") in (kind.kind, *kind.aliases) and kind.endpoint(version):
                return self.endpoint(group, version, kind.plural)
        raise errors.no_such_resource()

    def install(self, kind: Kind) -> None:
        """Serve a kind, or what has become of it."""
        self._kinds[(kind.group, kind.plural)] = kind
        self._forget(kind)
        self._storage.open(kind.key)

    def uninstall(self, kind: Kind) -> None:
        """Serve a kind no longer; its watches end."""
        del self._kinds[kind.key]
        self._forget(kind)
        self._storage.drop(kind.key)

    def _forget(self, kind: Kind) -> None:
        """Drop what was worked out for a kind as it was."""
        for names in [names for names in self._endpoints if (names[0], names[2]) == (kind.group, kind.plural)]:
            del self._endpoints[names]
