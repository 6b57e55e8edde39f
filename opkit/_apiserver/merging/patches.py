"""
Apply merge patches (RFC 7386), JSON patches (RFC 6902) and strategic merge patches, with the errors of kube-apiserver.

Strategic merge patches merge lists by key. Only built-in kinds support them.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import jsonpatch
import jsonpointer

from opkit._apiserver import errors
from opkit._apiserver.storage.records import encode
from opkit._core.api.body import Raw
from opkit._core.api.patches import merged
from opkit._kubemodel.field_rules import TypeRules
from opkit.errors import ApiError

# The limits of kube-apiserver.
_OPERATIONS_LIMIT = 10_000
_SIZE_LIMIT = 3 * 1024 * 1024


_ORDER, _DELETE_ITEMS = "$setElementOrder/", "$deleteFromPrimitiveList/"


def apply_merge_patch(document: Raw, patch: Any) -> Raw:
    """Apply a merge patch. Raises 422 if it is not an object."""
    if not isinstance(patch, dict):
        raise errors.invalid_patch("a merge patch must be an object")
    patched: Raw = merged(document, patch, keeps_nulls=True)
    return patched


def apply_json_patch(document: Raw, patch: Any) -> Raw:
    """Apply a JSON patch in place. Raises 400 if it is not a list of operations, and 422 if an operation fails."""
    if not isinstance(patch, list) or not all(isinstance(operation, dict) for operation in patch):
        raise errors.bad_request("a JSON patch must be a list of operations")
    if len(patch) > _OPERATIONS_LIMIT:
        raise errors.too_large(f"The allowed maximum operations in a JSON patch is {_OPERATIONS_LIMIT}")
    try:
        patched = _apply(document, patch)
    except (
        jsonpatch.JsonPatchException,
        jsonpointer.JsonPointerException,
        TypeError,
        ValueError,
        KeyError,
        AttributeError,
    ) as error:
        # The library does not validate types, so malformed operations raise various errors.
        raise errors.invalid_patch() from error
    if not isinstance(patched, dict):
        raise errors.invalid_patch("the result of the JSON patch is not an object")
    return patched


def _apply(document: Any, patch: Sequence[Raw]) -> Any:
    """
    Apply the operations of a JSON patch, checking the document's size after each `copy`.

    Each copy can double the size, so a few dozen would otherwise exhaust memory.
    """
    if not any(operation.get("op") == "copy" for operation in patch):
        return jsonpatch.JsonPatch(patch).apply(document, in_place=True)
    for operation in patch:
        document = jsonpatch.JsonPatch([operation]).apply(document, in_place=True)
        if operation.get("op") == "copy" and len(encode(document)) > _SIZE_LIMIT:
            raise errors.too_large(
                f"the copy operations in the JSON patch make the object larger than {_SIZE_LIMIT} bytes"
            )
    return document


def apply_strategic_patch(document: Raw, patch: Any, rules: TypeRules) -> Raw:
    """
    Apply a strategic merge patch.

    Raises 400 if the patch is not an object and, like kube-apiserver, 500 if a list item lacks its merge key.
    """
    if not isinstance(patch, dict):
        raise errors.bad_request("a strategic merge patch must be an object")
    return _merge_object(document, patch, rules)


def _merge_object(document: Raw, patch: Raw, rules: TypeRules | None) -> Raw:
    directive = patch.get("$patch")
    if directive is not None:
        if directive not in ("replace", "delete"):
            raise _internal_error(f"unknown patch type: {directive} in map")
        return {key: value for key, value in patch.items() if key != "$patch"} if directive == "replace" else {}
    merged = _retained(document, patch)
    orders = {key.removeprefix(_ORDER): value for key, value in patch.items() if key.startswith(_ORDER)}
    for key, value in patch.items():
        if key.startswith(_DELETE_ITEMS):
            _delete_items(merged, key.removeprefix(_DELETE_ITEMS), value)
        elif key.startswith("$"):
            continue
        elif value is None:
            merged.pop(key, None)
        else:
            _merge_field(merged, key, value, rules.below(key) if rules is not None else None, orders.pop(key, None))
    for key, order in orders.items():
        below = rules.below(key) if rules is not None else None
        if isinstance(merged.get(key), list) and below is not None:
            merged[key] = _in_order(merged[key], order, merged[key], below.merge_key)
    return merged


def _retained(document: Raw, patch: Raw) -> Raw:
    if "$retainKeys" not in patch:
        return document
    retained = patch["$retainKeys"]
    given = [key for key, value in patch.items() if value is not None and not key.startswith("$")]
    if not isinstance(retained, list) or not all(key in retained for key in given):
        raise errors.bad_request("invalid patch format of retainKeys")
    return {key: value for key, value in document.items() if key in retained}


def _delete_items(merged: Raw, key: str, values: Any) -> None:
    if not isinstance(values, list):
        raise errors.bad_request("invalid patch format of primitive list")
    if isinstance(merged.get(key), list):
        merged[key] = [item for item in merged[key] if item not in values]


def _merge_field(merged: Raw, key: str, value: Any, rules: TypeRules | None, order: Any) -> None:
    known = merged.get(key)
    if isinstance(value, dict) and isinstance(known, dict) and not (rules is not None and rules.is_replaced):
        merged[key] = _merge_object(known, value, rules)
    elif isinstance(value, list) and isinstance(known, list) and rules is not None and rules.is_merged:
        merged[key] = _merge_list(known, value, rules)
        if order is not None:
            merged[key] = _in_order(merged[key], order, known, rules.merge_key)
    else:
        _replace_field(merged, key, value)


def _replace_field(merged: Raw, key: str, value: Any) -> None:
    """Replace a field with the patch's value, after removing nulls and directives such as `$patch` from that value."""
    if isinstance(value, dict) and "$patch" in value:
        merged.pop(key, None)
    else:
        merged[key] = _without_directives(value)


