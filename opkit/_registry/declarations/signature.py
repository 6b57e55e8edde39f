"""
Inspect handler signatures to find the arguments, typed models and clients that they request.

Handlers are never called here. Client libraries are recognized by name without being imported, and pydantic is imported
only to check a TypedDict.
"""

import copy
import dataclasses
import enum
import functools
import inspect
import re
import traceback
import types
import typing
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any
lazy import difflib

import msgspec

from opkit._core.signatures import signature_of
from opkit._crd.library_objects import is_typed_model, model_name, model_resource, version_problem
from opkit._crd.model_types import without_aliases
from opkit._crd.objects import Object, is_model
from opkit._logging import get_logger
from opkit._registry.declarations.arguments import ARGUMENTS, ArgumentGroup, names
from opkit._registry.declarations.binding import bound_names, parameters_of
from opkit._registry.predicates.expressions import FilterKind, FunctionFilter, function_name

# The client class of each library: its name and its full import path.
_CLIENTS = {
    "kubernetes": ("ApiClient", "kubernetes.client.ApiClient"),
    "kubernetes.aio": ("ApiClient", "kubernetes.aio.client.ApiClient"),
    "kubernetes_asyncio": ("ApiClient", "kubernetes_asyncio.client.ApiClient"),
    "pykube": ("HTTPClient", "pykube.HTTPClient"),
}
_ASYNC_CLIENTS = ("kubernetes.aio", "kubernetes_asyncio")


def client_library(annotation: Any) -> tuple[str | None, str | None]:
    """
    Return the client library that a parameter's annotation requests and an error message; either may be `None`.

    The library is `"kubernetes"`, `"kubernetes.aio"`, `"kubernetes_asyncio"` or `"pykube"`. Naming any class of these
    libraries other than the client class or a model is an error.
    """
    for choice in _union_members(annotation):
        if isinstance(choice, str):
            library, name = _client_from_string(choice)
        elif inspect.isclass(choice):
            if model_name(choice) is not None:
                continue  # describes the object
            library, name = _library_of(choice.__module__), choice.__name__
        else:
            continue
        if library in _CLIENTS:
            wanted, written = _CLIENTS[library]
            if name == wanted:
                return library, None
            return None, f"{library}'s {name}; the available client is {written}"
    return None, None


def evaluated(annotation: Any, function: Any, local: Mapping[str, Any]) -> Any:
    """
    Evaluate a string annotation and `type` aliases. What can't be evaluated is returned as a string.

    `local` holds the variables of the enclosing function, if any.
    """
    annotation = without_aliases(annotation)
    text = getattr(annotation, "__forward_arg__", annotation)
    if not isinstance(text, str):
        return annotation
    try:
        # Evaluate in the user's module, as `inspect.signature(eval_str=True)` does.
        return without_aliases(eval(text, getattr(inspect.unwrap(function), "__globals__", {}), dict(local)))
    except Exception as error:
        if _comes_from_a_module(error):
            raise
        # Annotations need not be valid at runtime, for example with imports under TYPE_CHECKING. Fall back to the name.
        return text


def _comes_from_a_module(error: Exception) -> bool:
    """Return whether a lazily imported module exists, but has failed. Its model must not be taken for a dict."""
    if isinstance(error, SyntaxError):
        return error.filename != "<string>"
    codes = [frame.f_code for frame, _ in traceback.walk_tb(error.__traceback__)]
    return any(code.co_name == "<module>" and code.co_filename != "<string>" for code in codes)


def alternatives(annotation: Any, function: Any, local: Mapping[str, Any], depth: int = 0) -> list[Any]:
    """Return the types that an annotation of a function allows, looking through strings, aliases and unions."""
    annotation = without_aliases(annotation)
    origin = typing.get_origin(annotation)
    if isinstance(annotation, str | typing.ForwardRef):
        inner = [evaluated(annotation, [*_layers(function)][-1] if function is not None else None, local)]
    elif origin is typing.Union:
        inner = list(typing.get_args(annotation))
    elif origin is typing.Annotated:
        inner = [typing.get_args(annotation)[0]]
    else:
        return [annotation]
    if inner == [annotation] or depth == _MAX_NESTING:
        return [annotation]
    return [found for member in inner for found in alternatives(member, function, local, depth + 1)]


