"""
Signatures: what a function asks for by the names of its parameters.

Takes a function and the role in which it was declared, gives what it wants to be passed and what is wrong
with it. Never calls it, and never imports a client library: those are recognised by name.

Annotations: what they are as objects, and which of them ask for a client of another library.

Takes the annotation of a parameter, as an object or as text. Never imports a client library: an author who annotates
with one has imported it, or wrote its name.

Typed arguments: parameters whose annotation is a model of the author's.

Takes a parameter's annotation and what the handler is for; gives how its value is read, or what is wrong. pydantic is
imported only to check a TypedDict.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import logging
import re
import types
import typing
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from opkit._core.crd.objects import Object, is_model
from opkit._registry.declarations.arguments import Group, names
from opkit._registry.declarations.binding import bound_names, keeps_default, parameters_of
from opkit._registry.predicates.expressions import FilterKind, FunctionFilter, function_name

# The class, where it lives, and how a person would write it.
_CLIENTS = {
    "kubernetes": ("ApiClient", "kubernetes.client.ApiClient"),
    "pykube": ("HTTPClient", "pykube.HTTPClient"),
}


def client_library(annotation: Any) -> tuple[str | None, str | None]:
    """
    Tell the client library that an evaluated annotation asks for, as (`"kubernetes"` or `"pykube"`, None).

    (None, None) when it asks for none; (None, what is wrong) when it names another part of such a library.
    """
    for choice in _choices(annotation):
        if isinstance(choice, str):
            library, name = _of_text(choice)
        elif inspect.isclass(choice):
            library, name = choice.__module__.partition(".")[0], choice.__name__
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
    An annotation as an object; as its text, if that can't be evaluated.

    `local` are the names of the function in which the annotated one stands, if it stands in one.
    """
    text = getattr(annotation, "__forward_arg__", annotation)
    if not isinstance(text, str):
        return annotation
    try:
        # The author's own expression, in the author's own module, as `inspect.signature(eval_str=True)` does.
        return eval(text, getattr(inspect.unwrap(function), "__globals__", {}), dict(local))
    except Exception:
        # Names imported for type checkers only, a docstring's prose, operators that a class lacks: annotations need
        # not run, and type checkers report those that don't. The name has to do.
        return text


def _choices(annotation: Any) -> list[Any]:
    """The parts of a union, or of text that looks like one; otherwise the annotation alone."""
    origin = typing.get_origin(annotation)
    if origin is typing.Annotated:
        return _choices(typing.get_args(annotation)[0])
    if origin in (typing.Union, types.UnionType):
        return list(typing.get_args(annotation))
    if isinstance(annotation, str):
        return [part.strip() for part in re.split(r"[|\[\],]", annotation)]
    return [annotation]


def _of_text(text: str) -> tuple[str, str]:
    """The library and the class that a dotted name stands for, as far as words can tell."""
    first, _, name = text.strip("'\"").rpartition(".")
    for library, (wanted, _) in _CLIENTS.items():
        if first.partition(".")[0] == library or name == wanted:
            return library, name
    return "", name


logger = logging.getLogger("opkit.operator")

_PARTS = ("spec", "status")

# Arguments that are a part of the object, but none that a model could describe.
_PLAIN = frozenset({"body", "meta", "labels", "annotations"})


@dataclasses.dataclass(frozen=True, slots=True)
class TypedArgument:
    """How the value of a parameter is read from the object."""

    parameter: str
    part: str
    """The part of the object that it receives; empty for the whole object."""
    type: Any
    """What it is read as. For the whole object, its class."""
    cls: type[Object] | None = None
    """The class that the part belongs to, if the resource was named by one."""
    may_lack: bool = False
    """Whether it receives `None` in place of what does not fit."""
    takes_none: bool = False
    """Whether the annotation allows for `None`."""


class Misfit(ValueError):
    """An annotation that can't be served; the text completes `handler() has the parameter 'x' `."""


