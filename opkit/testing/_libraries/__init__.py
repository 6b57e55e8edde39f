"""Redirect the clients of Kubernetes libraries that handlers create to the simulated cluster."""
