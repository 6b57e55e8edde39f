"""Apply merge patches (RFC 7386) and JSON patches (RFC 6902), with the errors of kube-apiserver."""

from collections.abc import Sequence
from typing import Any

import jsonpatch
import jsonpointer

from opkit._apiserver import errors
from opkit._apiserver.storage.records import encode
from opkit._core.api.body import Raw
from opkit._core.api.patches import merged

# The limits of kube-apiserver.
_OPERATIONS_LIMIT = 10_000
_SIZE_LIMIT = 3 * 1024 * 1024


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
