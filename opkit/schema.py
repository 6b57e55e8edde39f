"""
Typed resources: what `@opkit.resource` classes are made of, and the definitions that they become.

    objects      `opkit.Object`, and how its parts are read
    markers      what Kubernetes knows of a field and Python's types don't say
    texts        spans of time and quantities, as manifests have them
    columns      what `kubectl get` shows, and `kubectl scale`
    definition   classes -> the body of a CustomResourceDefinition
    structural   the JSON schema of a type -> the dialect of the API server
    unions       one schema for a value that may be of several types
    changes      the merge patch from a stored object to a model
    json_schemas what pydantic says of types, and what a JSON schema can't say
    factories    which default factories are constant
    models       values of types, read and written

Authors import the markers and types from here. pydantic comes with the extra `models`, and is imported when the
first typed class is compiled.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from opkit._core.crd.markers import (
        anything,
        atomic,
        conditions,
        embedded,
        int_or_string,
        list_map,
        list_set,
        no_default,
        nullable,
        rule,
    )
    from opkit._core.crd.string_types import Duration, Quantity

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
    "no_default",
    "nullable",
    "rule",
]

_TEXTS = ("Duration", "Quantity")


def __getattr__(name: str) -> Any:
    # Operators without typed resources load none of this.
    if name not in __all__:
        raise AttributeError(f"module 'opkit.schema' has no attribute {name!r}")
    return getattr(importlib.import_module(f"opkit._core.crd.{'string_types' if name in _TEXTS else 'markers'}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
