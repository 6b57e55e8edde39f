"""Handle creations, updates and deletions, and run a timer. Both `kopf run` and `opkit run` run this file."""

from typing import Any

import kopf

WIDGETS = ("example.com", "v1", "widgets")

# A fixed number for each object, so that a slower round has no more work.
TICKS = 5


@kopf.on.create(*WIDGETS)
@kopf.on.update(*WIDGETS, field="spec")
async def observe(meta: kopf.Meta, patch: kopf.Patch, **_: Any) -> None:
    patch.status["observedGeneration"] = meta["generation"]


@kopf.on.delete(*WIDGETS)
def clean_up(name: str, logger: kopf.Logger, **_: Any) -> None:
    logger.info("Cleaning up %s", name)


@kopf.timer(*WIDGETS, interval=0.5, when=lambda status, **_: "ticks" not in status)
async def tick(memo: kopf.Memo, patch: kopf.Patch, **_: Any) -> None:
    memo.ticks = memo.get("ticks", 0) + 1
    if memo.ticks == TICKS:
        patch.status["ticks"] = TICKS
