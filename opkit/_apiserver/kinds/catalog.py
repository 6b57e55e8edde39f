"""Track the kinds that the simulated API server currently serves."""

import dataclasses
from collections.abc import Iterable

from opkit._apiserver import errors
from opkit._apiserver.kinds.kind import Converter, Endpoint, Kind
from opkit._apiserver.storage.storage import Key, Storage
from opkit._core.api.body import Raw
from opkit._core.api.resource import ResourceSelector


class Catalog:
    """Look up the served kinds by API group and plural, or by apiVersion and kind."""

    def __init__(self, storage: Storage, kinds: Iterable[Kind], converter: Converter) -> None:
        self._converter = converter
        self._selected: dict[ResourceSelector, list[Endpoint]] = {}
        self._storage = storage
        self._kinds: dict[Key, Kind] = {}
        self._listed: list[Kind] | None = None
        # Cached, because an endpoint precomputes values for its requests.
        self._endpoints: dict[tuple[str, str, str], Endpoint] = {}
        for kind in kinds:
            self.install(kind)

    def __getitem__(self, key: Key) -> Kind:
        return self._kinds[key]

    def get(self, key: Key) -> Kind | None:
        return self._kinds.get(key)

    def all(self) -> list[Kind]:
        """
        Return the kinds that discovery lists.

        That omits a plain storage kind while a CRD has one of its names, such as `ipaddresses`. That name then means
        the custom resource, instead of being ambiguous.
        """
        if self._listed is None:
            kinds = self._kinds.values()
            taken = {name for kind in kinds if kind.has_crd for name in kind.names}
            self._listed = [kind for kind in kinds if not kind.is_plain_storage or taken.isdisjoint(kind.names)]
        return list(self._listed)

    def stored(self) -> list[Kind]:
        """Return the kinds that have their own storage, which excludes access reviews and events.k8s.io Events."""
        # Reviews are not stored, and events.k8s.io Events share the storage of core Events.
        return [kind for kind in self._kinds.values() if kind.verbs != ("create",) and not kind.storage[1]]

    def endpoint(self, group: str, version: str, plural: str) -> Endpoint:
        """Return a kind in one API version. Raises 404 if it is not served."""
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
        """Return the endpoint for a body's apiVersion and kind. Raises 404 if it is not served."""
        group, _, version = str(body.get("apiVersion") or "").rpartition("/")
        for kind in self._kinds.values():
            if kind.group == group and body.get("kind") in (kind.kind, *kind.aliases) and kind.endpoint(version):
                return self.endpoint(group, version, kind.plural)
        raise errors.no_such_resource()

    def select(self, selector: ResourceSelector) -> list[Endpoint]:
        """Return the endpoints that a resource name in a decorator refers to."""
        if selector not in self._selected:
            served = (
                self.endpoint(kind.group, version, kind.plural).resource()
                for kind in self.all()
                for version in kind.served_versions
            )
            self._selected[selector] = [self.endpoint(*found) for found in selector.select(served)]
        return self._selected[selector]

    def install(self, kind: Kind) -> None:
        """Start serving a kind in the API, or replace its definition if it is already served."""
        if kind.has_crd:
            kind = dataclasses.replace(kind, converter=self._converter)
        before = self._kinds.get((kind.group, kind.plural))
        self._kinds[(kind.group, kind.plural)] = kind
        self._forget(kind)
        self._storage.open(kind.key)
        if before is not None and not set(before.served_versions) <= set(kind.served_versions):
            self._storage.end_watches(kind.key)

    def uninstall(self, kind: Kind) -> None:
        """Stop serving a kind, and end its watches."""
        del self._kinds[kind.key]
        self._forget(kind)
        self._storage.drop(kind.key)

    def _forget(self, kind: Kind) -> None:
        """Drop the cached `Endpoint` objects of a kind, because its definition changed or was removed."""
        self._selected.clear()
        self._listed = None
        for names in [names for names in self._endpoints if (names[0], names[2]) == (kind.group, kind.plural)]:
            del self._endpoints[names]
