"""Configure the `kubernetes`, `kubernetes_asyncio` and pykube clients that handlers use."""
