"""Complete the manifests that handlers send."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from typing import Any

from opkit.cluster.body import Raw, metadata
from opkit.flow.writer.ownership import already_owned, controller_of, is_namesake


def encode_string_data(secret: Raw) -> None:
    """Move `stringData` to `data`. The server records no owner for converted keys, and so never removes them."""
    strings, data = secret.get("stringData"), secret.get("data") or {}
    if not isinstance(strings, dict) or not isinstance(data, dict):
        return
    for key in [key for key, value in strings.items() if isinstance(value, str)]:  # the server reports other types
        if re.search("[\ud800-\udfff]", strings[key]):  # a UnicodeEncodeError would contain the value
            raise ValueError(f"stringData[{key!r}] is not valid Unicode; put binary values in `data`, base64-encoded")
        data[key] = base64.b64encode(strings.pop(key).encode()).decode()
        secret["data"] = data
    if not strings:
        del secret["stringData"]


def add_owner(child: Raw, owner: Mapping[str, Any]) -> None:
    """Name the owner as the controller whose deletion takes this object along."""
    meta, owning = child["metadata"], metadata(dict(owner))
    if owning.get("namespace") is not None and owning["namespace"] != meta.get("namespace"):
        what = f"an object in {meta['namespace']!r}" if meta.get("namespace") else "a cluster-scoped object"
        raise ValueError(
            f"an owner in namespace {owning['namespace']!r} can't own {what}: Kubernetes would garbage-collect it"
        )
    reference = {
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": owning["name"],
        "uid": owning["uid"],
        "controller": True,
        # Whoever deletes the owner in the foreground waits for this one.
        "blockOwnerDeletion": True,
    }
    controller = controller_of(child)
    if controller is not None and controller.get("uid") != owning["uid"] and not is_namesake(controller, reference):
        raise already_owned(child, controller)
    # Others stay: an object may have several owners, of which one is the controller.
    others = [
        item
        for item in meta.get("ownerReferences") or []
        if item is not controller and item.get("uid") != owning["uid"]
    ]
    meta["ownerReferences"] = [*others, reference]
