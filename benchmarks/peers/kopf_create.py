"""Run kopf with a no-op create and update handler, its closest equivalent to a reconcile handler."""

from typing import Any

import kopf

from benchmarks.peers.observing import observe

# Without this kopf loads a client library, if one is installed, just to read the kubeconfig.
kopf.on.login()(kopf.login_with_kubeconfig)


@kopf.on.startup()
async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    settings.posting.enabled = False  # opkit posts no Events here either


@kopf.on.create("example.com", "v1", "widgets")
@kopf.on.update("example.com", "v1", "widgets")
async def handle(name: Any, **_: Any) -> None:
    observe(name)