def _union_members(annotation: Any) -> list[Any]:
    """Return the members of a union annotation, even if it is written as a string, or else the annotation itself."""
    origin = typing.get_origin(annotation)
    if origin is typing.Annotated:
        return _union_members(typing.get_args(annotation)[0])
    if origin is typing.Union:
        return list(typing.get_args(annotation))
    if isinstance(annotation, str):
        return [part.strip() for part in re.split(r"[|\[\],]", annotation)]
    return [annotation]


def _library_of(module: str) -> str:
    return "kubernetes.aio" if f"{module}.".startswith("kubernetes.aio.") else module.partition(".")[0]


def _client_from_string(text: str) -> tuple[str, str]:
    """Guess the client library and the class name from a string annotation such as `pykube.HTTPClient`."""
    first, _, name = text.strip("'\"").rpartition(".")
    if (package := _library_of(first)) in _CLIENTS:
        return package, name
    return next((library for library, (wanted, _) in _CLIENTS.items() if name == wanted), ""), name


logger = get_logger("opkit.operator")

_PARTS = ("spec", "status")

# Object arguments that can't be annotated with a model.
_PLAIN = frozenset({"body", "meta", "labels", "annotations"})


@dataclasses.dataclass(frozen=True, slots=True)
class TypedArgument:
    """Describe a handler parameter that receives the object, or a field such as `spec`, as a validated model."""

    parameter: str
    part: str
    """The object's top-level field that the parameter receives, such as `spec`; empty for the whole object."""
    type: Any
    """The model class that the parameter's value is validated against."""
    cls: type[Object] | None = None
    """The `opkit.Object` subclass that declares the field, if known."""
    is_none_if_invalid: bool = False
    """Whether the handler parameter receives `None` if the object fails validation."""
    takes_none: bool = False
    """Whether the handler parameter's annotation allows `None`."""

    @property
    def is_kubernetes_object(self) -> bool:
        """Return whether the parameter receives the whole object as a model of the `kubernetes` client."""
        return not self.part and self.cls is None


class AnnotationError(ValueError):
    """Report an unsupported annotation on a handler parameter. The message follows the handler and parameter names."""


def typed_argument(
    parameter: str, annotation: Any, cls: type[Object] | None, *, is_known: bool, role: HandlerRole
) -> TypedArgument | None:
    """
    Return how to fill a handler parameter that is annotated with a model, or `None` for other annotations.

    `cls` is the `opkit.Object` subclass that names the resource, if any. `is_known` means that the parameter is a
    built-in argument or has a default. Raises `AnnotationError` for an unsupported annotation.
    """
    is_lenient = role.is_lenient
    wanted, has_none = _without_none(annotation)
    if cls is None and _describes_plain_dict(parameter, wanted, gets_invalid=is_lenient and not has_none):
        return None
    if isinstance(wanted, type) and model_name(wanted) is not None:
        _check_library_version(wanted)
        if is_typed_model(wanted) and _part(parameter, cls) is None:
            return _kubernetes_argument(parameter, wanted, has_none, role)
    found = _model_argument(parameter, wanted, has_none, cls, is_known=is_known, role=role)
    if found is not None and is_lenient and not has_none:
        name = getattr(wanted, "__name__", str(wanted))
        raise AnnotationError(
            f"annotated with {name}: make it `{name} | None`, because it receives None for objects that fail validation"
        )
    return found


def _describes_plain_dict(parameter: str, wanted: Any, *, gets_invalid: bool) -> bool:
    """
    Return whether an annotation is a TypedDict that can't serve as a model, and so describes the plain dict.

    `gets_invalid` means that the parameter is also filled for invalid objects, and does not allow `None`.
    """
    if not (is_model(wanted) and issubclass(wanted, dict)):
        return False
    return parameter not in _PARTS or gets_invalid or not _can_validate(parameter, wanted)


