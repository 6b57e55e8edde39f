"""Protect the objects that `@opkit.references(..., protect=True)` names, and report the deletions that wait."""
