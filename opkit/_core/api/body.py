"""
Read, copy and serialize object bodies.

Internally, a body is shared, read-only decoded JSON (`Raw`). Handlers get a private, mutable copy (`Body`).
"""

import functools
import json
import re
from typing import Any

import msgspec

from opkit._core.api.json_errors import error_for
from opkit._core.api.placeholder import Placeholder
from opkit._core.api.yaml_dumps import DumpableDict

Raw = dict[str, Any]
"""A decoded JSON object. Treated as read-only everywhere inside opkit."""


copy_json = functools.partial(msgspec.to_builtins, enc_hook=str.__str__)
"""Deep-copy a part of a stored object."""


def clone(value: Any) -> Any:
    """Deep-copy the dicts and lists of a value that need not be JSON, such as one from a handler."""
    if isinstance(value, dict):
        copied = {**value}
        for key, item in value.items():
            if type(item) not in LEAVES:
                copied[key] = clone(item)
        return copied
    if isinstance(value, list):
        return [item if type(item) in LEAVES else clone(item) for item in value]
    return value


LEAVES = frozenset({str, int, float, bool, type(None)})
"""The scalar types of JSON. Most values have one, and a set lookup is faster than `isinstance`."""


_to_ascii = json.JSONEncoder(separators=(",", ":"), allow_nan=False).encode
_to_unicode = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


def serialize(payload: Any) -> bytes:
    """
    Encode an HTTP request body as JSON.

    Raises `Invalid` for NaN or infinity, `TypeError` for any other value that is not JSON, `ValueError` for a cycle.
    """
    try:
        text = _to_ascii(payload)
    except (TypeError, ValueError) as error:
        raise (error_for(payload) or error) from None
    # The server reads an apply as YAML, which rejects the surrogate pairs that JSON uses to escape emoji.
    if "\\ud" in text:
        text = re.sub("[\x7f-\uffff]", lambda found: f"\\u{ord(found[0]):04x}", _to_unicode(payload))
    return text.encode()


def without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_nulls(item) for key, item in value.items() if item is not None}
    return [without_nulls(item) for item in value] if isinstance(value, list) else value


def metadata(raw: Raw) -> Raw:
    """Return an object's metadata, or an empty dict if it is absent or null."""
    return raw.get("metadata") or {}


def identity(raw: Raw) -> str:
    """
    Return an object's UID, which distinguishes it from a recreated object with the same name.

    For an object without a UID, its kind, namespace, name and creationTimestamp are used instead.
    """
    meta = raw.get("metadata") or {}
    if uid := meta.get("uid"):
        return uid if type(uid) is str else str(uid)
    parts = (raw.get("kind"), meta.get("namespace"), meta.get("name"), meta.get("creationTimestamp"))
    return "/".join(str(part or "") for part in parts)


def name_of(raw: Raw) -> tuple[str | None, str]:
    """Return the namespace and name of an object."""
    meta = raw.get("metadata") or {}
    return meta.get("namespace"), str(meta.get("name"))


def reference(raw: Raw) -> str:
    """Return `namespace/name`, or `name` for a cluster-scoped object."""
    meta = raw.get("metadata") or {}
    name, namespace = meta.get("name") or "?", meta.get("namespace")
    return f"{namespace}/{name}" if namespace else str(name)


def finalizers(raw: Raw) -> list[str]:
    return (raw.get("metadata") or {}).get("finalizers") or []


def is_deleting(raw: Raw) -> bool:
    return bool((raw.get("metadata") or {}).get("deletionTimestamp"))


def map_at(parent: Raw, key: str) -> Raw:
    """Return the dict at `parent[key]`, or else an empty dict that is stored there on first write."""
    found = parent.get(key)
    if found is None:
        return Placeholder.at(parent, key)
    return found if isinstance(found, dict) else found or {}


class Meta(DumpableDict):
    """
    Represent an object's metadata as a dict with kopf-compatible shortcuts.

    ```python
    meta = opkit.Meta(name="shop", labels={"tier": "frontend"})
    assert meta.name == "shop" and meta.labels["tier"] == "frontend"
    ```
    """

    @property
    def name(self) -> str:
        return self.get("name")  # type: ignore[return-value]  # see Body

    @property
    def namespace(self) -> str | None:
        return self.get("namespace")

    @property
    def uid(self) -> str:
        return self.get("uid")  # type: ignore[return-value]

    @property
    def labels(self) -> dict[str, str]:
        return map_at(self, "labels")

    @property
    def annotations(self) -> dict[str, str]:
        return map_at(self, "annotations")

    @property
    def creation_timestamp(self) -> str:
        return self.get("creationTimestamp")  # type: ignore[return-value]

    @property
    def deletion_timestamp(self) -> str | None:
        return self.get("deletionTimestamp")


class _AbsentMeta(Placeholder, Meta):
    """Represent the metadata of a body that has none yet."""


class Body(DumpableDict):
    """
    Represent a Kubernetes object as a dict with kopf-compatible shortcuts.

    `body.spec`, `body.labels` and similar shortcuts are always dicts, even if the field is absent or null. Editing them
    changes the body; reading them does not.

    `name`, `uid` and `metadata.creation_timestamp` have the type `str`, because every stored object has them. They are
    `None` if the body lacks them, as one that is being created does in a mutating webhook.

    ```python
    body = opkit.Body(metadata={"name": "shop"}, spec={"replicas": 2})
    assert body.name == "shop" and body.spec["replicas"] == 2 and body.status == {}
    ```
    """

    @classmethod
    def of(cls, raw: Raw) -> Body:
        """Return a `Body` with a deep copy of `raw`."""
        return cls.taking(clone(raw))

    @classmethod
    def taking(cls, raw: Raw) -> Body:
        """Return a `Body` without a deep copy. The caller must not share `raw`."""
        body = cls(raw)
        # Converted once, so that changes through `body.metadata` stay in the body.
        body["metadata"] = Meta(body.get("metadata") or {})
        return body

    @property
    def metadata(self) -> Meta:
        meta = self.get("metadata")
        if meta is None:
            return _AbsentMeta.at(self, "metadata")
        if not isinstance(meta, Meta):
            meta = self["metadata"] = Meta(meta)
        return meta

    meta = metadata

    @property
    def spec(self) -> dict[str, Any]:
        return map_at(self, "spec")

    @property
    def status(self) -> dict[str, Any]:
        return map_at(self, "status")

    @property
    def name(self) -> str:
        return metadata(self).get("name")  # type: ignore[return-value]

    @property
    def namespace(self) -> str | None:
        return metadata(self).get("namespace")

    @property
    def uid(self) -> str:
        return metadata(self).get("uid")  # type: ignore[return-value]

    @property
    def labels(self) -> dict[str, str]:
        return map_at(self.get("metadata") or self.metadata, "labels")

    @property
    def annotations(self) -> dict[str, str]:
        return map_at(self.get("metadata") or self.metadata, "annotations")
