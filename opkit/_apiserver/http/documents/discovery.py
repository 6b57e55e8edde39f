"""Build the API discovery documents."""

from opkit._apiserver.kinds.kind import SUBRESOURCE_VERBS, Endpoint, Kind
from opkit._apiserver.store import ClusterStore
from opkit._core.api.body import Raw
from opkit._core.api.resource import version_rank

# These bodies have another kind than the resource under which they are served.
_SUBRESOURCE_KINDS = {
    "scale": {"group": "autoscaling", "version": "v1", "kind": "Scale"},
    "eviction": {"group": "policy", "version": "v1", "kind": "Eviction"},
    "token": {"group": "authentication.k8s.io", "version": "v1", "kind": "TokenRequest"},
    "binding": {"kind": "Binding"},
}


def core_versions() -> Raw:
    return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": []}


def groups(store: ClusterStore) -> Raw:
    """Return the APIGroupList, which excludes the core group."""
    names = sorted({kind.group for kind in store.kinds() if kind.group})
    found = [document for name in names if (document := _group(store, name))]
    return {"kind": "APIGroupList", "apiVersion": "v1", "groups": found}


def group(store: ClusterStore, name: str) -> Raw | None:
    document = _group(store, name)
    return {"kind": "APIGroup", "apiVersion": "v1", **document} if document else None


def _group(store: ClusterStore, name: str) -> Raw | None:
    served = {version for kind in store.kinds() if kind.group == name for version in kind.served_versions}
    versions = [
        {"groupVersion": f"{name}/{version}", "version": version}
        for version in sorted(served, key=version_rank, reverse=True)
    ]
    return {"name": name, "versions": versions, "preferredVersion": versions[0]} if versions else None


def endpoints(store: ClusterStore, group: str, version: str) -> list[Endpoint]:
    found = [kind.endpoint(version) for kind in store.kinds() if kind.group == group]
    return [endpoint for endpoint in found if endpoint is not None]


def resources(store: ClusterStore, group: str, version: str) -> Raw | None:
    served = endpoints(store, group, version)
    if not served:
        return None
    return {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": f"{group}/{version}" if group else version,
        "resources": [entry for endpoint in served for entry in _entries(endpoint)],
    }


def _entries(endpoint: Endpoint) -> list[Raw]:
    kind = endpoint.kind
    entry: Raw = {
        "name": kind.plural,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": list(kind.verbs),
    }
    if kind.short_names:
        entry["shortNames"] = list(kind.short_names)
    if kind.categories:
        entry["categories"] = list(kind.categories)
    return [entry, *(_subresource(kind, name) for name in sorted(endpoint.version.subresources))]


def _subresource(kind: Kind, name: str) -> Raw:
    entry: Raw = {
        "name": f"{kind.plural}/{name}",
        "singularName": "",
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": list(SUBRESOURCE_VERBS[name]),
    }
    return entry | _SUBRESOURCE_KINDS.get(name, {})
