"""Configure the `kubernetes`, `kubernetes.aio`, `kubernetes_asyncio` and pykube clients that handlers use."""
