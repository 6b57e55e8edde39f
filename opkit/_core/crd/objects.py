"""
Typed objects: what a class under `@opkit.resource` gives to handlers.

`Object` is the class to inherit from. Its annotations say what the objects hold beside their metadata: `spec`, mostly
also `status`. Each such part is read when it is first asked for.
"""

from __future__ import annotations

import copy
import functools
import inspect
import json
import sys
import typing
from collections.abc import Mapping
from typing import Any, ClassVar, Protocol, TypeVar

from opkit._core.api.body import Body, Meta, Raw, clone, without_nulls
from opkit.errors import InvalidObject

T = TypeVar("T", bound="Object")

_NO_DEFAULT = object()


Scope = tuple[dict[str, Any], dict[str, Any]]
"""The global names and the local ones where a class stands."""


class Source(Protocol):
    """Where a typed object comes from: the arguments of a run, or an answer of the server."""

    raw: Raw
    body: Body
    meta: Meta


class Object:
    """
    An object of a resource of yours, with the types that your class says.

    Classes that inherit from it stand under `@opkit.resource(...)`; handlers that ask for one are given its objects.
    """

    __opkit_words__: ClassVar[tuple[str, ...]] = ()
    """How decorators name the resource; empty for a class that is none."""
    __opkit_parts__: ClassVar[Mapping[str, Part]] = {}
    """What its objects hold beside their metadata, in the order of the annotations."""
    __opkit_declaration__: ClassVar[Any] = None
    """What `@opkit.resource` has noted."""

    def __init__(self, source: Source) -> None:
        """opkit makes them. To write one, send a dict: `cluster.apply({...})`, or use the handler's `patch`."""
        self._source = source

    @property
    def body(self) -> Body:
        """The whole object as a dict, as handlers without types get it."""
        return self._source.body

    @property
    def metadata(self) -> Meta:
        """Its metadata: a dict with shortcuts."""
        return self._source.meta

    @property
    def name(self) -> str:
        """Its name."""
        return str(self._source.meta["name"])

    @property
    def namespace(self) -> str | None:
        """Its namespace; `None` for cluster-scoped kinds."""
        return self._source.meta.namespace

    @property
    def uid(self) -> str:
        """Its UID, which is unique even among objects with the same name."""
        return str(self._source.meta["uid"])

    @property
    def labels(self) -> dict[str, str]:
        """Its labels; empty if there are none."""
        return self._source.meta.labels

    @property
    def annotations(self) -> dict[str, str]:
        """Its annotations; empty if there are none."""
        return self._source.meta.annotations

    def __getitem__(self, key: str) -> Any:
        """A field of its body, as a dict has it."""
        return self.body[key]

    def __repr__(self) -> str:
        where = f"{self.namespace}/{self.name}" if self.namespace else self.name
        return f"<{type(self).__name__} {where}>"


class Answer:
    """An object as the server gave it, to be read by its class."""

    def __init__(self, raw: Raw) -> None:
        self.raw = raw
        self.body = Body.of(clone(raw))
        self.meta = self.body.meta


def body_of(value: Mapping[str, Any] | Object) -> Mapping[str, Any]:
    """The body of an object that an author names by itself."""
    return value.body if isinstance(value, Object) else value


def as_json(value: Any, *, nulls: bool = False) -> Any:
    """
    A copy of what an author wants to send, with JSON in the place of models and secrets.

    `nulls` keeps fields that are `None`: in a merge patch they remove what is there, and elsewhere they say nothing.
    """
    if value is None or isinstance(value, (str, int, float)):  # most of all that is sent
        return value
    if isinstance(value, (dict, Mapping)):  # which nearly all are dicts, and seen as such at once
        return {key if type(key) is str else _key(key): as_json(one, nulls=nulls) for key, one in value.items()}
    if isinstance(value, (list, tuple)):
        return [as_json(one, nulls=nulls) for one in value]
    is_secret = "pydantic" in sys.modules and hasattr(type(value), "get_secret_value")
    if not is_secret and not is_model(type(value)):
        return value
    # Not before there is a model: it brings pydantic.
    from opkit._core.crd import models

    if is_secret:
        return models.revealed(value)
    found = models.written(type(value), value)
    return found if nulls else without_nulls(found)


def _key(key: Any) -> Any:
    """Return a key as JSON writes it, so that a write can be compared with the stored object."""
    return json.dumps(key) if key is None or isinstance(key, (int, float)) else key