def typed_argument(
    parameter: str, annotation: Any, cls: type[Object] | None, *, is_known: bool, is_lenient: bool
) -> TypedArgument | None:
    """
    Read the annotation of a parameter; None if it asks for no type of the author's.

    `cls` is the class by which the resource was named. `is_known` tells that the parameter is an argument of opkit's
    own. `is_lenient` tells that the function is also called for objects that don't fit. Raises `Misfit`.
    """
    wanted, has_none = _without_none(annotation)
    if cls is None and is_model(wanted) and issubclass(wanted, dict):
        # A TypedDict also describes the plain dict, which is passed wherever it cannot serve as a model.
        may_be_model = parameter in _PARTS and (has_none or not is_lenient)
        if not (may_be_model and _can_validate(parameter, wanted)):
            return None
    if isinstance(wanted, type) and issubclass(wanted, Object):
        if cls is not None and wanted is not cls:
            raise Misfit(f"annotated with {wanted.__name__}, but is called for objects of {cls.__name__}")
        found = TypedArgument(parameter, "", wanted, wanted, is_lenient, has_none)
    elif (part := _part(parameter, cls)) is not None and (cls is not None or is_model(wanted)):
        if cls is not None and not _is_for(wanted, cls, part):
            _refuse_other(wanted, cls, part)
            return None
        found = TypedArgument(parameter, part, wanted, cls, is_lenient or part == "status", has_none)
    elif is_model(wanted) and (parameter in _PLAIN or not is_known):
        raise Misfit(
            f"annotated with {wanted.__name__}; models are for 'spec' and 'status', an opkit.Object for the whole"
        )
    else:
        return None
    if is_lenient and not has_none:
        name = getattr(wanted, "__name__", str(wanted))
        raise Misfit(
            f"annotated with {name}: make it `{name} | None`, since it is also called for objects that don't fit, and"
            " receives None for them"
        )
    return found


def joined(found: Iterable[TypedArgument]) -> tuple[TypedArgument, ...]:
    """The same, where parts of an object that is given as a whole are the very ones that stand in it."""
    found = tuple(found)
    wholes = [one.type for one in found if not one.part]
    return tuple(
        dataclasses.replace(one, cls=next((cls for cls in wholes if _is_for(one.type, cls, one.part)), None))
        if one.part and one.cls is None
        else one
        for one in found
    )


def _can_validate(parameter: str, typed_dict: type) -> bool:
    """Return whether pydantic is installed and supports a TypedDict, and log a warning if not."""
    try:
        from opkit._core.crd.models import adapter

        adapter(typed_dict)
    except (ImportError, TypeError) as error:
        why = "install pydantic to validate it" if isinstance(error, ImportError) else error
        logger.warning("`%s: %s` receives the plain dict, without validation: %s", parameter, typed_dict.__name__, why)
        return False
    return True


def _part(parameter: str, cls: type[Object] | None) -> str | None:
    """The part of an object that a parameter is named after."""
    return parameter if parameter in _PARTS or (cls is not None and parameter in cls.__opkit_parts__) else None


def _is_for(wanted: Any, cls: type[Object], part: str) -> bool:
    """Whether an annotation is the one that the class has for this part."""
    if part not in cls.__opkit_parts__:
        return False
    try:
        return bool(wanted == _without_none(cls.__opkit_parts__[part].form)[0])
    except TypeError:
        return True  # its annotation can't be read, which is told where the class stands


def _refuse_other(wanted: Any, cls: type[Object], part: str) -> None:
    """Raise `Misfit` for a model that is not the one of the class; anything else means the plain dict."""
    if isinstance(wanted, str):
        raise Misfit(f"annotated with {wanted}, which is not defined when the handlers run: import it for them, too")
    if is_model(wanted):
        has = cls.__opkit_parts__.get(part)
        what = f"is {getattr(has.form, '__name__', has.form)}" if has is not None else "is not there"
        raise Misfit(f"annotated with {wanted.__name__}, but {part} {what} in {cls.__name__}")


