"""Serve four admission webhooks beside the handler of the `work` benchmark, with kopf. Each ID is a URL path."""

import os
from pathlib import Path
from typing import Any

import kopf

import benchmarks.peers.kopf_work  # noqa: F401  (registers its handlers)

WIDGETS = ("example.com", "v1", "widgets")


@kopf.on.startup()
def serve(settings: kopf.OperatorSettings, **_: Any) -> None:
    folder = Path(os.environ["BENCHMARK_CERTIFICATES"])
    settings.admission.server = kopf.WebhookServer(
        addr="127.0.0.1",
        port=int(os.environ["BENCHMARK_PORT"]),
        certfile=folder / "tls.crt",
        pkeyfile=folder / "tls.key",
    )


def _check(spec: kopf.Spec) -> None:
    if spec["image"].endswith(":latest"):
        raise kopf.AdmissionError("the image needs a fixed tag", code=403)


@kopf.on.validate(*WIDGETS, id="validate/async.example.com")
async def validate_async(spec: kopf.Spec, **_: Any) -> None:
    _check(spec)


@kopf.on.validate(*WIDGETS, id="validate/sync.example.com")
def validate_sync(spec: kopf.Spec, **_: Any) -> None:
    _check(spec)


@kopf.on.mutate(*WIDGETS, id="mutate/async.example.com")
async def mutate_async(spec: kopf.Spec, patch: kopf.Patch, **_: Any) -> None:
    patch.spec["workers"] = 2 * spec["replicas"]


@kopf.on.mutate(*WIDGETS, id="mutate/sync.example.com")
def mutate_sync(spec: kopf.Spec, patch: kopf.Patch, **_: Any) -> None:
    patch.spec["workers"] = 2 * spec["replicas"]
