"""Find the values that a Go type can't decode. For a bad quantity, time or base64, the API server names no field."""

from collections.abc import Iterator
from typing import Any

from opkit._kubemodel import decoding, types
from opkit._kubemodel.errors import DecodeError


def fields_in(value: Any, go_type: str, path: str = "") -> Iterator[str]:
    """Yield the paths, such as `.spec.ports[0].port`, of the malformed values in a manifest or a merge patch."""
    if value is None or not go_type:
        return
    if isinstance(value, list) and go_type.startswith("[]"):
        for index, item in enumerate(value):
            yield from fields_in(item, go_type[2:], f"{path}[{index}]")
    elif isinstance(value, dict) and (go_type.startswith("{}") or types.struct_fields(go_type)):
        for name, field in value.items():
            yield from fields_in(field, types.field_type(go_type, name), f"{path}.{name}")
    else:
        try:
            decoding.decode(go_type, value, [])
        except DecodeError:
            yield path


def lists_without_merge_key(value: Any, go_type: str, path: str = "") -> Iterator[str]:
    """Yield the paths of the lists in a strategic merge patch in which an item lacks its merge key."""
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from lists_without_merge_key(item, go_type.removeprefix("[]"), f"{path}[{index}]")
    elif isinstance(value, dict):
        for name, field in types.struct_fields(go_type).items():
            items = value[name] if field.patch_key and isinstance(value.get(name), list) else ()
            if any(isinstance(item, dict) and item.keys().isdisjoint((field.patch_key, "$patch")) for item in items):
                yield f"{path}.{name}"
            yield from lists_without_merge_key(value.get(name), field.type, f"{path}.{name}")


def fields_in_operation(operation: Any, go_type: str) -> Iterator[str]:
    """Yield the paths of the malformed values that one operation of a JSON patch writes."""
    if not isinstance(operation, dict):
        return
    path = ""
    for step in str(operation.get("path")).split("/")[1:]:
        is_index = go_type.startswith("[]")
        name = step.replace("~1", "/").replace("~0", "~")
        path += f"[{name}]" if is_index else f".{name}"
        go_type = go_type[2:] if is_index else types.field_type(go_type, name)
    yield from fields_in(operation.get("value"), go_type, path)
