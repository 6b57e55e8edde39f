"""Define event filters that compose with `&`, `|` and `~`, and report which operand accepted or rejected an event."""

import abc
import copy
import dataclasses
import enum
import functools
import inspect
import os
from collections.abc import Callable, Iterator
from typing import Any

from opkit._core.signatures import signature_of


class FilterKind(enum.StrEnum):
    """
    Name the watch events that a filter applies to. The arguments of the filter function depend on them.

    ```python
    paused = opkit.filter.generic(lambda body: body.spec.get("paused", False))
    assert paused.kind is opkit.filter.FilterKind.GENERIC
    ```
    """

    ADD = "add"
    """A filter for added objects, called with `(body)`."""

    UPDATE = "update"
    """A filter for updated objects, called with `(new, old)`."""

    DELETE = "delete"
    """A filter for deleted objects, called with `(body)` or `(body, final_state_unknown)`."""

    GENERIC = "generic"
    """A filter for all events, called with `(body)`, which for an update is the new body."""


@dataclasses.dataclass(unsafe_hash=True, slots=True)
class FilterDecision:
    """
    Describe the result of a filter and the part of the expression that decided it.

    `by` is the smallest subexpression that explains the result: the rejecting operand of `a & b`, the accepting operand
    of `a | b`, or else the whole expression. If `error` is set, `by` is the function that raised it and the event is
    accepted, because an extra reconcile is safer than a missed one.

    ```python
    public = opkit.filter.generic(lambda body: body.spec.get("public", False))
    decision = public.decide(opkit.Body(spec={}))
    assert not decision.accepted and decision.by is public
    ```
    """

    accepted: bool
    by: Filter
    error: BaseException | None = None


class Filter(abc.ABC):
    """
    Decide whether an event triggers a reconcile.

    Create filters with the decorators in `opkit.filter`, and combine them with `&`, `|` and `~`. Calling a filter is
    the same as calling `accepts`, so tests can call a decorated function directly.

    ```python
    @opkit.filter.generic
    def paused(body):
        return body.spec.get("paused", False)


    active = ~paused
    assert active(opkit.Body(spec={"paused": False}))
    ```
    """

    __slots__ = ("kind",)

    def __init__(self, kind: FilterKind) -> None:
        self.kind = kind

    @abc.abstractmethod
    def accepts(self, *args: Any) -> bool:
        """
        Return whether the filter accepts an event, given the arguments for its kind.

        Operands are evaluated left to right with short-circuiting. Exceptions propagate.
        """

    @abc.abstractmethod
    def parts(self) -> Iterator[FunctionFilter]:
        """Yield the functions in the expression, left to right."""

    @abc.abstractmethod
    def _decide(self, args: tuple[Any, ...]) -> FilterDecision: ...

    def decide(self, *args: Any) -> FilterDecision:
        """Evaluate the filter without raising, and return the result with the subexpression that decided it."""
        try:
            return self._decide(args)
        except _FilterFunctionError as raised:
            return FilterDecision(True, raised.part, raised.error)

    def __call__(self, *args: Any) -> bool:
        return self.accepts(*args)

    def __and__(self, other: object) -> Filter:
        return AllOf(_common_kind(self, other, "&"), (*_operands(self, AllOf), *_operands(other, AllOf)))

    def __or__(self, other: object) -> Filter:
        return AnyOf(_common_kind(self, other, "|"), (*_operands(self, AnyOf), *_operands(other, AnyOf)))

    def __invert__(self) -> Filter:
        return self.part if isinstance(self, Not) else Not(self)

    def __bool__(self) -> bool:
        # Otherwise `a and b` would silently evaluate to `b`.
        raise TypeError("filters compose with `&`, `|` and `~`; `and`, `or`, `not` and `if` don't work on them")

    def __repr__(self) -> str:
        return f"<{self.kind} filter: {self}>"


class FunctionFilter(Filter):
    __slots__ = ("_takes", "function", "name")

    def __init__(self, kind: FilterKind, function: Callable[..., Any]) -> None:
        super().__init__(kind)
        self.function = _plain_partial(function)
        self.name = function_name(function)
        self._takes = _positional_arguments(kind, self.function)

    def calling(self, wrapper: Callable[..., Any]) -> FunctionFilter:
        """Return a copy of the filter that passes the same arguments to a wrapper of its function."""
        copied = copy.copy(self)
        copied.function = wrapper
        return copied

    def accepts(self, *args: Any) -> bool:
        # A generic filter in an update or delete expression takes only the first argument.
        result = self.function(*args[: self._takes])
        # Fast path: this runs for every event.
        if result is True or result is False:
            return result
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"the filter {self.name} returned a coroutine; filters are synchronous")
        return bool(result)

    def parts(self) -> Iterator[FunctionFilter]:
        yield self

    def _decide(self, args: tuple[Any, ...]) -> FilterDecision:
        try:
            return FilterDecision(self.accepts(*args), self)
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            # Nothing is awaited here, so even CancelledError or SystemExit comes from the function itself.
            raise _FilterFunctionError(self, error) from error

    def __str__(self) -> str:
        return self.name


