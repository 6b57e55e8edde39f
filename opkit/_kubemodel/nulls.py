"""Remove the nulls of a manifest that stand for unset fields, and keep those that the API server stores as values."""

from collections.abc import Collection
from typing import Any

from opkit._core.api.body import LEAVES, Raw
from opkit._kubemodel import field_sets, types
from opkit._kubemodel.structure import SchemaNode

_FREE_FORM = frozenset({"RawExtension", "FieldsV1", "JSON", "[]JSON"})


def omit_by_type(value: Any, go_type: str = "") -> Any:
    """Return a value without null fields and items, except inside the free-form fields of its Go type, if known."""
    # In a list of strings, null is "". Omitting it would shift arguments, or turn `resourceNames` into "all names".
    if go_type in _FREE_FORM or go_type == "[]string":
        return value
    if isinstance(value, list):
        return [omit_by_type(item, go_type.removeprefix("[]")) for item in value if item is not None]
    if not isinstance(value, dict):
        return value
    return {
        name: field if type(field) in LEAVES else omit_by_type(field, types.field_type(go_type, name))
        for name, field in value.items()
        if field is not None
    }


def omit_by_schema(value: Any, node: SchemaNode | None, is_free_form: bool = False) -> Any:
    """
    Return a value of a custom resource with only those nulls that are nullable or inside a free-form field.

    Without a `node`, the schema does not declare the value, and `is_free_form` says whether its parent preserves it.
    """
    if node is None:
        return value if is_free_form else omit_by_type(value)
    is_open = node.preserves_unknown

    def stays(part: Any, below: SchemaNode | None) -> bool:
        return part is not None or (is_open if below is None else below.is_nullable)

    if isinstance(value, list):
        return [omit_by_schema(item, node.items, is_open) for item in value if stays(item, node.items)]
    if not isinstance(value, dict):
        return value
    kept = {
        name: omit_by_schema(field, node.at(name), is_open)
        for name, field in value.items()
        if stays(field, node.at(name))
    }
    if node.is_embedded and "metadata" in kept:
        kept["metadata"] = omit_by_type(kept["metadata"])
    return kept


def omit_at(value: Any, paths: Collection[str], path: str = "") -> Any:
    """Return a value without the nulls at these paths, which have no list indexes, as in `.spec.ports.name`."""
    if isinstance(value, list):
        return [omit_at(item, paths, path) for item in value if item is not None or path not in paths]
    if not isinstance(value, dict):
        return value
    return {
        name: omit_at(field, paths, f"{path}.{name}")
        for name, field in value.items()
        if field is not None or f"{path}.{name}" not in paths
    }


def restore_owned(kept: Any, given: Any, go_type: str, owned: Raw, is_optional: bool = False) -> None:
    """
    Put back the nulls of `given` that are in the FieldsV1 tree `owned`, where `kept` has an empty optional struct.

    An apply that drops the last field of a struct removes the struct, and the next apply adds it again. In a Pod
    template, each would start a rollout. `kept` is the result of `omit_by_type`, and is changed in place.
    """
    if isinstance(kept, list) and types.struct_fields(go_type.removeprefix("[]")) and go_type not in _FREE_FORM:
        index = field_sets.ItemIndex(owned)
        for item, original in zip(kept, (item for item in given if item is not None), strict=True):
            if isinstance(item, dict) and (step := next(index.steps_to(item), None)):
                restore_owned(item, original, go_type.removeprefix("[]"), owned[step])
    elif isinstance(kept, dict) and (fields := types.struct_fields(go_type)):
        if is_optional and not kept:
            kept.update({name: None for name in given if field_sets.field(name) in owned})
        for name, value in kept.items():
            if name in fields and (below := owned.get(field_sets.field(name))):
                restore_owned(value, given[name], fields[name].type, below, fields[name].pointer)
