"""Validate decorator options. Each function returns the checked value, or raises `TypeError` or `ValueError`."""

import functools
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from opkit._core.api.conditions import is_condition_type
from opkit._core.api.names import DOMAIN, KEY, bounded
from opkit._core.api.resource import ResourceSelector
from opkit._core.api.selector import FieldSelector, LabelSelector, is_selector_model
from opkit._core.api.watch import EVERYTHING, Watch, WatchOptions
from opkit._core.config.settings import ReconcileStrategy
from opkit._core.reconcile.results import seconds
from opkit._core.reconcile.retry import Retry
from opkit._registry.declarations.declarations import FROM_SETTINGS, FromSettings
from opkit._registry.declarations.signature import is_async, takes_one_argument
from opkit._registry.plan.parts import ANY_KIND, Filters, Watched
from opkit._registry.plan.resources import is_any, named, watch_in, without_watch
from opkit._registry.predicates.expressions import Filter, FilterKind, FunctionFilter, function_name

_DOMAIN = bounded(DOMAIN, 253)
_FINALIZER = bounded(KEY, 63)


def text(value: Any, what: str) -> str:
    """Validate a non-empty string."""
    if not isinstance(value, str) or not value.strip():
        raise TypeError(f"{what} must be a non-empty string, not {value!r}")
    return value


def flag(value: Any, what: str) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{what} must be True or False, not {value!r}")
    return value


def order(value: Any) -> int:
    # `bool` is a subclass of `int`.
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"order must be an integer, not {value!r}")
    return value


def duration(value: Any, what: str, *, off: str) -> float | None:
    """Validate a positive duration and return it in seconds. `off` is the hint on how to disable the option."""
    found = seconds(value, what)
    if found is not None and found <= 0:
        raise ValueError(f"{what} must be more than zero seconds, not {value!r}; {off}")
    return found


def strategy(value: Any) -> ReconcileStrategy | None:
    if value is None:
        return None
    try:
        return ReconcileStrategy(value)
    except ValueError:
        names = " or ".join(f"opkit.ReconcileStrategy.{one.name}" for one in ReconcileStrategy)
        raise ValueError(f"strategy must be {names}, not {value!r}") from None


def retry(value: Any) -> Retry | None:
    if value is not None and not isinstance(value, Retry):
        raise TypeError(f"retry must be an opkit.Retry(...), not {value!r}")
    return value


def selector(value: Any, what: str, parse: Callable[[Any], object]) -> str | None:
    """Return a selector in canonical form, or `None` if it selects everything."""
    if value is not None and not isinstance(value, (str, Mapping)) and not is_selector_model(value):
        raise TypeError(f"{what} must be a string in Kubernetes' syntax or a dict, not {value!r}")
    try:
        return str(parse(value)) or None
    except ValueError as error:
        raise ValueError(f"{what}={value!r}: {error}") from None


def resource(value: Any, what: str, *, allows_wildcard: bool = False) -> ResourceSelector:
    """Parse an option that names a resource: a string, a tuple, or an `opkit.Object` subclass."""
    if not isinstance(value, (str, tuple, list, type, Watch)):
        raise TypeError(f'{what} must be a resource, as in "webapps" or ("webapps.v1.example.com"), not {value!r}')
    try:
        return named(value, allows_wildcard=allows_wildcard)
    except TypeError as error:
        raise TypeError(f"{what}={getattr(value, '__name__', None) or repr(value)}: {error}") from None


def watch(words: Any) -> WatchOptions:
    """Validate the options of the `opkit.watch(...)` that names a resource. A plain name has none."""
    if (given := watch_in(words)) is None:
        return EVERYTHING
    if is_any(given.resource) and (given.label_selector or given.field_selector):
        raise ValueError(
            f'{given} can\'t have a selector, because "*" stands for any kind; name the kinds, or remove it'
        )
    return WatchOptions(
        selector(given.label_selector, f"{given}: label_selector", LabelSelector.parse),
        selector(given.field_selector, f"{given}: field_selector", FieldSelector.parse),
        flag(given.metadata_only, f"{given}: metadata_only"),
    )


