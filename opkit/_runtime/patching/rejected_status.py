"""
Find the valid fields of a status patch that was rejected as a whole (rule 7.3).

One of them may be the only record of something that the handler has done, such as the ID of a snapshot.
"""

from typing import Any

from opkit._client.transport.retries import is_denied_by_admission, is_transient
from opkit._core.api.body import Raw, serialize
from opkit._core.api.patches import Path, fields_of, patch_of, would_change
from opkit._runtime.writer.rejections import causes_of, is_parse_error
from opkit.errors import ApiError, Invalid


def is_about_values(error: ApiError) -> bool:
    """Return whether parsing, validation, an admission webhook or a policy rejected the values in a patch."""
    is_denied = is_denied_by_admission(error) and not is_transient(error)
    return is_denied or is_parse_error(error) or (error.status == 422 and bool(causes_of(error)))


def first_attempts(patch: Raw, known: Raw, error: ApiError | None) -> list[Raw]:
    """
    Return what to send first of a rejected status: the fields that are JSON, and would change the object `known`.

    `error` is the rejection of exactly these fields, if there was one.
    """
    sendable = {path: value for path, value in fields_of(patch) if _is_json(patch_of({path: value}))}
    changed = {path: value for path, value in sendable.items() if would_change(known, patch_of({path: value}))}
    if not changed:
        return []
    # A patch that is not JSON was never sent, so its error says nothing about the other fields.
    return [patch_of(changed)] if error is None or not _is_json(patch) else next_attempts(patch_of(changed), error)


def next_attempts(patch: Raw, error: ApiError) -> list[Raw]:
    """Return what to send after a rejection: the fields that the error does not name, or each half if it names none."""
    fields = dict(fields_of(patch))
    # A map's key may contain dots, so a cause belongs to the longest path that matches.
    matches = ([path for path in fields if _is_within(cause, path)] for cause in _causes(error))
    named = {max(paths, key=lambda path: len(".".join(path))) for paths in matches if paths}
    others = [(path, value) for path, value in fields.items() if path not in named]
    if named:
        return [patch_of(dict(others))] if others else []
    middle = len(others) // 2
    return [patch_of(dict(half)) for half in (others[:middle], others[middle:])] if middle else []


def _is_json(value: Any) -> bool:
    try:
        serialize(value)
    except TypeError, ValueError, Invalid:
        return False
    return True


def _causes(error: ApiError) -> list[str]:
    """Return the fields that an error names, with dots instead of the brackets around indices and keys."""
    return [str(cause.get("field")).replace("[", ".").replace("]", "") for cause in causes_of(error)]


def _is_within(cause: str, path: Path) -> bool:
    return f"{cause}.".startswith(".".join((*path, "")))