def _check_library_version(wanted: type) -> None:
    """Raise `AnnotationError` for a model of a client that opkit can't read objects into."""
    if problem := version_problem(wanted):
        raise AnnotationError(f"annotated with {wanted.__name__}: {problem}")


def _model_argument(
    parameter: str, wanted: Any, has_none: bool, cls: type[Object] | None, *, is_known: bool, role: HandlerRole
) -> TypedArgument | None:
    """Return how to fill a parameter with an `opkit.Object` or the model of one of its fields, if it asks for that."""
    if isinstance(wanted, type) and issubclass(wanted, Object):
        _check_object_class(wanted, cls)
        return TypedArgument(parameter, "", wanted, wanted, role.is_lenient, has_none)
    if (part := _part(parameter, cls)) is not None and (cls is not None or is_model(wanted)):
        if cls is not None and not _matches_field(wanted, cls, part):
            _reject_other_model(wanted, cls, part)
            return None
        is_none_if_invalid = role.is_lenient or (part == "status" and role.is_webhook)
        return TypedArgument(parameter, part, wanted, cls, is_none_if_invalid, has_none)
    if is_model(wanted) and (parameter in _PLAIN or not is_known):
        raise AnnotationError(
            f"annotated with {wanted.__name__}; use a model for 'spec' or 'status', and an opkit.Object "
            "for the whole object"
        )
    return None


def _check_object_class(wanted: type[Object], cls: type[Object] | None) -> None:
    """Raise `AnnotationError` unless an `opkit.Object` subclass names the handler's resource."""
    if cls is not None and wanted is not cls:
        raise AnnotationError(f"annotated with {wanted.__name__}, but is called for objects of {cls.__name__}")
    if wanted is Object:
        raise AnnotationError(
            "annotated with opkit.Object, which names no resource: use a subclass that is decorated with "
            "@opkit.resource(...), or opkit.Body for a dict"
        )
    if not vars(wanted).get("__opkit_resource__"):
        raise AnnotationError(
            f"annotated with {wanted.__name__}, which names no resource: decorate the class with "
            "@opkit.resource(...), or use opkit.Body for a dict"
        )


def _kubernetes_argument(parameter: str, model: type, takes_none: bool, role: HandlerRole) -> TypedArgument:
    """Return how to fill a parameter with the whole object as a `kubernetes` model, which fits any stored object."""
    try:
        model_resource(model)
    except TypeError as error:
        raise AnnotationError(f"annotated with a class that can't receive the object: {error}") from None
    return TypedArgument(parameter, "", model, None, role.is_lenient and takes_none, takes_none)


def link_to_object_class(found: Iterable[TypedArgument]) -> tuple[TypedArgument, ...]:
    """Let typed `spec` and `status` parameters share their values with an `opkit.Object` parameter."""
    found = tuple(found)
    wholes = [one.cls for one in found if not one.part and one.cls is not None]
    return tuple(
        copy.replace(one, cls=next((cls for cls in wholes if _matches_field(one.type, cls, one.part)), None))
        if one.part and one.cls is None
        else one
        for one in found
    )


def _can_validate(parameter: str, typed_dict: type) -> bool:
    """Return whether pydantic is installed and supports a TypedDict, and log a warning if not."""
    try:
        from opkit._crd.models import adapter

        adapter(typed_dict)
    except (ImportError, TypeError) as error:
        why = "install pydantic to validate the parameter" if isinstance(error, ImportError) else error
        logger.warning("`%s: %s` receives the plain dict, without validation: %s", parameter, typed_dict.__name__, why)
        return False
    return True


def _part(parameter: str, cls: type[Object] | None) -> str | None:
    """Return the object's top-level field, such as `spec`, that a handler parameter is named after, or `None`."""
    return parameter if parameter in _PARTS or (cls is not None and parameter in cls.__opkit_parts__) else None


