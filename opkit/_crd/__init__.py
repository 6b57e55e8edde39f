"""Generate CRDs from `opkit.Object` subclasses, and convert between decoded JSON and pydantic models."""
