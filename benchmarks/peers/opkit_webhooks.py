"""Serve four admission webhooks beside the reconcile handler of the `work` benchmark, with opkit."""

from typing import Any

import benchmarks.peers.opkit_work  # noqa: F401  (registers its handlers)
import opkit

WIDGETS = ("example.com", "v1", "widgets")


def _check(spec: Any) -> None:
    if spec["image"].endswith(":latest"):
        raise opkit.Denied("the image needs a fixed tag")


@opkit.validate(*WIDGETS, name="async.example.com")
async def validate_async(spec: Any) -> None:
    _check(spec)


@opkit.validate(*WIDGETS, name="sync.example.com")
def validate_sync(spec: Any) -> None:
    _check(spec)


@opkit.mutate(*WIDGETS, name="async.example.com")
async def mutate_async(spec: Any, patch: opkit.Patch) -> None:
    patch.spec["workers"] = 2 * spec["replicas"]


@opkit.mutate(*WIDGETS, name="sync.example.com")
def mutate_sync(spec: Any, patch: opkit.Patch) -> None:
    patch.spec["workers"] = 2 * spec["replicas"]
