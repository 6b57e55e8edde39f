"""Compare field sets across the API versions of a CRD with a conversion webhook, whose fields have other paths."""

from collections.abc import Callable

from opkit._apiserver.kinds.kind import Endpoint
from opkit._apiserver.merging import fieldsets
from opkit._apiserver.merging.endpoint_rules import rules_of
from opkit._apiserver.merging.fieldsets import Fields
from opkit._core.api.body import Raw, clone, without_nulls


def other_version(endpoint: Endpoint, api_version: str) -> Endpoint | None:
    """Return the version of a `managedFields` entry if its paths may differ from the endpoint's, or else `None`."""
    if api_version == endpoint.api_version or not endpoint.has_converter:
        return None
    return endpoint.sibling(api_version.rpartition("/")[2])


def in_version(endpoint: Endpoint, other: Endpoint, body: Raw) -> Raw:
    """Convert an object that has not been validated, and may be incomplete."""
    return endpoint.convert(body, other, is_partial=True)


def translated(endpoint: Endpoint, other: Endpoint, body: Raw, remove: Callable[[Raw], None]) -> Fields:
    """Return the fields of `body` that change when `remove` deletes fields from it in the version `other`."""
    whole = in_version(endpoint, other, body)
    reduced = clone(whole)
    remove(reduced)
    reduced = without_nulls(reduced)
    before, after = in_version(other, endpoint, whole), in_version(other, endpoint, reduced)
    rules = rules_of(endpoint)
    changed, removed = fieldsets.changed(before, after, rules)
    return (changed | removed) & fieldsets.of(body, rules)
