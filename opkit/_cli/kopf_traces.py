"""
Kopf's traces: what its operators leave on objects, and how it is taken off.

Takes bodies; gives what there is in words, and JSON patches that hold only for what was seen. Pure.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterator

from opkit._core.api.body import Raw, finalizers, metadata

FINALIZER = "kopf.zalando.org/KopfFinalizerMarker"
PREFIXES = ("kopf.zalando.org", "kopf.dev")

# Annotations with this name say that all with the same prefix are kopf's.
_MARKER = "kopf-managed"

Patch = list[Raw]


@dataclasses.dataclass(frozen=True, slots=True)
class Names:
    """The names that operators use for what they leave."""

    finalizers: Collection[str] = (FINALIZER,)
    prefixes: Collection[str] = PREFIXES

    def owns(self, annotation: str) -> bool:
        """Whether an annotation is kopf's."""
        prefix, slash, _ = annotation.partition("/")
        return bool(slash) and any(prefix == one or prefix.endswith(f".{one}") for one in self.prefixes)


@dataclasses.dataclass(frozen=True, slots=True)
class Traces:
    """What is left on one object."""

    finalizers: dict[int, str]
    """By their places in the list."""
    annotations: dict[str, str]
    status: object
    """What stands under `status.kopf`, where older versions kept their notes."""

    @classmethod
    def of(cls, raw: Raw, names: Names) -> Traces:
        return cls(
            {place: one for place, one in enumerate(finalizers(raw)) if one in names.finalizers},
            {key: text for key, text in _annotations(raw).items() if names.owns(key)},
            (raw.get("status") or {}).get("kopf"),
        )

    def __bool__(self) -> bool:
        return bool(self.finalizers or self.annotations or self.status is not None)

    def __str__(self) -> str:
        parts = [f"the finalizer {name}" for name in self.finalizers.values()]
        if self.annotations:
            parts.append(f"the annotation{'s' if len(self.annotations) > 1 else ''} {', '.join(self.annotations)}")
        if self.status is not None:
            parts.append("status.kopf")
        return "; ".join(parts)

    def patches(self, *, has_status: bool) -> Iterator[tuple[str | None, Patch]]:
        """
        The patches that remove it, each with its subresource.

        The finalizer is in the last one: an object that is being deleted may be gone after that.
        """
        status = _removing("/status/kopf", self.status) if self.status is not None else []
        # From the last one on, so that the places of the others stay as they are.
        last = [
            step
            for place in sorted(self.finalizers, reverse=True)
            for step in _removing(f"/metadata/finalizers/{place}", self.finalizers[place])
        ]
        for key, text in self.annotations.items():
            last += _removing(f"/metadata/annotations/{key.replace('~', '~0').replace('/', '~1')}", text)
        if has_status and status:
            yield "status", status
            status = []
        if status or last:
            yield None, status + last


def other_prefixes(raw: Raw, names: Names) -> set[str]:
    """Prefixes that an operator has chosen for itself. Annotations of people may have them, too."""
    parts = [key.partition("/") for key in _annotations(raw) if not names.owns(key)]
    return {prefix for prefix, _, name in parts if name == _MARKER}


def _annotations(raw: Raw) -> dict[str, str]:
    return metadata(raw).get("annotations") or {}


def _removing(path: str, value: object) -> Patch:
    return [{"op": "test", "path": path, "value": value}, {"op": "remove", "path": path}]
