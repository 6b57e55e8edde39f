"""Define the types and pure functions that several packages share."""
