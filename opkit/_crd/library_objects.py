"""
Recognize models of the `kubernetes` and `kubernetes_asyncio` clients and pykube objects, and convert them to dicts.

The libraries are optional and slow to import, so their classes are recognized by module name. A model's Go type knows
more than the model, such as which fields are quantities.
"""

import copy
import functools
import re
import sys
from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

from opkit._core.api.resource import Resource, plural_of
from opkit._crd.type_caches import cached_by_type
from opkit._kubemodel.builtin_resources import BUILTIN_RESOURCES
lazy from opkit._kubemodel import types


class KubernetesModel(Protocol):
    """Describe a model of the `kubernetes` client, such as `V1Deployment`."""

    def to_dict(self) -> Any: ...

    def to_str(self) -> str: ...


class PykubeObject(Protocol):
    """Describe a pykube object, such as `pykube.Deployment`."""

    def set_obj(self, obj: Any) -> None: ...


LibraryObject = KubernetesModel | PykubeObject

_SUBRESOURCE_KINDS = {"autoscaling": "Scale", "policy": "Eviction", "authentication.k8s.io": "TokenRequest"}

# A model's class name has its version and kind. Only the API classes know its group, and take seconds to import.
_GROUPS = {
    **{resource.kind: resource.group for resource in BUILTIN_RESOURCES if resource.kind},
    **{kind: group for group, kind in _SUBRESOURCE_KINDS.items()},
    "Event": "",  # the model for events.k8s.io has a prefix
    "EvictionRequest": "lifecycle.k8s.io",
}
_IRREGULAR_PLURALS = {"Endpoints": "endpoints"}

_PACKAGES = ("kubernetes.client.models.", "kubernetes.aio.client.models.", "kubernetes_asyncio.client.models.")

UNKNOWN_FIELDS = "opkit_unknown_fields"
"""The mark of a model that holds the fields that it was read with, and that its class doesn't have."""
METADATA_ONLY = "opkit_metadata_only"
"""The mark of a model that was read from a metadata-only cache."""

# The library adds a prefix, as in `EventsV1Event`, if several groups have a type of that name.
_MODEL_NAME = re.compile(r"(?P<prefix>[A-Z][a-z]+)?(?P<version>V\d+(?:(?:alpha|beta)\d+)?)(?P<kind>[A-Z]\w*)")


class ModelName(NamedTuple):
    """Hold the parts of a model's class name, such as `Events`, `v1` and `Event`. The prefix is usually empty."""

    prefix: str
    version: str
    type: str


def model_name(cls: type) -> ModelName | None:
    """Return the parts of the name of a `kubernetes` model class, also for a subclass; `None` for other classes."""
    model = _library_class(cls)
    name = _MODEL_NAME.fullmatch(model.__name__) if model is not None else None
    return None if name is None else ModelName(name["prefix"] or "", name["version"].lower(), name["kind"])


def is_library_object(value: object) -> bool:
    """Return whether a value is a model of the `kubernetes` client or a pykube object."""
    cls: type = type(value)
    return _library_class(cls) is not None


def is_typed_model(cls: object) -> bool:
    """Return whether a value is a model class that opkit can read objects into. Older clients have no such classes."""
    return isinstance(cls, type) and hasattr(cls, "__pydantic_complete__") and _library_class(cls) is not None


def version_problem(cls: type) -> str | None:
    """Return why opkit can't read into a model class, or `None` if it can, or if the class is no model."""
    if model_name(cls) is None or is_typed_model(cls):
        return None
    return _version_advice((_library_class(cls) or cls).__module__.partition(".")[0], cls.__name__)


def old_model_problem(error: BaseException) -> str | None:
    """Explain pydantic's error about a field whose type is a model of an older client; `None` for other errors."""
    if getattr(error, "code", None) != "schema-for-unknown-type":
        return None
    found = re.search(r"<class '(kubernetes(?:_asyncio)?)(?:\.aio)?\.client\.models\.\w+\.(\w+)'>", str(error))
    return None if found is None else _version_advice(found[1], found[2])


def _version_advice(package: str, model: str) -> str:
    if package != "kubernetes":
        return f"this {model} comes from {package}: import it from kubernetes.client, version 37 or newer"
    version = sys.modules[package].__version__
    return f'this use of {model} needs kubernetes 37 or newer, but {version} is installed: pip install "kubernetes>=37"'


def mark_of(model: object, name: str) -> Any:
    """Return the value that `set_mark` has stored on a model, or `None`."""
    return (getattr(model, "__pydantic_private__", None) or {}).get(name)


