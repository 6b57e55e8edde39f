"""Keep a partly stored patch from announcing success through `observedGeneration` or conditions (rule 7.35)."""

from __future__ import annotations

from opkit._core.api.body import Raw
from opkit._core.api.conditions import stored
from opkit._core.api.health import ABNORMAL_IF_TRUE, OBSERVED_GENERATION, READY
from opkit._core.api.patch_fields import without


def without_success(patch: Raw, known: Raw) -> Raw:
    """Return a patch without `observedGeneration`, and without a list of conditions that announces success."""
    withheld = [("status", OBSERVED_GENERATION)]
    listed = stored(patch)
    if listed is not None and conditions_without_success(stored(known) or [], listed) != listed:
        withheld.append(("status", "conditions"))
    return without(patch, withheld)


def conditions_without_success(before: list[Raw], wanted: list[Raw]) -> list[Raw]:
    """Return the wanted conditions if they say that the object is not ready. Otherwise, change only abnormal ones."""
    abnormal = {condition["type"]: condition for condition in wanted if _is_abnormal(condition)}
    if READY in abnormal:
        return wanted
    return list(({condition["type"]: condition for condition in before} | abnormal).values())


def _is_abnormal(condition: Raw) -> bool:
    return (condition.get("status") == "True") == (condition["type"] in ABNORMAL_IF_TRUE)
