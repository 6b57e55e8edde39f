"""Choose the merge rules for a served version of a kind."""

from opkit._apiserver.kinds.kind import Endpoint
from opkit._kubemodel.field_rules import MergeRules, SchemaRules, builtin_rules


def rules_of(endpoint: Endpoint) -> MergeRules:
    """Return the server-side apply merge rules of a built-in or custom kind in one API version."""
    if endpoint.version.schema is not None:
        return SchemaRules(endpoint.version.schema.source, is_root=True)
    return builtin_rules(endpoint.api_version, endpoint.kind.kind)
