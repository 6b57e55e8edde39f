"""Describe the watch of a resource: which objects it selects, and which part of them it caches."""

import dataclasses
import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any, NamedTuple

from opkit._core.api.body import Body, Raw, metadata
from opkit._core.api.patches import would_change
from opkit._core.api.selector import AnyLabelSelector, FieldSelector, LabelSelector
lazy from opkit._core.api.protocol import WatchScope

# `kubectl apply` stores a copy of the whole object here, including the data of a Secret.
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


@dataclasses.dataclass(frozen=True, eq=False, slots=True)
class Watch:
    """Store the arguments of `opkit.watch`. They are validated with the decorator that receives them."""

    resource: tuple[Any, ...]
    label_selector: Any
    field_selector: Any
    metadata_only: Any
    filters: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    """The event filters, by the name of their argument."""

    def __repr__(self) -> str:
        return f"opkit.watch({', '.join(getattr(one, '__name__', None) or repr(one) for one in self.resource)})"


def watch(
    *resource: str | tuple[str, ...] | type,
    label_selector: AnyLabelSelector | None = None,
    field_selector: str | Mapping[str, str] | None = None,
    metadata_only: bool = False,
    on_add: Callable[..., object] | None = None,
    on_update: Callable[..., object] | None = None,
    on_delete: Callable[..., object] | None = None,
    generic: Callable[..., object] | None = None,
) -> Watch:
    """
    Limit the watch and the cache of a resource.

    Use the result in place of the resource's name in `@opkit.reconcile`, `owns=`, `@opkit.secondary` or
    `@opkit.references`. Objects that the selectors exclude trigger no reconcile, and `secondary()` omits them.

    - `label_selector`, `field_selector`: the objects to watch, in Kubernetes syntax. The API server applies both.
    - `metadata_only`: cache only `apiVersion`, `kind` and `metadata`. A change of the content still triggers a
      reconcile; read the rest of an object with `cluster.get`.
    - `on_add`, `on_update`, `on_delete`, `generic`: filters for the events that trigger a reconcile, as in
      `@opkit.secondary`. They apply in addition to the decorator's own, and don't change what `secondary()` returns.

    ```python
    @opkit.reconcile("webapps.v1.example.com", owns=[opkit.watch("secrets", label_selector="app=webapp")])
    def reconcile(secondary, logger):
        logger.info("%d Secrets", len(secondary("secrets")))
    ```
    """
    parts = name_parts(resource[0]) if len(resource) == 1 else resource
    filters = {"on_add": on_add, "on_update": on_update, "on_delete": on_delete, "generic": generic}
    return Watch(parts, label_selector, field_selector, metadata_only, filters)


def name_parts(resource: Any) -> tuple[Any, ...]:
    """Return the strings, or the one class, with which an argument names a resource."""
    if isinstance(resource, Watch):
        return resource.resource
    return tuple(resource) if isinstance(resource, Iterable) and not isinstance(resource, str) else (resource,)


class WatchOptions(NamedTuple):
    """Identify one watch of a resource by its selectors, in canonical form, and by whether it has only metadata."""

    label_selector: str | None = None
    field_selector: str | None = None
    metadata_only: bool = False

    @classmethod
    def of(cls, scope: WatchScope) -> WatchOptions:
        return cls(scope.label_selector, scope.field_selector, scope.metadata_only)

    def selects(self, raw: Raw) -> bool:
        """Return whether a whole object matches both selectors."""
        if self.label_selector is not None and not self.selects_labels(raw):
            return False
        return self.field_selector is None or _fields(self.field_selector).matches(raw)

    def selects_labels(self, raw: Raw) -> bool:
        return self.label_selector is None or _labels(self.label_selector).matches(metadata(raw).get("labels"))

    def __str__(self) -> str:
        parts = (
            self.label_selector and f"labels {self.label_selector}",
            self.field_selector and f"fields {self.field_selector}",
            "metadata only" if self.metadata_only else None,
        )
        return "; ".join(part for part in parts if part)


EVERYTHING = WatchOptions()
"""The options of a watch that delivers all objects in full."""

_labels = functools.lru_cache(maxsize=256)(LabelSelector.parse)
_fields = functools.lru_cache(maxsize=256)(FieldSelector.parse)


class MetadataBody(Body):
    """Mark a body from a metadata-only cache, which would erase the object's content if it were written back."""


def has_only_metadata(raw: Raw) -> bool:
    """Return whether a body has no content, as in a metadata-only cache."""
    return raw.keys() <= {"apiVersion", "kind", "metadata"}


def keeps_metadata(patch: Raw, cached: Raw) -> bool:
    """Return whether a body from a metadata-only cache shows that a merge patch would change nothing."""
    meta = patch.get("metadata")
    if patch.keys() != {"metadata"} or not isinstance(meta, dict) or would_change(cached, patch):
        return False
    annotations = meta.get("annotations", {})
    return "managedFields" not in meta and annotations is not None and LAST_APPLIED not in annotations


def cached_metadata(raw: Raw) -> Raw:
    """Return the part of an object that a metadata-only cache keeps. The object itself is not modified."""
    meta = dict(metadata(raw))
    if isinstance(annotations := meta.get("annotations"), dict) and LAST_APPLIED in annotations:
        meta["annotations"] = {key: value for key, value in annotations.items() if key != LAST_APPLIED}
    return {"apiVersion": raw.get("apiVersion"), "kind": raw.get("kind"), "metadata": meta}
