"""Name the status fields from which kstatus, and so Helm and Flux, compute an object's health."""

from __future__ import annotations

from opkit._core.api.body import Raw, metadata
from opkit._core.api.patch_fields import value_at

READY = "Ready"
RECONCILING = "Reconciling"
STALLED = "Stalled"

HEALTH_CONDITIONS = (READY, RECONCILING, STALLED)
ABNORMAL_IF_TRUE = (RECONCILING, STALLED)

OBSERVED_GENERATION = "observedGeneration"
NOT_OBSERVED = -1
"""The CRD's default for `status.observedGeneration`. kstatus takes an object without that field for healthy."""


def unobserved_generation(raw: Raw) -> tuple[object, object] | None:
    """Return an object's generation and the one that its status describes, or `None` if they are equal."""
    generation = metadata(raw).get("generation")
    observed = value_at(raw, ("status", OBSERVED_GENERATION))
    return None if observed == generation else (generation, observed)
