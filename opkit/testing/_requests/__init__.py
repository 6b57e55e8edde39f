"""Carry the API requests of an operator under test to the simulated cluster, through RBAC and injected faults."""