class Part:
    """One part of a typed object, `spec` or `status` mostly: a descriptor that reads it by its annotation."""

    def __init__(self, name: str, default: Any, annotation: Any, scope: Scope, arguments: Mapping[Any, Any]) -> None:
        """`arguments` are those of the generic classes that its class inherits from, by their type variables."""
        self.name = name
        self.default = default
        self.annotation = annotation
        self.scope = scope
        self._arguments = arguments

    @functools.cached_property
    def form(self) -> Any:
        """The annotation as a type. Raises `TypeError` for a name that is nowhere."""
        # Evaluated only now: its class may stand below this one.
        holder = type("holder", (), {"__annotations__": {self.name: self.annotation}})
        try:
            found = typing.get_type_hints(holder, *self.scope, include_extras=True)[self.name]
        except NameError as error:
            raise TypeError(f"{self.name} is annotated with {error.name}, which is not defined") from None
        return _applied(found, self._arguments)

    @property
    def has_default(self) -> bool:
        return self.default is not _NO_DEFAULT

    def __get__(self, instance: Object | None, owner: type[Object]) -> Any:
        if instance is None:
            return self
        values = instance.__dict__
        if self.name not in values:
            values[self.name] = self.read(instance._source.raw)
        return values[self.name]

    def __set__(self, instance: Object, value: Any) -> None:
        raise AttributeError(f"this would change no object: assign to the handler's patch.{self.name}")

    def read(self, raw: Raw) -> Any:
        """The value in a body. Raises `InvalidObject`."""
        if (value := raw.get(self.name)) is None:
            if self.has_default:
                return copy.deepcopy(self.default)
            value = {}  # an object without a spec asks for the defaults of all its fields
        return read(self.form, value, self.name)


def _applied(annotation: Any, arguments: Mapping[Any, Any]) -> Any:
    """An annotation with the arguments of generic classes in the place of their variables."""
    if isinstance(annotation, TypeVar):
        return arguments.get(annotation, annotation)
    variables = () if isinstance(annotation, type) else getattr(annotation, "__parameters__", ())
    return annotation[tuple(arguments.get(one, one) for one in variables)] if variables else annotation


def read(type_: Any, value: Any, path: str) -> Any:
    """Read a part of a body as a value of this type. Raises `InvalidObject`."""
    from opkit._core.crd import models

    try:
        return models.read(type_, value, path)
    except models.Mismatch as error:
        raise InvalidObject(error.errors) from error.__cause__


def is_model(type_: Any) -> bool:
    """Whether it is a class with fields of an author's: of pydantic, a dataclass or a TypedDict."""
    marks = ("__pydantic_complete__", "__dataclass_fields__", "__required_keys__")
    return isinstance(type_, type) and any(hasattr(type_, mark) for mark in marks)


def equip(cls: type[Object], words: tuple[str, ...], scope: Scope) -> None:
    """Make a class the one of a resource: its annotations become parts. `scope` has the names that they may use."""
    cls.__opkit_words__ = words
    arguments = _arguments(cls)
    parts: dict[str, Part] = {}
    for base in reversed(cls.__mro__):  # what the classes above it say comes first
        if base in (object, Object, typing.Generic):
            continue
        known = vars(base).get("__opkit_parts__", {})
        module = vars(sys.modules[base.__module__]) if base.__module__ in sys.modules else scope[0]
        for name, annotation in _annotations(base).items():
            default = inspect.getattr_static(base, name, _NO_DEFAULT)
            if isinstance(default, Part):
                default = default.default  # of a class that is a resource itself, mostly in another version
            where = scope if base is cls else known[name].scope if name in known else (module, scope[1])
            parts[name] = Part(name, default, annotation, where, arguments)
    cls.__opkit_parts__ = parts
    for name, part in parts.items():
        setattr(cls, name, part)


def _arguments(cls: type) -> dict[Any, Any]:
    """What the classes above a class were given for their type variables."""
    found: dict[Any, Any] = {}
    for base in cls.__mro__:
        for alias in vars(base).get("__orig_bases__", ()):
            variables, given = getattr(typing.get_origin(alias), "__parameters__", ()), typing.get_args(alias)
            found |= {one: found.get(type_, type_) for one, type_ in zip(variables, given, strict=False)}
    return found


def words_of(cls: type) -> tuple[str, ...]:
    """How a decorator would name the resource of a class. Raises `TypeError` for a class that is no resource."""
    if not issubclass(cls, Object) or not vars(cls).get("__opkit_words__"):
        raise TypeError(f"{cls.__name__} names no resource: put @opkit.resource(...) above a class of opkit.Object")
    return cls.__opkit_words__


def _annotations(cls: type) -> Mapping[str, Any]:
    """What a class itself annotates, as it is written."""
    if sys.version_info >= (3, 14):
        import annotationlib

        # Names that are defined further below must not keep a class from being made.
        found = annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    else:
        found = inspect.get_annotations(cls)
    return {name: one for name, one in found.items() if not name.startswith("_") and not _is_of_class(one)}


def _is_of_class(annotation: Any) -> bool:
    """Whether it is a `ClassVar`, which says nothing of objects."""
    if isinstance(annotation, str):
        return annotation.partition("[")[0].rpartition(".")[2] == "ClassVar"
    return annotation is ClassVar or typing.get_origin(annotation) is ClassVar
