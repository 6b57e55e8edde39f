"""Look up a single metric value by name and labels, for tests."""

import difflib
from collections.abc import Mapping, Sequence

from opkit._endpoints.metrics.families import FAMILIES, Family
from opkit._endpoints.metrics.samples import Buckets, Sample

_PARTS = ("_bucket", "_count", "_sum")


def value_of(readings: Mapping[Family, Sequence[Sample]], name: str, labels: Mapping[str, str]) -> float:
    """
    Return the sum of a metric's series that have these labels.

    Raises `LookupError` for an unknown metric, label or bucket.
    """
    part = next((part for part in _PARTS if name.endswith(part)), "")
    family = FAMILIES.get(name.removesuffix(part) if name not in FAMILIES else name)
    if family is None or (family.kind == "histogram") != (name not in FAMILIES):
        raise LookupError(_unknown(name))
    wanted = dict(labels)
    bound = wanted.pop("le", "+Inf") if part == "_bucket" else "+Inf"
    if unknown := [label for label in wanted if label not in family.labels]:
        raise LookupError(
            f"metric {name} has no label {unknown[0]!r}; its labels are: {', '.join(family.labels) or 'none'}"
        )
    if bound not in (bounds := (*family.buckets, "+Inf")):
        raise LookupError(f"metric {name} has no bucket le={bound!r}; its buckets are: {', '.join(bounds)}")
    found = [
        sample.value
        for sample in readings[family]
        if wanted.items() <= dict(zip(family.labels, sample.labels, strict=True)).items()
    ]
    return float(sum(_number(value, part, bounds.index(bound)) for value in found))


def _number(value: float | Buckets, part: str, bound: int) -> float:
    if not isinstance(value, Buckets):
        return value
    return value.sum if part == "_sum" else value.counts[bound]


def _unknown(name: str) -> str:
    names = [
        family.name + part for family in FAMILIES.values() for part in (_PARTS if family.kind == "histogram" else ("",))
    ]
    close = difflib.get_close_matches(name, names, n=1)
    return f"there is no metric {name!r}" + (f"; did you mean {close[0]!r}?" if close else "")