def _matches_field(wanted: Any, cls: type[Object], part: str) -> bool:
    """Return whether a parameter's annotation equals that of the field `part` in the `opkit.Object` subclass."""
    if part not in cls.__opkit_parts__:
        return False
    try:
        return bool(wanted == _without_none(cls.__opkit_parts__[part].form)[0])
    except TypeError:
        return True  # the invalid annotation is reported at the class


def _reject_other_model(wanted: Any, cls: type[Object], part: str) -> None:
    """
    Raise `AnnotationError` if a parameter's model differs from the model of that field in the `opkit.Object` subclass.

    An annotation that is not a model is allowed, and receives the plain dict.
    """
    if isinstance(wanted, str):
        raise AnnotationError(
            f"annotated with {wanted}, which is not defined at runtime: import it outside of `if TYPE_CHECKING`"
        )
    if is_model(wanted):
        has = cls.__opkit_parts__.get(part)
        what = f"is {getattr(has.form, '__name__', has.form)}" if has is not None else "is not defined"
        raise AnnotationError(f"annotated with {wanted.__name__}, but {part} {what} in {cls.__name__}")


def _without_none(annotation: Any) -> tuple[Any, bool]:
    """Remove `| None` from an annotation, and return the rest and whether it was present."""
    if typing.get_origin(annotation) is typing.Union:
        others = [one for one in typing.get_args(annotation) if one is not type(None)]
        if len(others) == 1:
            return others[0], True
    return annotation, False


_EDGE_TRIGGERED = frozenset({"old", "new", "diff", "type"})

# Argument names from kopf and other frameworks, with a hint for each.
_KNOWN_ELSEWHERE = {
    "param": "handlers take no custom parameters: use functools.partial, or a parameter with a default",
    "started": "opkit passes no start time: use 'attempt' to count attempts, or store the time in the status",
    "runtime": "opkit passes no elapsed time: use 'attempt' to count attempts, or timeout= to limit their duration",
    "dryrun": "admission webhooks have 'dry_run'",
    "operation": "only admission webhooks have it; other handlers get the current object, not an operation",
    "warnings": "admission webhooks have 'warn', a function",
    "userinfo": "admission webhooks have 'user'",
    "sslpeer": "opkit passes no details of a webhook's connection",
    "headers": "opkit passes no details of a webhook's connection",
    "stopped": "did you mean 'stopping'?",
    "indexes": "opkit has no indices: use 'cluster' to read other objects",
    "indices": "opkit has no indices: use 'cluster' to read other objects",
    "index": "opkit has no indices: use 'cluster' to read other objects",
    "finalizers": "they are in 'meta'",
    "generation": "it is in 'meta'",
    "group": "it is in 'resource'",
    "version": "it is in 'resource'",
    "plural": "it is in 'resource'",
    "kind": "it is in 'resource'",
    "client": "did you mean 'cluster'?",
    "api": "did you mean 'cluster'?",
    "log": "did you mean 'logger'?",
    "metadata": "did you mean 'meta'?",
}

# The parameter names that, in a webhook, must not receive the object.
_NOT_THE_OBJECT = {*names(*ArgumentGroup), "diff", "dryrun", "warnings", "userinfo", "sslpeer", "headers"} - {"old"}

# The minimum similarity for treating a name as a typo of a known argument.
_ALIKE = 0.7

# Guards against cycles of `__wrapped__`.
_MAX_LAYERS = 100

# Guards against recursive type aliases.
_MAX_NESTING = 8


class Chooser(typing.Protocol):
    """Choose the member of a union that describes a handler's resource. `ModelChooser` implements this."""

    def choose(self, function: str, parameter: str, members: Sequence[Any], part: str = "") -> Any: ...


class ObjectNames(msgspec.Struct, frozen=True):
    """
    List the parameter names that plausibly mean the handled object, such as `webapp` for `webapps`.

    `shown` is the name to suggest in messages. `cls` is the `opkit.Object` subclass that names the resource, if any.
    """

    resource: str
    words: frozenset[str]
    shown: str
    cls: type[Object] | None = None

    def __contains__(self, name: str) -> bool:
        return name.lower().replace("_", "") in self.words


