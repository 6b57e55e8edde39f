"""Define `Object`, the base class of typed custom resources. Fields such as `spec` are validated on first access."""

import contextlib
import copy
import datetime
import enum
import functools
import inspect
import json
import sys
import typing
from collections.abc import Mapping
from typing import Any, ClassVar, Literal, Protocol

from opkit._core.api.body import LEAVES, Body, Meta, Raw, clone, reference, without_nulls
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.secret_errors import SecretText
from opkit._core.api.watch import MetadataBody
from opkit._crd.library_objects import (
    METADATA_ONLY,
    KubernetesModel,
    LibraryObject,
    is_library_object,
    is_typed_model,
    library_json,
    mark_of,
    model_name,
    model_resource,
    set_mark,
    type_meta,
)
from opkit._crd.model_types import is_model as is_model
from opkit._crd.model_types import own_annotations, substitute_type_vars, without_aliases
from opkit._crd.status import DEFAULT_STATUS, read_proposed_status, read_status
from opkit._crd.type_caches import cached_by_type
from opkit._crd.write_back.payloads import as_stored, link_models, restored_body
from opkit._crd.write_back.readings import Reading, Readings
from opkit._crd.write_back.snapshots import take_snapshot
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
from opkit.errors import InvalidObject
lazy from opkit._crd import kubernetes_models, models

_NO_DEFAULT = sentinel("_NO_DEFAULT")


Scope = tuple[dict[str, Any], dict[str, Any]]
"""The global and local variables at a class definition."""


class BodySource(Protocol):
    """Supply the body that a typed `Object` wraps, from the object being reconciled or from an API response."""

    raw: Raw
    body: Body
    meta: Meta
    proposes_status: bool
    """Whether the status is from an admission request and not yet stored, so that all of it must be valid."""

    @property
    def readings(self) -> Readings | None:
        """Return the record for the models that are read from the body, if they can be written back."""


class Object:
    """
    Represent an object of your custom resource, with typed `spec` and `status`.

    Subclass it and apply `@opkit.resource(...)`. A handler parameter annotated with the subclass receives an instance.
    If the stored status fails validation, `status` keeps its valid fields, and a warning is logged.

    To build a new object for `cluster.sync`, `create` or `apply`, call the subclass with `metadata` and its fields.

    ```python
    import pydantic


    class WebAppSpec(pydantic.BaseModel):
        image: str


    @opkit.resource("webapps.v1.example.com")
    class WebApp(opkit.Object):
        spec: WebAppSpec


    @opkit.reconcile(WebApp)
    def reconcile(webapp: WebApp, logger):
        logger.info("%s runs %s", webapp.name, webapp.spec.image)


    canary = WebApp(metadata={"name": "canary"}, spec=WebAppSpec(image="nginx"))
    ```
    """

    __opkit_resource__: ClassVar[tuple[str, ...]] = ()
    """The group, version and plural passed to `@opkit.resource`; empty for an undecorated class."""
    __opkit_parts__: ClassVar[Mapping[str, ObjectField]] = {}
    """The top-level fields other than metadata, in annotation order."""
    __opkit_declaration__: ClassVar[Any] = None
    """The options and source location of the class's `@opkit.resource` decorator, from which its CRD is generated."""

    def __init__(
        self, source: Any = None, *, metadata: Mapping[str, Any] | KubernetesModel | None = None, **fields: Any
    ) -> None:
        """
        Build a new object from its metadata and its top-level fields, each a model or its JSON.

        Raises `TypeError` for an undeclared field, and `ValueError` for an invalid one. Only opkit passes `source`,
        unless the class has a field with that name.
        """
        self._source: BodySource = source
        if metadata is None and not fields and hasattr(source, "raw"):
            return
        self._source = _BuiltSource(_new_body(type(self), metadata), Readings())
        if source is not None:
            fields["source"] = source
        for name, value in fields.items():
            if name not in self.__opkit_parts__:
                known = ", ".join(["metadata", *self.__opkit_parts__])
                raise TypeError(f"{type(self).__name__}() has no field {name!r}; declare it, or pass only {known}")
            setattr(self, name, value)

    @property
    def body(self) -> Body:
        """Return the whole object as a dict, as untyped handlers receive it."""
        return Body.of(_built_body(self, "labels")) if is_built(self) else self._source.body

    @property
    def metadata(self) -> Meta:
        """Return the object's metadata, a dict with shortcuts."""
        return self._source.meta

    @property
    def name(self) -> str:
        """Return the object's name. It is empty in a mutating webhook if the server has yet to generate it."""
        return str(self._source.meta.get("name", ""))

    @property
    def namespace(self) -> str | None:
        """Return the object's namespace, or `None` for cluster-scoped kinds."""
        return self._source.meta.namespace

    @property
    def uid(self) -> str:
        """Return the object's UID, which differs for a recreated object with the same name."""
        return str(self._source.meta.get("uid", ""))

    @property
    def labels(self) -> dict[str, str]:
        """Return the object's labels, which may be empty."""
        return self._source.meta.labels

    @property
    def annotations(self) -> dict[str, str]:
        """Return the object's annotations, which may be empty."""
        return self._source.meta.annotations

    def __getitem__(self, key: str) -> Any:
        """Return a top-level field of the body."""
        return self.body[key]

    def __getstate__(self) -> object:
        state: Any = super().__getstate__()
        values, slots = state if isinstance(state, tuple) else (state or {}, None)
        if "_source" in values and not isinstance(self._source, ResponseSource):
            values = {**values, "_source": _CopiedSource(self._source)}  # the handler call leads to the whole operator
        return values if slots is None else (values, slots)

    def __repr__(self) -> str:
        where = f"{self.namespace}/{self.name}" if self.namespace else self.name
        return f"<{type(self).__name__} {where}>"


