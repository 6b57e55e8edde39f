"""
Define the token of an external resource, and the annotation that records the intent to create it.

Both are stored formats (rule 24.2): a later release must compute the same token, and read the same annotation.
"""

from __future__ import annotations

import datetime
import uuid
from collections.abc import Mapping
from typing import Any

from opkit._core.api.body import Raw, identity
from opkit._core.api.children import group_label_value

INTENT_PREFIX = "opkit/external-"


def token_of(uid: str, field: str) -> str:
    """Return the token for an object's status field. It never comes from stored data, which a user could edit."""
    return str(uuid.uuid5(uuid.NAMESPACE_URL, f"opkit:{uid}/{field}"))


def intent_key(field: str) -> str:
    """Return the name of the annotation for a status field."""
    return f"opkit/{group_label_value(f'external-{field}')}"


def new_intent(raw: Raw, now: datetime.datetime, nonce: int) -> str:
    """Return the annotation for a new attempt: the object's UID, the time, and a number that tells attempts apart."""
    return f"{identity(raw)} {now:%Y-%m-%dT%H:%M:%SZ} {nonce:08x}"


def stored_intent(raw: Mapping[str, Any], field: str) -> str | None:
    """Return the annotation for a status field, even if it was written for another object."""
    found = ((raw.get("metadata") or {}).get("annotations") or {}).get(intent_key(field))
    return found if isinstance(found, str) else None


def intent_of(raw: Raw, field: str) -> str | None:
    """Return the annotation for a status field, unless it was copied from another object."""
    found = stored_intent(raw, field)
    return found if found is not None and found.partition(" ")[0] == identity(raw) else None


def is_set(value: object) -> bool:
    """Return whether the value of a status field names a resource. An empty one is usually a model's default."""
    return value not in (None, "", {}, [])
