"""
Keep the fields that a mutating handler's models don't declare.

A patch replaces a list as a whole. If its items come from models, such as a container with only a name and an image,
their other fields would be deleted.
"""

from __future__ import annotations

from typing import Any

from opkit._core.api.patches import same


def with_undeclared(patch: Any, raw: Any, declared: Any, path: str = "") -> Any:
    """
    Return a merge patch whose list items have the undeclared fields of the items that they replace.

    `declared` is `raw` as the handler's models serialize it. Raises `ValueError` if an item can't be identified.
    """
    if not _all_are(dict, patch, raw, declared):
        return _restored(patch, raw, declared, path)
    return {
        key: with_undeclared(value, raw.get(key), declared.get(key), f"{path}.{key}".lstrip("."))
        for key, value in patch.items()
    }


def _restored(new: Any, raw: Any, declared: Any, path: str) -> Any:
    """Return a value that replaces `raw` as a whole, with the undeclared fields of `raw`."""
    if _all_are(dict, new, raw, declared):
        undeclared = {key: value for key, value in raw.items() if key not in declared}
        if undeclared.keys() & new.keys():  # the handler built it from the untyped object
            return new
        inner = {key: _restored(one, raw.get(key), declared.get(key), f"{path}.{key}") for key, one in new.items()}
        return undeclared | inner
    if _all_are(list, new, raw, declared) and _has_undeclared(raw, declared):
        return _restored_items(new, raw, declared, path)
    return new


def _restored_items(new: list[Any], raw: list[Any], declared: list[Any], path: str) -> list[Any]:
    # A validator may have sorted or filtered the list.
    names = zip(map(_name, raw), map(_name, declared), strict=False)
    is_aligned = len(raw) == len(declared) and all(None in pair or same(*pair) for pair in names)
    old = dict(enumerate(zip(raw, declared, strict=True))) if is_aligned else {}
    result: dict[int, Any] = {}
    for is_match in (_is_unchanged, _has_name_of):
        for index, item in enumerate(new):
            found = (number for number, pair in old.items() if is_match(item, *pair))
            if index not in result and (number := next(found, None)) is not None:
                result[index] = _restored(item, *old.pop(number), f"{path}[{index}]")
    left = (item for index, item in enumerate(new) if index not in result)
    fields = {key for item in declared if isinstance(item, dict) for key in item}
    # An item with other fields was built from the untyped object.
    has_unmatched = any(isinstance(item, dict) and item.keys() <= fields for item in left)
    if has_unmatched and (not is_aligned or any(_has_undeclared(*pair) for pair in old.values())):
        raise ValueError(
            f"the patch would delete fields from the items of {path} that their model does not declare, because a "
            "changed item is recognized only by its name; declare the fields, allow extra fields in the model, or "
            "copy the items from the untyped object"
        )
    return [result.get(index, item) for index, item in enumerate(new)]


def _is_unchanged(item: Any, raw: Any, declared: Any) -> bool:
    return same(item, declared) or same(item, raw)


def _has_name_of(item: Any, raw: Any, declared: Any) -> bool:
    return _name(item) is not None and same(_name(item), _name(declared))


def _name(item: Any) -> Any:
    return item.get("name") if isinstance(item, dict) else None


def _has_undeclared(raw: Any, declared: Any) -> bool:
    if _all_are(dict, raw, declared):
        return any(key not in declared or _has_undeclared(value, declared[key]) for key, value in raw.items())
    return _all_are(list, raw, declared) and any(map(_has_undeclared, raw, declared))


def _all_are(type_: type, *values: Any) -> bool:
    return all(isinstance(one, type_) for one in values)