def watched(value: Any, what: str, filters_of: Callable[[Any], Filters]) -> tuple[Watched, ...]:
    """Parse a list of secondary resources. A single string, class or `opkit.watch(...)` counts as a list of one."""
    if isinstance(value, (str, type, Watch)):
        value = (value,)
    if not isinstance(value, Iterable):
        raise TypeError(f'{what} must be a list of resources, as in ["pods", "deployments.apps"], not {value!r}')
    # Watch a resource only once, even if it is listed twice.
    found = tuple(dict.fromkeys(Watched(_owned(item, what), watch(item), filters_of(item)) for item in value))
    if sum(one.resource == ANY_KIND for one in found) > 1:
        raise ValueError(f'{what} has "*" twice, with different options; keep one')
    return found


def _owned(item: Any, what: str) -> ResourceSelector:
    return ANY_KIND if is_any(without_watch(item)) else resource(without_watch(item), f"a resource in {what}")


def event_filter(value: Any, kind: FilterKind, what: str) -> Filter | None:
    """Return a decorator option as a `Filter` for this kind of event, wrapping a function if needed."""
    if value is None:
        return None
    if isinstance(value, Filter):
        if value.kind not in (kind, FilterKind.GENERIC):
            kinds = kind if kind is FilterKind.GENERIC else f"{kind} or generic"
            raise TypeError(f"{what} needs a filter of kind {kinds}; `{value}` is of kind {value.kind}")
        return value
    if not callable(value):
        raise TypeError(f"{what} must be a filter or a function, not {value!r}")
    return FunctionFilter(kind, value)


def _error_condition(value: Any) -> str | None:
    if value is not None and not is_condition_type(value):
        raise ValueError(f'error_condition must be the type of a condition, such as "Ready", not {value!r}')
    return None if value is None else str(value)


def _throttle_key(value: Any) -> Any:
    if value is not None and (not callable(value) or is_async(value) or not takes_one_argument(value)):
        shown = f"{function_name(value)}()" if callable(value) else repr(value)
        raise TypeError(
            "throttle_key must be a synchronous function that takes only the body, as in "
            f'`lambda body: body.spec["account"]`, not {shown}'
        )
    return value


def _external_fields(value: Any) -> tuple[str, ...] | None:
    if value is None:
        return None
    fields = value if isinstance(value, list | tuple | set | frozenset) else [value]
    if not all(isinstance(field, str) and field and not field.startswith(("status.", ".")) for field in fields):
        raise TypeError(f'external_fields must be the JSON names of status fields, such as ["id"], not {value!r}')
    return tuple(sorted(set(fields)))


def _limit(what: str) -> Callable[[Any], float | FromSettings | None]:
    def check(value: Any) -> float | FromSettings | None:
        return value if value is FROM_SETTINGS else duration(value, what, off="None turns it off")

    return check


CONTROLLER: Mapping[str, Callable[[Any], Any]] = {
    "label_selector": functools.partial(selector, what="label_selector", parse=LabelSelector.parse),
    "field_selector": functools.partial(selector, what="field_selector", parse=FieldSelector.parse),
    "default_filters": functools.partial(flag, what="default_filters"),
    "cross_namespace": functools.partial(flag, what="cross_namespace"),
    "terminating": functools.partial(flag, what="terminating"),
    "strategy": strategy,
    "retry": retry,
    "timeout": _limit("timeout"),
    "resync": _limit("resync"),
    "min_interval": functools.partial(duration, what="min_interval", off="None turns it off"),
    "health": functools.partial(flag, what="health"),
    "error_condition": _error_condition,
    "throttle_key": _throttle_key,
    "external_fields": _external_fields,
}
"""The validators of the `@opkit.reconcile` options that map directly to fields of `ControllerPlan`."""


def finalizer_name(value: Any, function: Any, group: str | None) -> str:
    """Validate a finalizer name, or derive one from the API group and the function's name."""
    if value is None:
        if not group:
            where = "of the core group" if group == "" else "whose group is not given"
            raise ValueError(f'a finalizer for a resource {where} needs a name, as in name="example.com/cleanup"')
        # Underscores are valid, but hyphens are the convention.
        value = f"{group}/{function_name(function).replace('_', '-').strip('-')}"
    domain, slash, name = value.partition("/") if isinstance(value, str) else ("", "", "")
    if not slash or not _DOMAIN.fullmatch(domain) or not _FINALIZER.fullmatch(name):
        raise ValueError(
            f"{value!r} is not a valid finalizer name: use domain/name, as in example.com/cleanup,"
            " with at most 63 letters, digits, '-', '_' or '.' after the slash"
        )
    return str(value)
