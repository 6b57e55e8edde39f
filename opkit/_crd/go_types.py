"""Find the Go type behind a model of the `kubernetes` client, which knows more than the model, such as quantities."""

import functools
from collections.abc import Mapping

from opkit._crd.library_objects import ModelName, model_name
from opkit._kubemodel import types


def go_fields(cls: type) -> Mapping[str, types.Field]:
    """Return the fields of a model's Go type by JSON name, or none if the class is no model or its type is unknown."""
    return types.struct_fields(_go_type(model_name(cls)))


def is_atomic(cls: type) -> bool:
    """Return whether server-side apply replaces a model's Go type as a whole, as it does a label selector."""
    return _go_type(model_name(cls)) in _atomic_types()


@functools.cache
def _go_type(name: ModelName | None) -> str:
    """Return the name of a model's Go type, or an empty string if it is unknown."""
    if name is None:
        return ""
    suffix = f".{name.version}.{name.type}"
    found = [known for known in types.names() if known.startswith(name.prefix.lower()) and known.endswith(suffix)]
    return found[0] if len(found) == 1 else ""


@functools.cache
def _atomic_types() -> frozenset[str]:
    # The table marks the fields that have such a type, not the type itself.
    fields = (field for name in types.names() for field in types.named(name).fields.values())
    return frozenset(field.type.removeprefix("[]") for field in fields if field.atomic)
