"""Measure operators against the simulated API server, in virtual time."""