def _without_directives(value: Any) -> Any:
    if isinstance(value, dict):
        return {
            key: _without_directives(item)
            for key, item in value.items()
            if item is not None and not key.startswith("$") and not _is_directive(item)
        }
    return (
        [_without_directives(item) for item in value if not _is_directive(item)] if isinstance(value, list) else value
    )


def _is_directive(value: Any) -> bool:
    return isinstance(value, dict) and "$patch" in value


def _merge_list(known: list[Any], patch: list[Any], rules: TypeRules) -> list[Any]:
    """Merge a patch's list into the current one: objects by their merge key, and scalars as a set."""
    if not any(isinstance(item, dict) for item in [*known, *patch]):
        return _in_order(_unique([*known, *patch]), patch, known, "")
    if not all(isinstance(item, dict) for item in [*known, *patch]):
        raise _internal_error("list element types are not identical")
    key = rules.merge_key
    changes = [change for change in patch if "$patch" not in change]
    if any(change.get("$patch") == "replace" for change in patch):
        return changes
    gone = [_key_of(change, key) for change in patch if change.get("$patch") == "delete"]
    left = [item for item in known if item.get(key) not in gone]
    merged = list(left)
    for change in changes:
        name = _key_of(change, key)
        position = next((index for index, item in enumerate(merged) if item.get(key) == name), None)
        if position is None:
            merged.append(_without_directives(change))
        else:
            merged[position] = _merge_object(merged[position], change, rules.item())
    return _in_order(merged, changes, left, key)


def _unique(values: list[Any]) -> list[Any]:
    return [value for index, value in enumerate(values) if value not in values[:index]]


def _key_of(item: Any, key: str) -> Any:
    if key and not (isinstance(item, dict) and key in item):
        raise _internal_error(f"map: {errors.show(item)} does not contain declared merge key: {key}")
    return item[key] if key else item


def _in_order(items: Iterable[Any], order: Any, known: Sequence[Any], key: str) -> list[Any]:
    """
    Sort list items as a `$setElementOrder` directive does, putting those that `order` names into that order.

    Other items keep their relative order. They stay before the named items that they preceded in the original list
    `known`, or else go last.
    """
    if not isinstance(order, list):
        raise errors.bad_request("invalid patch format of setElementOrder list")
    wanted, places = [_key_of(item, key) for item in order], [_key_of(item, key) for item in known]
    named: list[Any] = []
    others: list[Any] = []
    for item in items:
        (named if _key_of(item, key) in wanted else others).append(item)
    named.sort(key=lambda item: wanted.index(_key_of(item, key)))
    arranged: list[Any] = []
    while named and others:
        first, other = _key_of(named[0], key), _key_of(others[0], key)
        stood_before = first in places and other in places and places.index(other) < places.index(first)
        arranged.append((others if stood_before else named).pop(0))
    return arranged + named + others


def _internal_error(message: str) -> ApiError:
    # A client error, but kube-apiserver returns 500 for it.
    return ApiError.of(500, "", message)
