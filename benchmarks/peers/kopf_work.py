"""
Write a ConfigMap and a status for each object, with kopf.

The ConfigMap uses a separate session, because kopf has no client for handlers. The status uses kopf's patch.
"""

import json
import os
from typing import Any

import aiohttp
import kopf


@kopf.on.login()
def login(**arguments: Any) -> kopf.ConnectionInfo | None:
    # Without this kopf loads a client library, if one is installed, just to read the kubeconfig.
    return kopf.login_with_kubeconfig(**arguments)


@kopf.on.startup()
async def configure(settings: kopf.OperatorSettings, memo: kopf.Memo, **_: Any) -> None:
    settings.posting.enabled = False  # no other peer posts Events
    credentials = kopf.login_with_kubeconfig(settings=settings)
    assert credentials is not None
    # This limits concurrency. kopf's `worker_limit` also counts objects that finished seconds ago.
    connector = aiohttp.TCPConnector(ssl=credentials.as_ssl_context(), limit=int(os.environ["BENCHMARK_PARALLEL"]))
    headers = {**credentials.as_http_headers(), "Content-Type": "application/apply-patch+yaml"}
    memo.session = aiohttp.ClientSession(f"{credentials.server}/", connector=connector, headers=headers)


@kopf.on.cleanup()
async def close(memo: kopf.Memo, **_: Any) -> None:
    await memo.session.close()


@kopf.on.resume("example.com", "v1", "widgets")
@kopf.on.create("example.com", "v1", "widgets")
@kopf.on.update("example.com", "v1", "widgets", field="spec")
async def handle(
    name: str,
    namespace: str,
    spec: kopf.Spec,
    meta: kopf.Meta,
    body: kopf.Body,
    patch: kopf.Patch,
    memo: kopf.Memo,
    **_: Any,
) -> None:
    child = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "ownerReferences": [kopf.build_owner_reference(body)]},
        "data": {"n": str(spec["n"]), "image": spec["image"]},
    }
    path = f"/api/v1/namespaces/{namespace}/configmaps/{name}"
    parameters = {"fieldManager": "widgets", "force": "true"}
    async with memo.session.patch(path, params=parameters, data=json.dumps(child)) as response:
        response.raise_for_status()
    patch.status["observedGeneration"] = meta["generation"]
