"""Define and validate the operator's settings."""
