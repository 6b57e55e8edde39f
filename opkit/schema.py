"""
Export the field annotations and types that control the CRD schema generated from an `@opkit.resource` class.

They need pydantic, which the `models` extra installs. opkit imports pydantic when it processes the first such class.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from opkit._crd.markers import (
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
    from opkit._crd.string_types import Duration, Quantity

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

_TEXTS = ("Duration", "Quantity")


def __getattr__(name: str) -> Any:
    # Import lazily, so that operators without typed resources start faster.
    if name not in __all__:
        raise AttributeError(f"module 'opkit.schema' has no attribute {name!r}")
    return getattr(importlib.import_module(f"opkit._crd.{'string_types' if name in _TEXTS else 'markers'}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
