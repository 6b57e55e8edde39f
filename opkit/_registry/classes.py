"""
The decorator of typed classes, which tells what resource their objects are.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, TypeVar

from opkit._core.crd.objects import Object, equip
from opkit._registry.declarations.declarations import ClassDeclaration, Place, calling_frame, local_names
from opkit._registry.decorators import forgiving, registry_of
from opkit._registry.registry import Registry

if TYPE_CHECKING:
    from opkit._core.crd.columns import Column, Scale

T = TypeVar("T", bound=type[Object])


@forgiving
def resource(
    *resource: str,
    kind: str | None = None,
    singular: str | None = None,
    short_names: Iterable[str] = (),
    categories: Iterable[str] = (),
    namespaced: bool = True,
    columns: Iterable[Column] = (),
    scale: Scale | None = None,
    served: bool = True,
    storage: bool = True,
    deprecated: str | bool | None = None,
    selectable: Iterable[str] = (),
    registry: Registry | None = None,
) -> Callable[[T], T]:
    """The class says what the objects of a custom resource hold; its definition is made of it.

    - `kind`: the kind (default: the class's name).
    - `singular`: the singular (default: the kind in lower case).
    - `short_names`: short names for kubectl, as in `["wa"]`.
    - `categories`: the groups that kubectl lists it with, as in `["all"]`.
    - `namespaced`: whether its objects live in namespaces.
    - `columns`: what `kubectl get` shows, each an `opkit.column(...)`; the age comes last by itself.
    - `scale`: an `opkit.scale(...)`, to let `kubectl scale` and autoscalers set the replicas.
    - `served`: whether the API server offers this version.
    - `storage`: whether it is the version that is stored; with several versions, exactly one is.
    - `deprecated`: what kubectl warns of when this version is used; true for a general text.
    - `selectable`: paths of fields that field selectors may use, as in `[".spec.image"]` (Kubernetes 1.31).
    - `registry`: the registry to declare it in, for programs with more than one operator.
    """
    place, frame = Place.of_caller(), calling_frame()
    scope = frame.f_globals, local_names(frame)
    words = resource
    options = {
        "kind": kind,
        "singular": singular,
        "short_names": short_names,
        "categories": categories,
        "namespaced": namespaced,
        "columns": columns,
        "scale": scale,
        "served": served,
        "storage": storage,
        "deprecated": deprecated,
        "selectable": selectable,
    }

    def decorate(cls: T) -> T:
        declaration = ClassDeclaration(function=cls, place=place, options=options, resource=words)
        registry_of(registry).add(declaration)
        if isinstance(cls, type) and issubclass(cls, Object):
            equip(cls, words, scope)
            # Whoever names the class means its definition, too, whatever registry it stands in.
            cls.__opkit_declaration__ = declaration
        return cls

    return decorate
