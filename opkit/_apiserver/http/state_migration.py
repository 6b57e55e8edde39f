"""
Migrate objects from version 1 of the embedded API server's state file format.

Such a file can mix built-in objects that lack defaults with objects that are already in the current form, so every
migration step leaves a current object unchanged.
"""

from opkit._apiserver.admission import bodies
from opkit._apiserver.builtins import additions
from opkit._apiserver.http.state_managed_fields import migrate_managed_fields
from opkit._apiserver.kinds import crds
from opkit._apiserver.kinds.builtin_kinds import autoscaler_to_v2, builtin_kinds
from opkit._apiserver.kinds.kind import Endpoint, Kind
from opkit._apiserver.storage.node_ports import SERVICES, node_ports_of
from opkit._apiserver.storage.storage import Key
from opkit._apiserver.writes import node_ports
from opkit._core.api.body import Raw, clone
from opkit._kubemodel import decoding, types
from opkit._kubemodel.errors import DecodeError
from opkit._logging import get_logger

logger = get_logger("opkit.apiserver.state")


class Migration:
    """Migrate the objects of one state file, and count those that change. Pass each CRD before its custom objects."""

    def __init__(self) -> None:
        self.changed = 0
        self._node_ports: set[int] = set()
        self._endpoints: dict[Key, list[Endpoint]] = {}
        for kind in builtin_kinds():
            self._register(kind)

    def _register(self, kind: Kind) -> None:
        self._endpoints.setdefault(kind.key, []).extend(Endpoint(kind, version) for version in kind.versions)

    def migrate(self, key: Key, stored: Raw) -> Raw:
        """Return a stored object in the current format."""
        endpoints = self._endpoints[key]
        body: Raw = clone(stored)
        # Before defaults are added, because no manager owns those.
        migrate_managed_fields(body, endpoints)
        if endpoints[0].kind.is_builtin:
            body = _with_defaults(endpoints[0], body, self._node_ports)
        if key == SERVICES:
            self._node_ports |= node_ports_of(body)
        if key == crds.KEY:
            self._register(crds.kind_of(body))
        if body == stored:
            return stored
        self.changed += 1
        return body


def _with_defaults(endpoint: Endpoint, body: Raw, taken_ports: set[int]) -> Raw:
    """
    Apply defaults to a built-in object from an old state file.

    Otherwise its next update would add them, and could be rejected for changing an immutable field.
    """
    kind, meta = endpoint.kind.kind, body["metadata"]
    name = "/".join(filter(None, (meta.get("namespace"), meta["name"])))
    if kind == "HorizontalPodAutoscaler":
        body = autoscaler_to_v2(body)
    stored_type = types.kind_type(endpoint.api_version, kind)
    assert stored_type is not None
    unknown: list[str] = []
    try:
        decoded = decoding.decode(stored_type.name, bodies.without_metadata(body), unknown) | {"metadata": meta}
    except DecodeError as error:
        logger.warning("The stored %s %s is invalid: %s; correct or delete it before other updates", kind, name, error)
        return body
    if unknown:
        logger.warning("Removed unknown fields from the stored %s %s: %s", kind, name, ", ".join(unknown))
    if endpoint.kind.has_generation:
        meta.setdefault("generation", 1)
    if kind == "Job" and "selector" not in decoded["spec"]:
        additions.add(kind, decoded, None)  # only a create generates the selector
    completed = bodies.complete(endpoint, decoded, clone(decoded), [])
    node_ports.allocate(endpoint.kind, completed, clone(completed), taken_ports)
    return completed
