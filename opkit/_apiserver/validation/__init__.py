"""Validate decoded and defaulted objects of built-in kinds. Immutable fields are checked in `admission`."""
