"""
Sources: where the arguments of an author's function come from.

Takes what the caller knows; gives a value for each name that a function asks for, made when it is first asked for and
once: copying is most of what a small handler costs. `run` has the one for handlers of objects. Parameters that ask for
types of the author's are read by these. Never calls a function.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any, ClassVar

from opkit._core.api.body import Body, Meta, Raw, clone, metadata
from opkit._core.api.resource import Resource
from opkit._core.crd.objects import Object, read
from opkit._registry.declarations.typed import TypedArgument
from opkit._registry.plan.parts import Handler
from opkit._runtime.handlers.calls import Calls
from opkit.errors import InvalidObject

logger = logging.getLogger("opkit.objects")

Makers = Mapping[str, Callable[[Any], Any]]


class Source:
    """What a function may ask for by name: the given values, and those that `makers` make."""

    makers: ClassVar[Makers] = {}

    calls: Calls
    """The requests that the function has begun, if it was given the means to make any."""

    def __init__(self, what: str = "", **values: Any) -> None:
        """`what` names the call for people, as long as it works in a thread."""
        self.what = what
        self.__dict__.update(values)
        self._given = tuple(values)

    def __getattr__(self, name: str) -> Any:
        # Only what is missing comes here: faster than properties, of which most runs need few and most need twice.
        make = self.makers.get(name)
        if make is None:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        # From now on Python finds it without asking us.
        value = self.__dict__[name] = make(self)
        return value

    def names(self) -> Iterable[str]:
        """All that a `**kwargs` gets."""
        return (*self._given, *self.makers)


class ObjectSource(Source):
    """The same for functions that are called for an object."""

    # Typed here, and made by `__getattr__` on the first look.
    body: Body
    spec: dict[str, Any]
    meta: Meta
    status: dict[str, Any]
    name: str | None
    namespace: str | None
    uid: str | None
    labels: dict[str, str]
    annotations: dict[str, str]

    def __init__(self, raw: Raw, resource: Resource, what: str = "", **values: Any) -> None:
        super().__init__(what, resource=resource, **values)
        self.raw = raw


def _body(source: ObjectSource) -> Body:
    """The object, of the parts that are arguments of their own: what an author changes in one is seen in the other."""
    body = Body()
    for key, value in source.raw.items():
        body[key] = getattr(source, key) if key in _PARTS and value else clone(value)
    body["metadata"] = source.meta
    return body


_PARTS = frozenset({"spec", "status"})

OBJECT_MAKERS: Makers = {
    # The author's own copies, each only of what is asked for. An empty part comes from the body, to share its edits.
    "body": _body,
    "spec": lambda source: clone(source.raw.get("spec")) or source.body.spec,
    "meta": lambda source: Meta(clone(metadata(source.raw))),
    "status": lambda source: clone(source.raw.get("status")) or source.body.status,
    "name": lambda source: metadata(source.raw).get("name"),
    "namespace": lambda source: metadata(source.raw).get("namespace"),
    "uid": lambda source: metadata(source.raw).get("uid"),
    "labels": lambda source: source.meta.labels,
    "annotations": lambda source: source.meta.annotations,
}

ObjectSource.makers = OBJECT_MAKERS


# Types of the author's.


def typed_values(handler: Handler, source: ObjectSource) -> dict[str, Any]:
    """The values of a handler's typed parameters. Raises `InvalidObject` for what it can't do without."""
    values: dict[str, Any] = {}
    errors: dict[tuple[str, str], None] = {}
    cause: BaseException | None = None
    made: dict[type[Object], Object] = {}
    for one in handler.typed:
        if one.cls is not None and one.cls not in made:
            made[one.cls] = one.cls(source)
        try:
            values[one.parameter] = _value(one, source, made)
        except InvalidObject as error:
            values[one.parameter] = None
            if not one.may_lack:
                errors |= dict.fromkeys(error.errors)
                cause = error.__cause__ or cause
            elif one.part == "status":
                logger.debug("The status is not given to %s: %s", handler.name, error)
    if errors:
        raise InvalidObject(errors) from cause
    return values


def _value(one: TypedArgument, source: ObjectSource, made: dict[type[Object], Object]) -> Any:
    if not one.part:
        return _whole(made[one.type])
    if one.cls is not None and ((value := getattr(made[one.cls], one.part)) is not None or one.takes_none):
        return value
    stored = source.raw.get(one.part)
    if stored is None and one.takes_none and one.part == "status":
        return None
    # What is not there yet reads as the defaults of all its fields.
    return read(one.type, stored or {}, one.part)


def _whole(found: Object) -> Object:
    """An object whose parts are all read, so that none surprises its handler."""
    errors: list[tuple[str, str]] = []
    cause: BaseException | None = None
    for name in found.__opkit_parts__:
        try:
            getattr(found, name)
        except InvalidObject as error:
            if name == "status":
                # What an older release wrote must not hold anything up: the next write mends it.
                found.__dict__[name] = None
            else:
                errors += error.errors
                cause = error.__cause__ or cause
    if errors:
        raise InvalidObject(errors) from cause
    return found
