"""
Open the HTTP listeners that serve an operator's route groups.

Probes, triggers, metrics and the status API each define a `RouteGroup`. This package decides which groups share a port,
and handles TLS, startup and shutdown. Listeners bind to loopback unless a host is given.
"""
