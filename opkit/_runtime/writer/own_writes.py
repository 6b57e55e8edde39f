"""Tell the changes that a run has made to its own object from those of other clients."""

import contextlib
import json
from collections.abc import Iterable
from typing import Any

from opkit._core.api.body import Raw
from opkit._core.api.patches import Path, patch_of, value_at, with_written_fields

OwnWrite = tuple[Any, Raw]
"""The payload of a run's write to the handled object, decoded or as JSON text, and the server's response."""


def as_known(received: Raw, writes: Iterable[OwnWrite]) -> Raw:
    """Return the handled object as a run knows it: the body that it received, plus the fields that it has written."""
    for payload, response in writes:
        with contextlib.suppress(ValueError):  # an injected client may send YAML
            sent = json.loads(payload) if isinstance(payload, str | bytes) else payload
            received = with_written_fields(received, sent, response) if sent else received
    return received


def sets_field(write: OwnWrite, path: Path) -> bool:
    untouched = object()
    return value_at(as_known(patch_of({path: untouched}), [write]), path) is not untouched
