"""Remember the model of each list item that a mutating handler receives, to recognize the item after an edit."""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Iterator
from typing import Any

from opkit._core.api.patches import same
from opkit._crd.objects import as_json


class ItemModels:
    """Link the list items in serialized models to the Python objects that the handler can edit in place."""

    def __init__(self, value: Any = None, declared: Any = None) -> None:
        """Link the items of `declared`, which is `value` as JSON, before the handler is called."""
        self._declared = declared  # keeps the IDs valid
        self._models = dict(_items(value, declared))

    def current(self, item: Any) -> Any:
        """Return a list item of `declared` with the edits that its model has received since."""
        return _serialized(self._models[id(item)], item) if id(item) in self._models else item


def _items(value: Any, declared: Any) -> Iterator[tuple[int, Any]]:
    """Yield the ID and the model of each list item in `declared`, at any depth."""
    if getattr(type(value), "__pydantic_root_model__", False):
        yield from _items(value.root, declared)
    elif isinstance(declared, list) and isinstance(value, list | tuple):
        for model, item in zip(value, declared, strict=False):
            # A custom serializer may have reordered the items.
            if isinstance(item, dict | list) and same(_serialized(model, None), item):
                yield id(item), model
                yield from _items(model, item)
    elif isinstance(declared, dict):
        for key, one in _fields(value):
            yield from _items(one, declared.get(key))


def _fields(value: Any) -> Iterator[tuple[str, Any]]:
    """Yield the JSON keys and the values of a model, dataclass or dict."""
    if isinstance(value, dict):
        yield from value.items()
        return
    known = getattr(type(value), "__pydantic_fields__", None) or getattr(type(value), "model_fields", {})
    for name in [one.name for one in dataclasses.fields(value)] if dataclasses.is_dataclass(value) else known:
        yield getattr(known.get(name), "serialization_alias", None) or name, getattr(value, name, None)


def _serialized(model: Any, default: Any) -> Any:
    # The model may depend on its parent's configuration, or a removed one may have been left invalid.
    with contextlib.suppress(Exception):
        return as_json(model, nulls=True)
    return default