class HandlerRole(enum.Enum):
    """Enumerate the types of handlers, such as reconcile and finalizer. The value is used in error messages."""

    RECONCILE = "reconcile handler"
    INVALID = "handler for invalid objects"
    FINALIZER = "finalizer"
    DELETE = "delete handler"
    SECONDARY = "mapper of secondary objects"
    REFERENCES = "references function"
    POLL = "poll"
    POLL_EACH = "per-object poll"
    POLL_OF_WILDCARD = "poll of an API group"
    TASK = "task"
    ACTIVITY = "startup, shutdown, login or probe handler"
    VALIDATE = "validating webhook"
    MUTATE = "mutating webhook"
    CONVERT = "conversion function"

    @property
    def is_webhook(self) -> bool:
        """Return whether this type of handler is called by the API server."""
        return self in (HandlerRole.VALIDATE, HandlerRole.MUTATE, HandlerRole.CONVERT)

    @property
    def known(self) -> frozenset[str]:
        """Return the names of the arguments that this type of handler can request."""
        return _KNOWN[self]

    @property
    def has_object(self) -> bool:
        return "body" in self.known

    @property
    def is_lenient(self) -> bool:
        """Return whether this type of handler is also called for objects that fail validation against its models."""
        return self not in (HandlerRole.RECONCILE, HandlerRole.REFERENCES) and not self.is_webhook

    @property
    def has_clients(self) -> bool:
        """Return whether this type of handler can request the client of a library such as `kubernetes`."""
        return self not in (HandlerRole.SECONDARY, HandlerRole.REFERENCES, HandlerRole.ACTIVITY, HandlerRole.CONVERT)


_WEBHOOK = names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR)
_RUN = names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR, ArgumentGroup.RUN, ArgumentGroup.API)

_KNOWN = {
    HandlerRole.VALIDATE: _WEBHOOK | names(ArgumentGroup.ADMISSION) | {"cluster"},
    HandlerRole.MUTATE: _WEBHOOK | names(ArgumentGroup.ADMISSION) | {"cluster", "patch"},
    HandlerRole.CONVERT: _WEBHOOK,
    HandlerRole.RECONCILE: _RUN | names(ArgumentGroup.EXTERNAL),
    HandlerRole.INVALID: _RUN | names(ArgumentGroup.EXTERNAL, ArgumentGroup.INVALID),
    HandlerRole.FINALIZER: _RUN | names(ArgumentGroup.EXTERNAL),
    HandlerRole.DELETE: _RUN | names(ArgumentGroup.DELETE),
    HandlerRole.SECONDARY: names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR),
    HandlerRole.REFERENCES: names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR),
    HandlerRole.POLL: names(ArgumentGroup.OPERATOR, ArgumentGroup.API),
    HandlerRole.POLL_EACH: names(ArgumentGroup.OBJECT, ArgumentGroup.OPERATOR, ArgumentGroup.API),
    HandlerRole.POLL_OF_WILDCARD: names(ArgumentGroup.OPERATOR, ArgumentGroup.API) | {"resource"},
    HandlerRole.TASK: names(ArgumentGroup.OPERATOR, ArgumentGroup.API) | {"fencing_token", "trigger"},
    HandlerRole.ACTIVITY: names(ArgumentGroup.OPERATOR),
}


class Signature(msgspec.Struct, frozen=True):
    """Describe the arguments that a handler requests. If there are `problems`, the other fields may be incomplete."""

    is_async: bool = False
    arguments: frozenset[str] = frozenset()
    object_argument: str | None = None
    clients: tuple[tuple[str, str], ...] = ()
    typed: tuple[TypedArgument, ...] = ()
    takes_all: bool = False
    problems: tuple[str, ...] = ()


