"""Name the status fields from which kstatus, and so Helm and Flux, compute an object's health."""

from __future__ import annotations

READY = "Ready"
RECONCILING = "Reconciling"
STALLED = "Stalled"

HEALTH_CONDITIONS = (READY, RECONCILING, STALLED)
ABNORMAL_IF_TRUE = (RECONCILING, STALLED)

OBSERVED_GENERATION = "observedGeneration"
NOT_OBSERVED = -1
"""The CRD's default for `status.observedGeneration`. kstatus takes an object without that field for healthy."""
