"""Find the Go type behind a model of the `kubernetes` client, which records what the model omits, such as quantities."""

from __future__ import annotations

import functools
from collections.abc import Mapping

from opkit._crd.library_objects import model_name
from opkit._kubemodel import types


def go_fields(cls: type) -> Mapping[str, types.Field]:
    """Return the fields of a model's Go type by JSON name, or none if the class is no model or its type is unknown."""
    name = model_name(cls)
    return {} if name is None else _fields(name.prefix.lower(), name.version, name.type)


@functools.cache
def _fields(prefix: str, version: str, name: str) -> Mapping[str, types.Field]:
    found = [known for known in types.names() if known.startswith(prefix) and known.endswith(f".{version}.{name}")]
    return types.named(found[0]).fields if len(found) == 1 else {}
