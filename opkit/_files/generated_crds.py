"""Recognize the CRDs that any release of `opkit generate` has written."""

from pathlib import Path

from opkit._core.api.body import Raw
from opkit._core.api.tool_marks import ARGO_OPTIONS
from opkit._files import reader

NOT_PRUNED = {
    ARGO_OPTIONS: "Prune=false,Delete=false",
    "kustomize.toolkit.fluxcd.io/prune": "disabled",
}
"""The annotations with which Flux and Argo CD keep an object, even when its manifest or its application is removed."""

_FIRST_LINES = ("# Made by opkit generate", "{{- /* Made by opkit generate")


def is_generated(file: Path, crd: Raw) -> bool:
    """Return whether a CRD's file has opkit's comment, or the CRD has opkit's annotations, as a printed one does."""
    meta = crd.get("metadata")
    annotations = meta.get("annotations") if isinstance(meta, dict) else None
    if isinstance(annotations, dict):
        values = {key: str(annotations.get(key)).removesuffix(",ServerSideApply=true") for key in NOT_PRUNED}
        if values == NOT_PRUNED:
            return True
    try:
        return reader.read_text(file).startswith(_FIRST_LINES)
    except OSError, reader.FileError:
        return False