class _Composed(Filter):
    __slots__ = ("operands",)

    def __init__(self, kind: FilterKind, operands: tuple[Filter, ...]) -> None:
        super().__init__(kind)
        self.operands = operands

    def parts(self) -> Iterator[FunctionFilter]:
        for operand in self.operands:
            yield from operand.parts()


class AllOf(_Composed):
    """Accept an event if all operands do: `a & b`."""

    __slots__ = ()

    def accepts(self, *args: Any) -> bool:
        return all(operand.accepts(*args) for operand in self.operands)

    def _decide(self, args: tuple[Any, ...]) -> FilterDecision:
        for operand in self.operands:
            decision = operand._decide(args)
            if not decision.accepted:
                return decision
        return FilterDecision(True, self)

    def __str__(self) -> str:
        return " & ".join(f"({part})" if isinstance(part, AnyOf) else str(part) for part in self.operands)


class AnyOf(_Composed):
    """Accept an event if any operand does: `a | b`."""

    __slots__ = ()

    def accepts(self, *args: Any) -> bool:
        return any(operand.accepts(*args) for operand in self.operands)

    def _decide(self, args: tuple[Any, ...]) -> FilterDecision:
        for operand in self.operands:
            decision = operand._decide(args)
            if decision.accepted:
                return decision
        return FilterDecision(False, self)

    def __str__(self) -> str:
        return " | ".join(str(part) for part in self.operands)


class Not(Filter):
    """Negate a filter: `~a`."""

    __slots__ = ("part",)

    def __init__(self, part: Filter) -> None:
        super().__init__(part.kind)
        self.part = part

    def accepts(self, *args: Any) -> bool:
        return not self.part.accepts(*args)

    def parts(self) -> Iterator[FunctionFilter]:
        yield from self.part.parts()

    def _decide(self, args: tuple[Any, ...]) -> FilterDecision:
        decision = self.part._decide(args)
        return FilterDecision(not decision.accepted, ~decision.by)

    def __str__(self) -> str:
        return f"~({self.part})" if isinstance(self.part, (AllOf, AnyOf)) else f"~{self.part}"


class _FilterFunctionError(Exception):
    """Wrap an exception from a filter function, so that `Filter.decide` can report which function raised it."""

    def __init__(self, part: FunctionFilter, error: BaseException) -> None:
        super().__init__()
        self.part = part
        self.error = error


def function_name(function: Any) -> str:
    while isinstance(function, functools.partial):
        function = function.func
    name = getattr(function, "__name__", None) or type(function).__name__
    code = getattr(function, "__code__", None)
    if name == "<lambda>" and code is not None:
        return f"<lambda {os.path.basename(code.co_filename)}:{code.co_firstlineno}>"
    return str(name)


def _common_kind(left: Filter, right: object, operator: str) -> FilterKind:
    if not isinstance(right, Filter):
        raise TypeError(
            f"`{left} {operator} ...` needs another filter, not {right!r};"
            f" turn a function into one with opkit.filter.{left.kind}(function)"
        )
    if left.kind == right.kind or right.kind is FilterKind.GENERIC:
        return left.kind
    if left.kind is FilterKind.GENERIC:
        return right.kind
    raise TypeError(
        f"the {left.kind} filter `{left}` and the {right.kind} filter `{right}` can't be combined:"
        " they apply to different watch events (only a generic filter combines with any other)"
    )


def _operands(part: object, form: type[AllOf] | type[AnyOf]) -> tuple[Filter, ...]:
    """Flatten nested operands, so that `(a & b) & c` becomes `a & b & c`."""
    if isinstance(part, form):
        return part.operands
    assert isinstance(part, Filter)
    return (part,)


def _plain_partial(function: Callable[..., Any]) -> Callable[..., Any]:
    """Rebuild a partial without its `__wrapped__`, which would make `inspect.signature` list the bound arguments."""
    if type(function) is not functools.partial:
        return function
    return functools.partial(_plain_partial(function.func), *function.args, **function.keywords)


def _positional_arguments(kind: FilterKind, function: Callable[..., Any]) -> int:
    """Return the number of positional arguments to pass to a filter function."""
    if kind is FilterKind.UPDATE:
        return 2
    if kind is not FilterKind.DELETE:
        return 1
    try:
        parameters = signature_of(function).parameters.values()
    except TypeError, ValueError:
        return 1  # a builtin without a signature gets only the body
    if any(parameter.kind is parameter.VAR_POSITIONAL for parameter in parameters):
        return 2
    positional = [p for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    return 2 if len(positional) >= 2 else 1