def read_signature(
    function: Any,
    role: HandlerRole,
    words: ObjectNames | None = None,
    local: Mapping[str, Any] = frozendict(),
    chooser: Chooser | None = None,
) -> Signature:
    """
    Inspect a handler's signature and collect its problems.

    One required parameter with an unknown name receives the object. A warning is logged if that name looks like a
    mistake and is not one of the resource's names in `words`. `local` holds the variables of the enclosing function, if
    any.
    """
    if not callable(function):
        return Signature(problems=(f"{function!r} is not a function",))
    name = function_name(function)
    form = _unsupported_kind(function)
    problems = [f"{name}() is {form}; a {role.value} must be a plain or an async function"] if form else []
    # These are called inside the watch loop, which must not wait.
    if role in (HandlerRole.SECONDARY, HandlerRole.REFERENCES) and is_async(function):
        problems.append(f"{name}() is async; a {role.value} is called for each event and must be synchronous")
    parameters = parameters_of(function)
    if parameters is None:
        return Signature(
            problems=(
                *problems,
                f"the parameters of {name}() can't be inspected; wrap it in a function that has explicit parameters",
            )
        )
    reading = _SignatureReader(function, role, words, local, chooser)
    for parameter in parameters:
        reading.take(parameter)
    problems += reading.finish()
    return Signature(
        is_async=is_async(function),
        arguments=frozenset(reading.arguments),
        object_argument=reading.others[0] if reading.others and role.has_object else None,
        clients=tuple(reading.clients),
        typed=link_to_object_class(reading.typed),
        takes_all=reading.takes_all,
        problems=tuple(problems),
    )


def filter_problems(part: FunctionFilter) -> list[str]:
    function, name = part.function, part.name
    call = {FilterKind.UPDATE: "(new, old)", FilterKind.DELETE: "(body) or (body, final_state_unknown)"}.get(
        part.kind, "(body)"
    )
    if wraps_async(function) or _unsupported_kind(function):
        what = "async" if wraps_async(function) else _unsupported_kind(function)
        return [f"the filter {name} is {what}; filters must be synchronous functions"]
    try:
        signature = signature_of(function)
    except TypeError, ValueError:
        return []  # a builtin without a signature; errors appear when it is called
    counts = {FilterKind.UPDATE: (2,), FilterKind.DELETE: (1, 2)}.get(part.kind, (1,))
    if any(_binds(signature, count) for count in counts):
        return []
    return [f"the {part.kind} filter {name}({', '.join(signature.parameters)}) is called as {call}"]


def is_async(function: Any) -> bool:
    plain = _unwrap(function)
    return inspect.iscoroutinefunction(plain) or inspect.iscoroutinefunction(type(plain).__call__)


def wraps_async(function: Any) -> bool:
    """Return whether a function is async, or is a decorator's wrapper around an async function."""
    return any(map(is_async, _layers(function)))


def _layers(function: Any) -> Iterator[Any]:
    """Yield a function and each function that it wraps, through decorators, partials and callable objects."""
    for _ in range(_MAX_LAYERS):
        yield (function := _unwrap(function))
        if hasattr(function, "__wrapped__"):
            function = function.__wrapped__
        elif inspect.isfunction(call := type(function).__call__):
            function = call
        else:
            return


def _unwrap(function: Any) -> Any:
    """Unwrap partials, static methods and bound methods."""
    while True:
        if isinstance(function, functools.partial):
            function = function.func
        elif isinstance(function, staticmethod) or inspect.ismethod(function):
            function = function.__func__
        else:
            return function


def source_of(function: Any) -> tuple[str, int] | None:
    """Return a function's file and first line, including decorators, or `None` if it has no source."""
    plain = inspect.unwrap(_unwrap(function))
    code = getattr(plain, "__code__", None) or getattr(type(plain).__call__, "__code__", None)
    return (code.co_filename, code.co_firstlineno) if code is not None else None