class ResponseSource:
    """Hold the body of an API response, for an `opkit.Object` to wrap."""

    proposes_status = False

    def __init__(self, raw: Raw, readings: Readings | None = None, *, is_other: bool = False) -> None:
        self.raw = raw
        self.is_other = is_other
        """Whether this is not the handled object, so that its errors must name it."""
        self.readings = readings
        self.body = Body.of(clone(raw))
        self.meta = self.body.meta


class _BuiltSource(ResponseSource):
    """Hold the body of an object that a handler or a test has built."""

    readings: Readings


class _CopiedSource(ResponseSource):
    """Hold the body of a copy of the object that a handler has received."""

    def __init__(self, source: BodySource) -> None:
        self.raw, self.body, self.meta = source.raw, source.body, source.meta
        self.proposes_status = source.proposes_status
        self.is_other = False
        self.readings = source.readings

    def __deepcopy__(self, memo: dict[int, Any]) -> _CopiedSource:
        # The copy's models are written back through the readings of the same call.
        copied = _CopiedSource(self)
        copied.body, copied.meta = copy.deepcopy((self.body, self.meta), memo)
        return copied

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "readings": None}  # they identify models by their addresses


def is_built(value: object) -> bool:
    """Return whether a value is an `opkit.Object` that was built, rather than read."""
    return isinstance(value, Object) and isinstance(vars(value).get("_source"), _BuiltSource)


def is_foreign(cls: object) -> bool:
    """Return whether a value is a resource class with `crd=False`."""
    declaration = getattr(cls, "__opkit_declaration__", None)
    return declaration is not None and declaration.crd is False


def _new_body(cls: type[Object], metadata: object) -> Raw:
    """Return the API version, kind and metadata of a new object. Raises `TypeError`."""
    resource = selector_of((cls,))
    meta = as_json(metadata)
    if not isinstance(meta, dict):
        raise TypeError(f'{cls.__name__}() needs metadata, as in {cls.__name__}(metadata={{"name": "web"}}, spec=...)')
    key = (resource.group or "", resource.name)
    builtin = next((builtin.kind for builtin in BUILTIN_RESOURCES if (builtin.group, builtin.plural) == key), None)
    return {
        "apiVersion": f"{resource.group}/{resource.version}" if resource.group else resource.version,
        "kind": builtin or cls.__opkit_declaration__.kind or cls.__name__,
        "metadata": meta,
    }


def _built_body(instance: Object, nulls: Literal[False, "labels"]) -> Raw:
    """Return a built object as JSON, with the edits to its metadata and models."""
    source = typing.cast(_BuiltSource, instance._source)
    values = {name: vars(instance)[name] for name in instance.__opkit_parts__ if name in vars(instance)}
    fields = restored_body(take_snapshot(values), as_json(values, nulls), source.readings.of(source.raw))
    # Merely reading a field that was not given does not add it.
    fields = {
        name: value
        for name, value in fields.items()
        if name in source.raw or (value != {} and values[name] != instance.__opkit_parts__[name].default)
    }
    body = {**source.raw, "metadata": as_json(source.meta), **fields}
    return {name: value for name, value in body.items() if value is not None}


