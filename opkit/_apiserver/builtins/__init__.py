"""Describe the Go types of built-in kinds, and decode and default their objects."""