def _without_none(annotation: Any) -> tuple[Any, bool]:
    """An annotation without its `| None`, and whether there was one."""
    if typing.get_origin(annotation) in (typing.Union, types.UnionType):
        others = [one for one in typing.get_args(annotation) if one is not type(None)]
        if len(others) == 1:
            return others[0], True
    return annotation, False


_EDGE_TRIGGERED = frozenset({"old", "new", "diff", "type"})

# What people who come from kopf or other frameworks try, and what they find instead.
_KNOWN_ELSEWHERE = {
    "param": "handlers take no custom parameters: use functools.partial, or a parameter with a default",
    "started": "'attempt' counts the attempts, and times can be kept in the status",
    "runtime": "'attempt' counts the attempts, and timeout= limits how long one takes",
    "dryrun": "opkit has no admission handlers, so there are no dry runs",
    "operation": "handlers get the current object, not an operation, and opkit has no admission handlers",
    "warnings": "opkit has no admission handlers",
    "userinfo": "opkit has no admission handlers",
    "sslpeer": "opkit has no admission handlers",
    "headers": "opkit has no admission handlers",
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

# How alike a name must be to a known one to be taken for a slip.
_ALIKE = 0.7

# Ends a chain of `__wrapped__` that leads back to itself.
_MAX_LAYERS = 100


@dataclasses.dataclass(frozen=True, slots=True)
class ObjectWords:
    """
    The words that mean an object of a declaration's resource; `shown` are those to tell a person.

    `cls` is the typed class that the resource was named by, if it was.
    """

    resource: str
    words: frozenset[str]
    shown: str
    cls: type[Object] | None = None

    def __contains__(self, name: str) -> bool:
        return name.lower().replace("_", "") in self.words


class Role(enum.Enum):
    """In what role a function was declared; the value is what problems call it."""

    RECONCILE = "reconcile handler"
    INVALID = "handler of objects that don't fit"
    FINALIZER = "finalizer"
    DELETE = "delete handler"
    SECONDARY = "mapper of secondary objects"
    POLL = "poll"
    POLL_EACH = "poll of each object"
    ACTIVITY = "startup, shutdown, login or probe handler"

    @property
    def known(self) -> frozenset[str]:
        """The names of arguments that are passed in this role."""
        return _KNOWN[self]

    @property
    def has_object(self) -> bool:
        """Whether there is an object that a parameter of another name could receive."""
        return self not in (Role.POLL, Role.ACTIVITY)

    @property
    def is_lenient(self) -> bool:
        """Whether it is also called for objects that do not fit their types: nothing may be held up by them."""
        return self is not Role.RECONCILE

    @property
    def has_clients(self) -> bool:
        """Whether a client of another library can be asked for: not before there is a connection, nor per event."""
        return self not in (Role.SECONDARY, Role.ACTIVITY)


_KNOWN = {
    Role.RECONCILE: names(Group.OBJECT, Group.OPERATOR, Group.RUN, Group.API),
    Role.INVALID: names(Group.OBJECT, Group.OPERATOR, Group.RUN, Group.API, Group.INVALID),
    Role.FINALIZER: names(Group.OBJECT, Group.OPERATOR, Group.RUN, Group.API),
    Role.DELETE: names(Group.OBJECT, Group.OPERATOR, Group.RUN, Group.API, Group.DELETE),
    Role.SECONDARY: names(Group.OBJECT, Group.OPERATOR),
    Role.POLL: names(Group.OPERATOR, Group.API),
    Role.POLL_EACH: names(Group.OBJECT, Group.OPERATOR, Group.API),
    Role.ACTIVITY: names(Group.OPERATOR),
}


@dataclasses.dataclass(frozen=True, slots=True)
class Signature:
    """What a function wants. With `problems`, each one sentence, the rest says as much as could be told."""

    is_async: bool = False
    arguments: frozenset[str] = frozenset()
    object_argument: str | None = None
    clients: tuple[tuple[str, str], ...] = ()
    typed: tuple[TypedArgument, ...] = ()
    takes_all: bool = False
    problems: tuple[str, ...] = ()


def read_signature(
    function: Any, role: Role, words: ObjectWords | None = None, local: Mapping[str, Any] = types.MappingProxyType({})
) -> Signature:
    """
    Read what a handler asks for, and find what is wrong with it.

    One required parameter of an unknown name receives the object. A warning is logged if the name looks like a mistake
    and is not one of the `words` for the object. `local` are the names of the enclosing function, if there is one.
    """
    if not callable(function):
        return Signature(problems=(f"{function!r} is not a function",))
    name = function_name(function)
    form = _form(function)
    problems = [f"{name}() is {form}; a {role.value} must be a plain or an async function"] if form else []
    # It is asked inside of the stream, where nothing may wait.
    if role is Role.SECONDARY and is_async(function):
        problems.append(f"{name}() is async; a {role.value} is called for each event and must be synchronous")
    parameters = parameters_of(function)
    if parameters is None:
        return Signature(problems=(*problems, f"the parameters of {name}() can't be read; wrap it in a def"))
    reading = _Reading(function, role, words, local)
    for parameter in parameters:
        reading.take(parameter)
    problems += reading.finish()
    return Signature(
        is_async=is_async(function),
        arguments=frozenset(reading.arguments),
        object_argument=reading.others[0] if reading.others and role.has_object else None,
        clients=tuple(reading.clients),
        typed=joined(reading.typed),
        takes_all=reading.takes_all,
        problems=tuple(problems),
    )


def filter_problems(part: FunctionFilter) -> list[str]:
    """What is wrong with a function that is to be a filter: each one sentence."""
    function, name = part.function, part.name
    call = {FilterKind.UPDATE: "(new, old)", FilterKind.DELETE: "(body) or (body, final_state_unknown)"}.get(
        part.kind, "(body)"
    )
    if wraps_async(function) or _form(function):
        what = "async" if wraps_async(function) else _form(function)
        return [f"the filter {name} is {what}; filters must be synchronous functions"]
    try:
        signature = inspect.signature(function)
    except (TypeError, ValueError):
        return []  # a builtin without a readable signature: calling it will tell
    counts = {FilterKind.UPDATE: (2,), FilterKind.DELETE: (1, 2)}.get(part.kind, (1,))
    if any(_binds(signature, count) for count in counts):
        return []
    return [f"the {part.kind} filter {name}{_shown(signature)} is called as {call}"]


def is_async(function: Any) -> bool:
    """Whether calling the function gives a coroutine."""
    plain = _plain(function)
    return inspect.iscoroutinefunction(plain) or inspect.iscoroutinefunction(type(plain).__call__)


def wraps_async(function: Any) -> bool:
    """Return whether a function is async, or is a decorator's wrapper around an async function."""
    return any(map(is_async, _layers(function)))


def _layers(function: Any) -> Iterator[Any]:
    """Yield a function and those inside it, through decorators, partials and callable objects."""
    for _ in range(_MAX_LAYERS):
        yield (function := _plain(function))
        if hasattr(function, "__wrapped__"):
            function = function.__wrapped__
        elif inspect.isfunction(call := type(function).__call__):
            function = call
        else:
            return


def _plain(function: Any) -> Any:
    """The function inside partials, static methods and bound methods."""
    while True:
        if isinstance(function, functools.partial):
            function = function.func
        elif isinstance(function, staticmethod) or inspect.ismethod(function):
            function = function.__func__
        else:
            return function


def source_of(function: Any) -> tuple[str, int] | None:
    """The file and the first line of a function, decorators included; None where there is no source."""
    plain = inspect.unwrap(_plain(function))
    code = getattr(plain, "__code__", None) or getattr(type(plain).__call__, "__code__", None)
    return (code.co_filename, code.co_firstlineno) if code is not None else None


def _form(function: Any) -> str | None:
    """What it is instead of a function, if its call would not run its body."""
    plain = _plain(function)
    if inspect.isclass(plain):
        return "a class"
    if inspect.isgeneratorfunction(plain) or inspect.isasyncgenfunction(plain):
        return "a generator"
    return None


class _Reading:
    """The reading of one signature, a parameter at a time."""

    def __init__(self, function: Any, role: Role, words: ObjectWords | None, local: Mapping[str, Any]) -> None:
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
            pass  # handlers are called by name: nothing will be in it
        elif parameter.name in self.bound:
            pass  # the user's value stays, whatever the name and the annotation are
        elif parameter.kind is parameter.POSITIONAL_ONLY:
            self._problem(f"has the positional-only parameter {parameter.name!r}; arguments are passed by name")
        elif not self._take_annotation(parameter):
            self._take_name(parameter)

    def _take_annotation(self, parameter: inspect.Parameter) -> bool:
        """Take a parameter by its annotation; whether that says what it wants."""
        if parameter.annotation is parameter.empty:
            return False
        annotation = evaluated(parameter.annotation, [*_layers(self.function)][-1], self.local)
        return self._take_client(parameter, annotation) or self._take_typed(parameter, annotation)

    def _take_typed(self, parameter: inspect.Parameter, annotation: Any) -> bool:
        if not self.role.has_object:
            return False
        is_known = parameter.name in self.role.known or parameter.default is not parameter.empty
        cls = self.words.cls if self.words is not None else None
        try:
            found = typed_argument(parameter.name, annotation, cls, is_known=is_known, is_lenient=self.role.is_lenient)
        except Misfit as error:
            self._problem(f"has the parameter {parameter.name!r} {error}")
            return True
        if found is not None:
            self.typed.append(found)
        return found is not None

    def _take_client(self, parameter: inspect.Parameter, annotation: Any) -> bool:
        library, problem = client_library(annotation)
        if problem:
            self._problem(f"has the parameter {parameter.name!r} annotated with {problem}")
        elif library and not self.role.has_clients:
            self._problem(f"asks for a {library} client, which is not available to a {self.role.value}")
        elif library:
            self.clients.append((parameter.name, library))
        return bool(library or problem)

    def _take_name(self, parameter: inspect.Parameter) -> None:
        name, optional = parameter.name, parameter.default is not parameter.empty
        if name in self.role.known and not keeps_default(parameter):
            self.arguments.append(name)
        elif name in _EDGE_TRIGGERED and self.role is not Role.ACTIVITY:
            self._problem(
                f"asks for {name!r}, but reconciliation is level-triggered: it is called with the object as"
                " it is now, whatever happened, and must not depend on what has changed; to run only on certain"
                " changes, use @opkit.filter.update"
            )
        # A default says that the function can do without.
        elif optional:
            pass  # the author's own: left to its default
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
        import difflib  # few handlers need it

        # With another first letter it is more likely another word: `item` is not a misspelled `term`.
        candidates = sorted(known for known in self.role.known if known[0] == name[0].lower())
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

    def _check_object_name(self, name: str, words: ObjectWords) -> None:
        """Warn about a parameter that receives the object, but is probably meant for something else."""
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
        return f"the available arguments are {' '.join(sorted(self.role.known))}"

    def _problem(self, text: str) -> None:
        self.problems.append(f"{self.name}() {text}")


def _listed(names: list[str]) -> str:
    return " and ".join(repr(name) for name in names)


def _binds(signature: inspect.Signature, count: int) -> bool:
    try:
        signature.bind(*[None] * count)
    except TypeError:
        return False
    return True


def _shown(signature: inspect.Signature) -> str:
    return f"({', '.join(signature.parameters)})"
