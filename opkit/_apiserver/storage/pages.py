"""
Paginate lists, so that all pages show the objects as of the first page's resourceVersion.

A continue token holds that resourceVersion and the last object's key. It expires when the history is compacted.
"""

import base64
import binascii
import dataclasses
import itertools
import json

from opkit._apiserver import errors
from opkit._apiserver.storage.collection import Collection
from opkit._apiserver.storage.records import Record
from opkit._apiserver.storage.watchers import Selection
from opkit.errors import ApiError


@dataclasses.dataclass(frozen=True, slots=True)
class ListPage:
    """Hold one page of a list response: its objects, its resourceVersion and the continue token, if any."""

    records: list[Record]
    version: int
    token: str = ""
    remaining: int | None = None
    shards: str = ""
    """The request's `shardSelector`, to be echoed in the list's `metadata.shardInfo`, or an empty string."""


def page(
    collection: Collection, selection: Selection, version: int, *, limit: int = 0, token: str = "", exact: bool = False
) -> ListPage:
    """
    Return one page of a list, with at most `limit` objects, where 0 means no limit.

    `version` is the current resourceVersion, or an older one with `exact`. Raises 400 for an invalid continue token,
    and 410 for an expired one.
    """
    start = ""
    if token:
        version, start = _read_token(token)
        try:
            collection.since(version)
        except ApiError:
            raise errors.token_expired() from None
    found = (
        collection.at(version, selection.namespace, start) if token or exact else collection.all(selection.namespace)
    )
    if selection.has_selectors:
        found = (record for record in found if selection.selects(record))
    if not limit:
        return ListPage(list(found), version)
    records = list(itertools.islice(found, limit))
    rest = sum(1 for _ in found) if not selection.has_selectors else len(list(itertools.islice(found, 1)))
    if not rest:
        return ListPage(records, version)
    # With a selector, kube-apiserver omits `remainingItemCount`, which would require reading all objects.
    remaining = None if selection.has_selectors else rest
    return ListPage(records, version, _write_token(version, records[-1].key), remaining)


def _write_token(version: int, key: str) -> str:
    text = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": key})
    return base64.urlsafe_b64encode(text.encode()).decode()


def _read_token(token: str) -> tuple[int, str]:
    try:
        content = json.loads(base64.urlsafe_b64decode(token.encode()))
        version, start = content["rv"], content["start"]
    except binascii.Error, ValueError, KeyError, TypeError:
        raise errors.bad_request("continue key is not valid") from None
    if not isinstance(version, int) or not isinstance(start, str):
        raise errors.bad_request("continue key is not valid")
    return version, start
