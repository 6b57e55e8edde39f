"""Decide how CRDs of a given size can be installed, and describe those that exceed a limit."""

import base64
import json
import zlib
from collections.abc import Iterable, Iterator, Mapping

from opkit._core.api.body import Raw
from opkit._crd.schemas.sizes import CLIENT_SIDE_LIMIT, KIB, size_of

# --force-conflicts takes a CRD over from a client-side apply. For kubectl's own field manager, Kubernetes 1.20 would
# still update the annotation that such an apply has left, and fail.
_SERVER_SIDE = "kubectl apply --server-side --force-conflicts --field-manager=opkit-generate"

# etcd's default limit is 1536 KiB, which must also hold the status and the managed fields.
_STORAGE_LIMIT = 1500 * KIB

# Helm's limits for a file of a chart, and for the Secret of a release.
_HELM_FILE_LIMIT = 5 * 1024 * KIB
_HELM_RELEASE_LIMIT = 1024 * KIB

_SHRINK = "remove unused versions, or use smaller models or opkit.schema.anything() for some fields"


def needs_server_side(crd: Raw) -> bool:
    """Return whether a CRD is too large for the annotation that a plain `kubectl apply` writes."""
    return size_of(crd) > CLIENT_SIDE_LIMIT


def apply_command(crds: Iterable[Raw]) -> str:
    """Return the kubectl command, without its files, that installs and upgrades these CRDs."""
    return _SERVER_SIDE if any(map(needs_server_side, crds)) else "kubectl apply"


def server_side_notes(crds: Iterable[Raw], source: str) -> Iterator[str]:
    """Yield a line for each CRD that needs server-side apply. `source` is kubectl's option for its file."""
    for crd in filter(needs_server_side, crds):
        yield f"{_described(crd)}, too much for a plain `kubectl apply`; use: {_SERVER_SIDE} {source}"


def unstorable(crds: Iterable[Raw]) -> Iterator[str]:
    """Yield a line for each CRD that is too large for etcd."""
    for crd in crds:
        if size_of(crd) > _STORAGE_LIMIT:
            yield f"{_described(crd)}, but a cluster stores at most {_STORAGE_LIMIT // KIB} KiB; {_SHRINK}"


def chart_notes(files: Mapping[str, str], crds: str) -> Iterator[str]:
    """Yield a line if Helm can't install a chart with these files, whose directory `crds` has the CRDs."""
    if max(len(text.encode()) for text in files.values()) > _HELM_FILE_LIMIT:
        cause = "a CRD's template exceeds Helm's limit of 5 MiB for a file"
    elif _release_size(files.values()) > _HELM_RELEASE_LIMIT:
        cause = "its release exceeds the 1 MiB of Helm's Secret"
    else:
        return
    yield (
        f"Helm can't install this chart, because {cause}; add the line {crds}/ to the chart's .helmignore, and apply "
        f"the output of `opkit generate crd` separately, or {_SHRINK}"
    )


def _release_size(templates: Iterable[str]) -> int:
    """Estimate the bytes of a release's Secret, which has each template both in base64 and rendered."""
    text = "".join(templates)
    compressed = zlib.compress(base64.b64encode(text.encode()) + json.dumps(text).encode(), level=9)
    return len(compressed) * 4 // 3


def _described(crd: Raw) -> str:
    return f"the CRD {crd['metadata']['name']} has {size_of(crd) // KIB} KiB"
