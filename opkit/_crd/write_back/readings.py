"""Record the models that one handler call has received. The record is cheap, because most are never written back."""

import functools
from collections.abc import Mapping
from typing import Any

from opkit._crd.write_back.snapshots import take_snapshot
lazy from opkit._crd.write_back.origins import Origin, read_origin


class Reading:
    """Hold a model as it was read from one top-level field of an object, such as `spec`."""

    def __init__(self, part: str, type_: Any, stored: Any, model: Any, *, is_foreign: bool = False) -> None:
        self.is_foreign = is_foreign
        self.part = part
        self.type = type_
        self.stored = stored
        self.snapshot = take_snapshot(model, numbers_models=True)

    @functools.cached_property
    def origin(self) -> Origin:
        return read_origin(self.part, self.type, self.stored, self.snapshot, is_foreign=self.is_foreign)

    @functools.cached_property
    def origins_by_id(self) -> dict[int, Origin | None]:
        """Return the origin of each Python object in the model; `None` for one that was in several places."""
        found: dict[int, Origin | None] = {}
        for origin in self.origin.walk():
            found[id(origin.value)] = None if id(origin.value) in found else origin
        return found


class ObjectReadings(list[Reading]):
    is_foreign = False
    """Whether the handler has named the object's kind with a class that has `crd=False`."""
    is_patched = False
    """Whether the handler has patched the object through `cluster`, so that an absent field may exist by now."""

    def of_part(self, part: str) -> list[Reading]:
        return [reading for reading in self if reading.part == part]


class Readings(dict[tuple[Any, ...], ObjectReadings]):
    is_closed = False
    """Whether the call has ended. A task that it has started may keep reading forever."""

    def named(
        self, api_version: str | None, kind: str | None, namespace: str | None, name: str | None
    ) -> ObjectReadings:
        if self.is_closed:
            return ObjectReadings()
        return self.setdefault((api_version, kind, namespace, name), ObjectReadings())

    def of(self, body: Mapping[str, Any]) -> ObjectReadings:
        meta = body.get("metadata") or {}
        return self.named(body.get("apiVersion"), body.get("kind"), meta.get("namespace"), meta.get("name"))