def _unsupported_kind(function: Any) -> str | None:
    """Return `"a class"` or `"a generator"` for a callable that is one, or `None` for an ordinary function."""
    plain = _unwrap(function)
    if inspect.isclass(plain):
        return "a class"
    if inspect.isgeneratorfunction(plain) or inspect.isasyncgenfunction(plain):
        return "a generator"
    return None


class _SignatureReader:
    """Inspect a handler's parameters one at a time, collecting the requested arguments and any problems."""

    def __init__(
        self,
        function: Any,
        role: HandlerRole,
        words: ObjectNames | None,
        local: Mapping[str, Any],
        chooser: Chooser | None,
    ) -> None:
        self.chooser = chooser
        self.function = function
        self.words = words
        self.local = local
        self.name = function_name(function)
        self.role = role
        self.bound = bound_names(function)
        self.arguments: list[str] = []
        self.clients: list[tuple[str, str]] = []
        self.typed: list[TypedArgument] = []
        self.others: list[str] = []
        self.takes_all = False
        self.problems: list[str] = []

    def take(self, parameter: inspect.Parameter) -> None:
        if parameter.kind is parameter.VAR_KEYWORD:
            self.takes_all = True
        elif parameter.kind is parameter.VAR_POSITIONAL:
            pass  # stays empty, because handlers are called with keyword arguments
        elif parameter.name in self.bound:
            pass  # a value bound by the user always takes precedence
        elif parameter.kind is parameter.POSITIONAL_ONLY:
            self._problem(f"has the positional-only parameter {parameter.name!r}; arguments are passed by name")
        elif not self._take_annotation(parameter):
            self._take_name(parameter)

    def _take_annotation(self, parameter: inspect.Parameter) -> bool:
        """Record a parameter that is annotated with a model or a client class, and return whether it is one."""
        if parameter.annotation is parameter.empty:
            return False
        annotation = evaluated(parameter.annotation, [*_layers(self.function)][-1], self.local)
        return (
            self._take_client(parameter, annotation)
            or self._take_typed(parameter, annotation)
            or self._take_union(parameter, annotation)
        )

    def _take_union(self, parameter: inspect.Parameter, annotation: Any) -> bool:
        """Record the resource's model among those of a parameter, and return whether there is one."""
        name = parameter.name
        part = _part(name, self.words.cls if self.words is not None else None) or ""
        is_known = name in self.role.known
        takes_object = name in ("body", "old", *_PARTS) if is_known else parameter.default is parameter.empty
        if self.chooser is None or not self.role.has_object or not takes_object:
            return False
        members = alternatives(annotation, self.function, self.local)
        if (model := self.chooser.choose(self.name, name, members, part)) is None:
            return False
        return self._take_typed(parameter, model | None if types.NoneType in members else model)

    def _take_typed(self, parameter: inspect.Parameter, annotation: Any) -> bool:
        if not self.role.has_object:
            return False
        is_known = parameter.name in self.role.known or parameter.default is not parameter.empty
        cls = self.words.cls if self.words is not None else None
        try:
            found = typed_argument(parameter.name, annotation, cls, is_known=is_known, role=self.role)
        except AnnotationError as error:
            self._problem(f"has the parameter {parameter.name!r} {error}")
            return True
        if found is not None and parameter.name == "old" and "old" in self.role.known and not found.takes_none:
            self._problem(
                f"has the parameter 'old' annotated with {found.type.__name__}: add `| None`, because it receives None "
                "for a create, and for a stored object that fails validation"
            )
        if found is not None:
            self.typed.append(found)
        return found is not None

    def _take_client(self, parameter: inspect.Parameter, annotation: Any) -> bool:
        library, problem = client_library(annotation)
        if problem:
            self._problem(f"has the parameter {parameter.name!r} annotated with {problem}")
        elif library and not self.role.has_clients:
            self._problem(f"asks for a {library} client, which is not available to a {self.role.value}")
        elif library in _ASYNC_CLIENTS and not is_async(self.function):
            self._problem(
                f"asks for a {library} client, but is not async; define it with `async def`, or ask for "
                "kubernetes.client.ApiClient"
            )
        elif library:
            self.clients.append((parameter.name, library))
        return bool(library or problem)

    def _take_name(self, parameter: inspect.Parameter) -> None:
        name, optional = parameter.name, parameter.default is not parameter.empty
        if name in self.role.known:
            self.arguments.append(name)
        elif name == "external" and not optional:
            self._problem(f"asks for 'external', which a {self.role.value} does not have; use it in a finalizer")
        elif self.role is HandlerRole.VALIDATE and name == "patch":
            self._problem("asks for 'patch', but a validating webhook can't change the object; use @opkit.mutate")
        elif self.role.is_webhook and name in _NOT_THE_OBJECT and not optional:
            self._problem(f"asks for {name!r}, which is not available to a {self.role.value}; {self._known()}")
        elif self.role.is_webhook and name in ("old", "new"):
            self.others += [] if optional else [name]
        elif name in _EDGE_TRIGGERED and self.role is not HandlerRole.ACTIVITY:
            self._problem(
                f"asks for {name!r}, but reconciliation is level-triggered: a handler gets the current "
                "object and must not depend on what has changed; to run only on certain changes, use "
                "@opkit.filter.update"
            )
        elif optional:
            pass  # the user's own parameter keeps its default
        elif name == "reason" and self.role.has_object:
            self._problem("asks for 'reason', which only delete handlers have")
        elif name in ("self", "cls") and self.role.has_object:
            self._problem(
                f"takes {name!r}: decorate a function, a static method or the method of an instance,"
                " as in opkit.reconcile(...)(instance.method)"
            )
        else:
            self.others.append(name)

    def _advice(self, name: str) -> str | None:
        """Suggest a fix for a parameter name that looks like a mistake."""
        if self.words is None or name in self.words:
            return None
        if name in _KNOWN_ELSEWHERE:
            return _KNOWN_ELSEWHERE[name]
        # Require the same first letter: `match` is not a misspelled `patch`.
        candidates = sorted(known for known in self.role.known & ARGUMENTS.keys() if known[0] == name[0].lower())
        close = difflib.get_close_matches(name.lower(), candidates, n=1, cutoff=_ALIKE)
        return f"did you mean {close[0]!r}?" if close else None

    def finish(self) -> list[str]:
        if self.others and not self.role.has_object:
            self._problem(f"asks for {_listed(self.others)}, which is not available here; {self._known()}")
        elif len(self.others) > 1:
            hints = [f"for {name!r}, {advice}" for name in self.others if (advice := self._advice(name))]
            self._problem(
                f"asks for {_listed(self.others)}, but only one parameter may receive the object under a"
                f" custom name; {'; '.join(hints) or self._known()}"
            )
        elif self.others and self.words is not None:
            self._check_object_name(self.others[0], self.words)
        return self.problems

    def _check_object_name(self, name: str, words: ObjectNames) -> None:
        """Warn if a parameter would receive the Kubernetes object although its name suggests another purpose."""
        if name in words:
            return
        advice = self._advice(name)
        if advice or "body" in self.arguments or any(not one.part for one in self.typed):
            logger.warning(
                "%s() receives the %s object as %r. If that is intended, name the parameter 'body' or %r; otherwise %s",
                self.name,
                words.resource,
                name,
                words.shown,
                advice or self._known(),
            )

    def _known(self) -> str:
        return f"the available arguments are {' '.join(sorted(self.role.known & ARGUMENTS.keys()))}"

    def _problem(self, text: str) -> None:
        self.problems.append(f"{self.name}() {text}")


def _listed(names: list[str]) -> str:
    return " and ".join(repr(name) for name in names)


def takes_one_argument(function: Any) -> bool:
    """Return whether a function can be called with one positional argument, or has no readable signature."""
    return (parameters := parameters_of(function)) is None or _binds(inspect.Signature(parameters), 1)


def _binds(signature: inspect.Signature, count: int) -> bool:
    try:
        signature.bind(*[None] * count)
    except TypeError:
        return False
    return True
