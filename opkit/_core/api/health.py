"""Name the status fields from which kstatus, and so Helm and Flux, compute an object's health."""

from opkit._core.api.body import Raw, metadata
from opkit._core.api.patches import value_at

READY = "Ready"
RECONCILING = "Reconciling"
STALLED = "Stalled"

HEALTH_CONDITIONS = (READY, RECONCILING, STALLED)
ABNORMAL_IF_TRUE = (RECONCILING, STALLED)

OBSERVED_GENERATION = "observedGeneration"
NOT_OBSERVED = -1
"""The CRD's default for `status.observedGeneration`. kstatus takes an object without that field for healthy."""


def observed_generation(raw: Raw) -> object:
    return value_at(raw, ("status", OBSERVED_GENERATION))


def is_observed(raw: Raw) -> bool:
    """Return whether an object's status describes its current generation."""
    return observed_generation(raw) == metadata(raw).get("generation")