ResourceClass = type[Object] | type[KubernetesModel]
"""A class that names a resource: a subclass of `opkit.Object`, or a model of the `kubernetes` client."""


def is_resource_class(value: object) -> bool:
    """Return whether a value is a subclass of `opkit.Object` or a model class, even one that names no resource."""
    return isinstance(value, type) and (issubclass(value, Object) or model_name(value) is not None)


def read_object(cls: type, raw: Raw, readings: Readings | None = None, *, is_other: bool = False) -> Any:
    """
    Return a copy of a stored object as an instance of the class that names its resource. Raises `InvalidObject`.

    With `is_other`, the object is not the handled one, and errors name it, also those of fields that are read later.
    """
    if issubclass(cls, Object):
        if is_foreign(cls) and (readings is None or readings.is_closed):
            readings = Readings()  # its models must know what is stored, also outside a run
        return cls(ResponseSource(raw, readings, is_other=is_other))
    try:
        return _read_model(cls, raw)
    except InvalidObject as error:
        if is_other:
            _name_object(error, cls, raw)
        raise


def _name_object(error: InvalidObject, cls: type, raw: Raw) -> None:
    error._subject = f"{raw.get('kind') or cls.__name__} {reference(raw)}"


def _read_model(cls: type, raw: Raw) -> Any:
    wanted = model_resource(cls).api_version
    if (found := raw.get("apiVersion", wanted)) != wanted:
        fix = f"{cls.__name__} describes {wanted}, not {found}; name the resource with that class, too"
        raise InvalidObject([("apiVersion", fix)])
    try:
        model = models.read_kubernetes_object(cls, raw)
    except models.ModelValidationError as error:
        raise InvalidObject(error.errors) from error.__cause__
    if isinstance(raw, MetadataBody):
        set_mark(model, METADATA_ONLY, True)
    return model


def body_of(value: Mapping[str, Any] | Object | LibraryObject) -> Mapping[str, Any]:
    """
    Return the body of a typed object, a `kubernetes` model or a pykube object. A mapping is returned unchanged.

    A library's object is copied, and gets the `apiVersion` and `kind` of its class if it has none.
    """
    if isinstance(value, Object):
        return value.body
    if is_library_object(value):
        body = {**type_meta(value), **as_json(value)}
        return MetadataBody(body) if mark_of(value, METADATA_ONLY) else body
    return typing.cast("Mapping[str, Any]", value)


def as_json(value: Any, nulls: bool | Literal["labels"] = False) -> Any:
    """
    Copy a request payload, converting models, secrets, enums, aware datetimes and subclasses of plain values to JSON.

    `nulls` keeps model fields that are `None`, which a merge patch needs in order to remove them. Models of
    the `kubernetes` client never keep them, because there `None` means unset. `"labels"` keeps only the values in
    `matchLabels`, so that a manifest with one can be refused.
    """
    # The checks for `Mapping` and for subclasses are slower than those of the exact type.
    if type(value) is dict or (type(value) is not list and isinstance(value, (dict, Mapping))):
        copied = {}
        for key, item in value.items():
            if type(item) is not str and type(item) not in LEAVES:
                item = as_json(item, nulls)
            copied[key if type(key) is str else _key(key)] = item
        return copied
    if isinstance(value, (list, tuple)):
        return [item if type(item) in LEAVES else as_json(item, nulls) for item in value]
    if type(value) in LEAVES or type(value) is SecretText:
        return value
    if isinstance(value, (str, int, float)):
        return _plain(value)
    if isinstance(value, enum.Enum):
        return as_json(value.value, nulls=nulls)
    if isinstance(value, datetime.datetime) and value.utcoffset() is not None:
        return _timestamp(value)
    if is_built(value):
        return _built_body(value, "labels" if nulls == "labels" else False)
    if is_library_object(value):  # first, because newer `kubernetes` models are pydantic models too
        return as_json(_library_json(value), nulls=nulls)
    is_secret = "pydantic" in sys.modules and hasattr(type(value), "get_secret_value")
    if not is_secret and not is_model(type(value)):
        return value
    if is_secret:
        return models.reveal_secret(value)
    found = models.written(type(value), value)
    if nulls is True:
        return found
    return as_stored(value, _with_only_null_labels(found) if nulls else without_nulls(found))


