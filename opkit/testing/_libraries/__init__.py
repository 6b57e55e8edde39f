"""Redirect the `kubernetes`, `kubernetes_asyncio` and pykube clients that handlers create to the simulated cluster."""
