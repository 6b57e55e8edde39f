"""
Filter the events that trigger a reconcile.

Filters are synchronous, take positional arguments, and return true to accept an event:

    add(body)   update(new, old)   delete(body) or delete(body, final_state_unknown)   generic(body)

A body is an `opkit.Body`, unless its parameter is annotated with the resource's class.

Without arguments, each decorator turns a function into a `Filter`. Combine filters with `&`, `|` and `~`, and pass them
to a controller:

```python
@opkit.filter.update
def image_changed(new, old):
    return new.spec.get("image") != old.spec.get("image")


@opkit.filter.generic
def is_paused(body):
    return body.spec.get("paused", False)


@opkit.reconcile("webapps.v1.example.com", on_update=image_changed & ~is_paused)
def reconcile(spec): ...
```

With a resource, the decorator registers the filter for all controllers of that resource, or only for the named one, and
returns the function unchanged:

```python
@opkit.filter.generic("webapps.v1.example.com", controller="dns")
def is_public(body):
    return body.spec.get("public", False)
```
"""

# This must stay a package: the former distribution `opkit` installed one here, which pip leaves in place and which
# would hide a module of the same name.

from collections.abc import Callable
from typing import Any, overload

from opkit._core.api.watch import Watch
from opkit._crd.objects import is_resource_class
from opkit._registry.decorators import ResourceNamePart, event_filter
from opkit._registry.predicates.expressions import Filter, FilterDecision, FilterKind, FunctionFilter
from opkit._registry.registry import Registry

__all__ = ["Filter", "FilterDecision", "FilterKind", "add", "delete", "generic", "update"]


@overload
def add[F: Callable[..., Any] | Filter](  # type: ignore[overload-overlap]
    *resource: ResourceNamePart | Watch, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]: ...
@overload
def add(function: Callable[[Any], object], /) -> Filter: ...
def add(*args: Any, **options: Any) -> Any:
    """
    Filter additions, including the objects of the initial list: `(body) -> bool`.

    ```python
    @opkit.filter.add("webapps.v1.example.com")
    def has_host(body):
        return "host" in body.spec
    ```
    """
    return _filter(FilterKind.ADD, args, options)


@overload
def update[F: Callable[..., Any] | Filter](  # type: ignore[overload-overlap]
    *resource: ResourceNamePart | Watch, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]: ...
@overload
def update(function: Callable[[Any, Any], object], /) -> Filter: ...
def update(*args: Any, **options: Any) -> Any:
    """
    Filter the updates that passed the default filters: `(new, old) -> bool`.

    ```python
    @opkit.filter.update
    def image_changed(new, old):
        return new.spec.get("image") != old.spec.get("image")


    @opkit.reconcile("webapps.v1.example.com", on_update=image_changed)
    def reconcile(spec): ...
    ```
    """
    return _filter(FilterKind.UPDATE, args, options)


@overload
def delete[F: Callable[..., Any] | Filter](  # type: ignore[overload-overlap]
    *resource: ResourceNamePart | Watch, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]: ...
@overload
def delete(function: Callable[[Any], object] | Callable[[Any, bool], object], /) -> Filter: ...
def delete(*args: Any, **options: Any) -> Any:
    """
    Filter deletions: `(body) -> bool` or `(body, final_state_unknown) -> bool`.

    The second argument is true if the deletion was not observed, so the last known body may be outdated.

    ```python
    @opkit.filter.delete("webapps.v1.example.com")
    def was_observed(body, final_state_unknown):
        return not final_state_unknown
    ```
    """
    return _filter(FilterKind.DELETE, args, options)


@overload
def generic[F: Callable[..., Any] | Filter](  # type: ignore[overload-overlap]
    *resource: ResourceNamePart | Watch, controller: str | None = None, registry: Registry | None = None
) -> Callable[[F], F]: ...
@overload
def generic(function: Callable[[Any], object], /) -> Filter: ...
def generic(*args: Any, **options: Any) -> Any:
    """
    Filter events of any kind: `(body) -> bool`, with the new body for updates.

    A generic filter can be combined with a filter of any kind.

    ```python
    @opkit.filter.generic("webapps.v1.example.com")
    def is_public(body):
        return body.spec.get("public", False)
    ```
    """
    return _filter(FilterKind.GENERIC, args, options)


def _filter(kind: FilterKind, args: tuple[Any, ...], options: dict[str, Any]) -> Any:
    # A class that names a resource is callable too.
    if len(args) == 1 and not options and callable(args[0]) and not is_resource_class(args[0]):
        return args[0] if isinstance(args[0], Filter) else FunctionFilter(kind, args[0])
    return event_filter(kind)(*args, **options)
