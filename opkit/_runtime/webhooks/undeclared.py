"""
Keep the fields that a mutating handler's models don't declare.

A patch replaces a list as a whole. If its items come from models, such as a container with only a name and an image,
their other fields would be deleted.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from opkit._core.api.patches import same
from opkit._runtime.webhooks.item_matching import OldItem, leaves, match_items, name_of, undeclared_fields
from opkit._runtime.webhooks.item_models import ItemModels


def with_undeclared(patch: Any, raw: Any, declared: Any, models: ItemModels, path: str = "") -> Any:
    """
    Return a merge patch whose list items have the undeclared fields of the items that they replace.

    `declared` is `raw` as the handler's models serialized it before the call. Raises `ValueError` if an item can't be
    identified.
    """
    if not _all_are(dict, patch, raw, declared):
        return _restored(patch, raw, declared, models, path)
    return {
        key: with_undeclared(value, raw.get(key), declared.get(key), models, f"{path}.{key}".lstrip("."))
        for key, value in patch.items()
    }


def _restored(new: Any, raw: Any, declared: Any, models: ItemModels, path: str) -> Any:
    """Return a value that replaces `raw` as a whole, with the undeclared fields of `raw`."""
    if _all_are(dict, new, raw, declared):
        undeclared = {key: value for key, value in raw.items() if key not in declared}
        if undeclared.keys() & new.keys():  # the handler built it from the untyped object
            return new
        return undeclared | {
            key: _restored(one, raw.get(key), declared.get(key), models, f"{path}.{key}") for key, one in new.items()
        }
    if _all_are(list, new, raw, declared) and undeclared_fields(raw, declared):
        return _restored_items(new, raw, declared, models, path)
    return new


def _restored_items(new: list[Any], raw: list[Any], declared: list[Any], models: ItemModels, path: str) -> list[Any]:
    is_aligned = _is_aligned(raw, declared)
    pairs = zip(raw, declared, strict=True) if is_aligned else ()
    old = [OldItem(stored, item, models.current(item)) for stored, item in pairs]
    matches = match_items(new, old)
    lost = [one for one in old if one.undeclared and one not in matches.values()]
    fields = {key for item in declared if isinstance(item, dict) for key in item}
    left = (item for index, item in enumerate(new) if index not in matches)
    if (lost or not is_aligned) and any(_may_be_model(item, fields, lost) for item in left):
        raise ValueError(
            f"the patch could mix up or delete fields from the items of {path} that their model does not declare, "
            "because it is ambiguous which item each one replaces; edit the items in place, declare the fields, allow "
            "extra fields in the model, or copy the items from the untyped object"
        )
    return [
        _restored(item, one.raw, one.declared, models, f"{path}[{index}]") if (one := matches.get(index)) else item
        for index, item in enumerate(new)
    ]


def _is_aligned(raw: list[Any], declared: list[Any]) -> bool:
    """Return whether each model has the position of its stored item. A validator may have sorted or filtered them."""
    names = zip(map(name_of, raw), map(name_of, declared), strict=False)
    if len(raw) != len(declared) or not all(None in pair or same(*pair) for pair in names):
        return False
    if len({repr(name_of(item)) for item in declared} - {repr(None)}) == len(declared):
        return True
    # A value that one item has lost and another has gained was moved, not normalized.
    pairs = [(leaves(stored).items(), leaves(item).items()) for stored, item in zip(raw, declared, strict=True)]
    lost = {leaf for before, after in pairs for leaf in before - after}
    return not any(lost & (after - before) for before, after in pairs)


def _may_be_model(item: Any, fields: set[str], lost: list[OldItem]) -> bool:
    """Return whether an unidentified item may come from a model, and not from the untyped object."""
    if not isinstance(item, Mapping):
        return isinstance(item, list)
    same_name = [one for one in lost if one.name is not None and same(one.name, name_of(item))]
    is_untyped = any(key in one.raw and key not in fields for one in same_name for key in item)
    return item.keys() <= fields or (bool(same_name) and not is_untyped)


def _all_are(type_: type, *values: Any) -> bool:
    return all(isinstance(one, type_) for one in values)
