"""Generate CRDs from typed classes, and convert between bodies and models."""
