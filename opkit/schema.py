"""
Export the field annotations and types that control the CRD schema generated from an `@opkit.resource` class.

They need pydantic, which the `models` extra installs. opkit imports pydantic when it processes the first such class.
"""

lazy from opkit._crd.markers import (
    anything,
    atomic,
    conditions,
    embedded,
    int_or_string,
    list_map,
    list_set,
    metadata_name,
    no_default,
    nullable,
    rule,
)
lazy from opkit._crd.string_types import Duration, Quantity

__all__ = [
    "Duration",
    "Quantity",
    "anything",
    "atomic",
    "conditions",
    "embedded",
    "int_or_string",
    "list_map",
    "list_set",
    "metadata_name",
    "no_default",
    "nullable",
    "rule",
]
