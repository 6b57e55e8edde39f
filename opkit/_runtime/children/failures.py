"""Keep the errors of some children from blocking the children in other namespaces (rule 13.30)."""

from collections.abc import Hashable

from opkit._core.api.body import Raw, metadata, reference
from opkit._runtime.children.definitions import Definitions
from opkit._runtime.writer.parse_errors import causes_of
from opkit.errors import ApiError, is_not_leading

# The errors that are named after the first.
_NAMED = 3


class Failures:
    """Collect the first error in each namespace, and that of each cluster-scoped child."""

    def __init__(self, *, is_enabled: bool) -> None:
        """Create the collection. Without `is_enabled`, every error is raised at once."""
        self.errors: dict[Hashable, ApiError] = {}
        self._is_enabled = is_enabled
        self._failed_crds = Definitions()

    def blocks(self, child: Raw) -> bool:
        """Return whether a child's Namespace or CRD, or an earlier child in its namespace, has failed."""
        return bool(self.errors) and (_place_of(child) in self.errors or self._failed_crds.of(child) is not None)

    def add(self, child: Raw, error: ApiError) -> None:
        """Record the error of a request for a child, or raise it if no other request should follow."""
        # Without a response or without leadership, the other requests would fail too.
        if not self._is_enabled or not error.status or is_not_leading(error):
            raise error
        if (name := reference(child)) not in error.message:  # a quota or a policy may not name the namespace
            error.message = f"{child.get('kind')} {name}: {error.message}"
        self.errors.setdefault(_place_of(child), error)
        self._failed_crds.add(child)

    def check(self) -> None:
        """Raise the first error, with the others in its message."""
        if not self.errors:
            return
        first, *others = self.errors.values()
        if others:
            more = f"; and {len(others) - _NAMED} more" if len(others) > _NAMED else ""
            first.message = f"{first.message}; also {'; '.join(map(str, others[:_NAMED]))}{more}"
        raise first


def lacks_namespace(error: ApiError) -> bool:
    """Return whether a write has failed because its namespace is missing or terminating."""
    is_missing = error.status in (400, 404) and error.details.get("kind") == "namespaces"
    return is_missing or any(cause.get("reason") == "NamespaceTerminating" for cause in causes_of(error))


def _place_of(child: Raw) -> Hashable:
    meta = metadata(child)
    if (child.get("apiVersion"), child.get("kind")) == ("v1", "Namespace"):
        return str(meta.get("name"))  # it may be someone else's, so nothing may be written into it
    return meta.get("namespace") or (child.get("kind"), meta.get("name"))