def _with_only_null_labels(dump: Any) -> Any:
    """Return a model's JSON without null fields, except in `matchLabels`."""
    if isinstance(dump, dict):
        fields = ((key, item) for key, item in dump.items() if item is not None)
        return {key: item if key == "matchLabels" else _with_only_null_labels(item) for key, item in fields}
    return [_with_only_null_labels(item) for item in dump] if isinstance(dump, list) else dump


def _library_json(value: Any) -> Any:
    """Serialize a library object, with the fields that its class doesn't know."""
    dumped = library_json(value)
    if is_typed_model(type(value)):
        kubernetes_models.complete(dumped, value)
    return dumped


def _plain(value: str | float) -> str | float:
    """Return the plain value that JSON encodes for an instance of a subclass, which may override `str()` or `int()`."""
    if isinstance(value, str):
        return str.__str__(value)
    return int.__int__(value) if isinstance(value, int) else float.__float__(value)


def _timestamp(time: datetime.datetime) -> str:
    """Return an aware datetime in RFC 3339. Built-in kinds store UTC, so any other zone would look like a change."""
    with contextlib.suppress(OverflowError):  # near `datetime.min` or `datetime.max`
        time = time.astimezone(datetime.UTC)
    return time.isoformat().replace("+00:00", "Z")


def _key(key: Any) -> Any:
    """Return a dict key as JSON would encode it, so that a request body can be compared with the stored object."""
    if isinstance(key, str):
        return _plain(key)
    if key is None or isinstance(key, (int, float)):
        return json.dumps(key)
    return _key(key.value) if isinstance(key, enum.Enum) else key


class ObjectField:
    """Validate one top-level field of a typed object, usually `spec` or `status`, on first access."""

    def __init__(self, name: str, default: Any, annotation: Any, scope: Scope, arguments: Mapping[Any, Any]) -> None:
        """Create the descriptor. `arguments` maps the type variables of generic base classes to their types."""
        self.name = name
        self.default = default
        self.annotation = annotation
        self.scope = scope
        self.has_health = False
        """Whether this is a status to which a generated CRD has added the health fields and their default."""
        self._arguments = arguments

    @functools.cached_property
    def form(self) -> Any:
        """Return the evaluated annotation. Raises `TypeError` for an undefined name."""
        # Evaluated lazily, because the annotation may be a forward reference.
        holder = type("holder", (), {"__annotations__": {self.name: self.annotation}})
        try:
            found = typing.get_type_hints(holder, *self.scope, include_extras=True)[self.name]
        except NameError as error:
            raise TypeError(f"{self.name} is annotated with {error.name}, which is not defined") from None
        return without_aliases(substitute_type_vars(found, self._arguments))

    @property
    def has_default(self) -> bool:
        return self.default is not _NO_DEFAULT

    def __get__(self, instance: Object | None, owner: type[Object]) -> Any:
        if instance is None:
            return self
        values = instance.__dict__
        if self.name not in values:
            source = instance._source
            if is_foreign(owner) and source.readings is not None:
                source.readings.of(source.raw).is_foreign = True
            try:
                values[self.name] = self.read(source)
            except InvalidObject as error:
                if isinstance(source, ResponseSource) and source.is_other:
                    _name_object(error, owner, source.raw)
                raise
        return values[self.name]

    def __set__(self, instance: Object, value: Any) -> None:
        if isinstance(instance._source, _BuiltSource):
            self._assign(instance, instance._source, value)
            return
        edit = "edit the model from patch.edit_status(...), or " if self.name == "status" else ""
        raise AttributeError(
            f"assigning to {self.name} does not update the object: {edit}assign to the handler's patch.{self.name}"
        )

    def _assign(self, instance: Object, source: _BuiltSource, value: Any) -> None:
        """Set this field of a built object. Raises `ValueError` for an invalid value."""
        given = as_json(value)
        readings = source.readings.of(source.raw)
        kept = [reading for reading in readings if reading.part != self.name]
        if value is not None and not (
            is_model(type(value)) and type(value) in (self.form, *typing.get_args(self.form))
        ):
            try:
                value = models.read(self.form, given, self.name)
            except models.ModelValidationError as error:
                # Not `InvalidObject`, which would blame a stored object.
                problems = "; ".join(f"{path}: {message}" for path, message in error.errors)
                raise ValueError(f"can't build a {type(instance).__name__}: {problems}") from error.__cause__
            kept.append(Reading(self.name, self.form, given, value))
        readings[:] = kept
        source.raw[self.name] = given
        vars(instance)[self.name] = value

    def read(self, source: BodySource) -> Any:
        """Validate and return this field of a body. Raises `InvalidObject`."""
        value = source.raw.get(self.name)
        if self.has_default and (value is None or (self.has_health and value == DEFAULT_STATUS)):
            return copy.deepcopy(self.default)
        return read_part(self.form, source, self.name, has_health=self.has_health)