def set_mark(model: Any, name: str, value: Any) -> None:
    """Store a value among a model's private attributes, which pydantic keeps in copies and through assignments."""
    object.__setattr__(model, "__pydantic_private__", {**(model.__pydantic_private__ or {}), name: value})


def library_json(value: Any) -> Any:
    """Return a copy of a library object as its library would send it: with camelCase keys, and no unset fields."""
    if _is_pykube(value):
        return copy.deepcopy(value.obj)
    # The serializer needs no state, and the constructor would load a configuration and create connection pools.
    cls: type = type(value)
    library = (_library_class(cls) or cls).__module__.partition(".models.")[0]
    client = object.__new__(sys.modules[library].ApiClient)
    return client.sanitize_for_serialization(value)


def type_meta(value: Any) -> dict[str, str]:
    """Return the `apiVersion` and `kind` that a library object's class implies, or nothing if they are unknown."""
    if _is_pykube(value):
        version, kind = getattr(value, "version", None), getattr(value, "kind", None)
        if (version, kind) == ("v1", "Endpoint"):  # pykube's name for it
            kind = "Endpoints"
        return {"apiVersion": version, "kind": kind} if version and kind else {}
    resource = _described_resource(type(value))
    return {} if resource is None else {"apiVersion": resource.api_version, "kind": resource.kind}


def model_resource(cls: type) -> Resource:
    """Return the resource that a model class names. Raises `TypeError` if it names none, or if its client is old."""
    if problem := version_problem(cls):
        raise TypeError(problem)
    resource = _described_resource(cls)
    name = cls.__name__
    if resource is not None and _SUBRESOURCE_KINDS.get(resource.group) == resource.kind:
        raise TypeError(f"{name} is the kind of a subresource: name the resource that has it, and pass subresource=")
    if resource is not None:
        return resource
    fields = getattr(cls, "attribute_map", {}).keys()
    if {"kind", "metadata", "items"} <= fields:
        raise TypeError(f"{name} is a list: name the class of its items, {name.removesuffix('List')}")
    if {"kind", "metadata"} <= fields:
        raise TypeError(f'opkit does not know the API group of {name}: name its resource as "plural.version.group"')
    raise TypeError(f"{name} is only a part of an object: name the class of a whole object, such as V1Pod")


@cached_by_type
def _described_resource(cls: type) -> Resource | None:
    """Return the group, version, plural and kind that a model class implies, if it describes a whole object."""
    name = model_name(cls)
    # Some nested types have the name of a kind, such as a container's ResourceClaim.
    if name is None or name.type not in _GROUPS or "metadata" not in getattr(cls, "attribute_map", ()):
        return None
    group = "events.k8s.io" if name.prefix == "Events" else _GROUPS[name.type]
    if name.type == "Eviction" and name.version not in ("v1", "v1beta1"):
        group = "lifecycle.k8s.io"
    return Resource(group, name.version, _IRREGULAR_PLURALS.get(name.type) or plural_of(name.type.lower()), name.type)


def _is_pykube(value: object) -> bool:
    return "pykube.objects" in sys.modules and isinstance(value, sys.modules["pykube.objects"].APIObject)


@cached_by_type
def _library_class(cls: type) -> type | None:
    """Return the nearest base class that is a `kubernetes` model or pykube's base class, if any."""
    for base in cls.__mro__:
        if base.__module__.startswith(_PACKAGES):
            return base
        if (base.__module__, base.__name__) == ("pykube.objects", "APIObject"):
            return base
    return None


def go_fields(cls: type) -> Mapping[str, types.Field]:
    """Return the fields of a model's Go type by JSON name, or none if the class is no model or its type is unknown."""
    return types.struct_fields(_go_type(model_name(cls)))


def is_atomic(cls: type) -> bool:
    """Return whether server-side apply replaces a model's Go type as a whole, as it does a label selector."""
    return _go_type(model_name(cls)) in _atomic_types()


@functools.cache
def _go_type(name: ModelName | None) -> str:
    """Return the name of a model's Go type, or an empty string if it is unknown."""
    if name is None:
        return ""
    suffix = f".{name.version}.{name.type}"
    found = [known for known in types.names() if known.startswith(name.prefix.lower()) and known.endswith(suffix)]
    return found[0] if len(found) == 1 else ""


@functools.cache
def _atomic_types() -> frozenset[str]:
    # The table marks the fields that have such a type, not the type itself.
    fields = (field for name in types.names() for field in types.named(name).fields.values())
    return frozenset(field.type.removeprefix("[]") for field in fields if field.atomic)