def read_part(type_: Any, source: BodySource, name: str, *, has_health: bool = False) -> Any:
    """
    Validate a top-level field of a body as this type. Raises `InvalidObject`.

    An absent field gets the defaults of all its fields. A stored status that is invalid keeps its valid fields.
    """
    model = _validated_part(type_, source, name, has_health=has_health)
    if source.readings is not None and model is not None:
        readings = source.readings.of(source.raw)
        reading = Reading(name, type_, source.raw.get(name) or {}, model, is_foreign=readings.is_foreign)
        readings.append(reading)
        if reading.is_foreign:
            link_models(reading.snapshot, reading)
    return model


def _validated_part(type_: Any, source: BodySource, name: str, *, has_health: bool) -> Any:
    if name == "status":
        read = read_proposed_status if source.proposes_status else read_status
        return read(type_, source.raw, has_health=has_health)
    value = source.raw.get(name)
    try:
        return models.read(type_, {} if value is None else value, name)
    except models.ModelValidationError as error:
        raise InvalidObject(error.errors) from error.__cause__


def bind_resource(cls: type[Object], words: tuple[str, ...], scope: Scope) -> None:
    """Bind a class to a resource and turn its annotations into `ObjectField` descriptors, evaluated in `scope`."""
    cls.__opkit_resource__ = words
    arguments = _arguments(cls)
    parts: dict[str, ObjectField] = {}
    for base in reversed(cls.__mro__):  # fields of base classes come first
        if base in (object, Object, typing.Generic):
            continue
        known = vars(base).get("__opkit_parts__", {})
        module = vars(sys.modules[base.__module__]) if base.__module__ in sys.modules else scope[0]
        for name, annotation in _annotations(base).items():
            default = inspect.getattr_static(base, name, _NO_DEFAULT)
            if isinstance(default, ObjectField):
                default = default.default  # inherited from another resource class, usually another version
            where = scope if base is cls else known[name].scope if name in known else (module, scope[1])
            parts[name] = ObjectField(name, default, annotation, where, arguments)
    cls.__opkit_parts__ = parts
    for name, part in parts.items():
        setattr(cls, name, part)


def _arguments(cls: type) -> dict[Any, Any]:
    """Return the type arguments of a class's generic bases, by type variable."""
    found: dict[Any, Any] = {}
    for base in cls.__mro__:
        for alias in vars(base).get("__orig_bases__", ()):
            variables, given = getattr(typing.get_origin(alias), "__parameters__", ()), typing.get_args(alias)
            found |= {one: found.get(type_, type_) for one, type_ in zip(variables, given, strict=False)}
    return found


def resource_args_of(cls: type) -> tuple[str, ...]:
    """Return the name parts of the resource that a `ResourceClass` names. Raises `TypeError` for another class."""
    if model_name(cls) is not None:
        return tuple(model_resource(cls))
    if not issubclass(cls, Object) or not vars(cls).get("__opkit_resource__"):
        raise TypeError(
            f"{cls.__name__} is not a resource class: subclass opkit.Object and decorate it with @opkit.resource(...), "
            "or use a model of kubernetes.client"
        )
    return cls.__opkit_resource__


def selector_of(parts: tuple[Any, ...], *, allows_wildcard: bool = False) -> ResourceSelector:
    """Parse the strings, or the one `ResourceClass`, that name a resource. Raises `TypeError`."""
    is_class = len(parts) == 1 and isinstance(parts[0], type)
    return _selector_of_class(parts[0]) if is_class else ResourceSelector.parse(*parts, allows_wildcard=allows_wildcard)


@cached_by_type
def _selector_of_class(cls: type) -> ResourceSelector:
    return ResourceSelector.parse(*resource_args_of(cls))


def _annotations(cls: type) -> Mapping[str, Any]:
    """Return a class's own public instance annotations, unevaluated."""
    found = own_annotations(cls)
    return {name: one for name, one in found.items() if not name.startswith("_") and not _is_class_var(one)}


def _is_class_var(annotation: Any) -> bool:
    if isinstance(annotation, str):
        return annotation.partition("[")[0].rpartition(".")[2] == "ClassVar"
    return annotation is ClassVar or typing.get_origin(annotation) is ClassVar
