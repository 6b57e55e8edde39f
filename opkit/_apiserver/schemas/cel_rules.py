"""
Evaluate the CEL rules of a schema (`x-kubernetes-validations`), and the match conditions of webhooks.

This needs the `cel` extra. Without it, or if a rule uses an unsupported function, the rule is skipped with one warning.
Cost limits are not enforced.
"""

import base64
import datetime
import functools
import importlib.util
import ipaddress
import json
import re
from collections.abc import Iterator
from typing import Any

lazy import cel.stdlib

from opkit._apiserver import errors
from opkit._apiserver.errors import Cause, bad_value
from opkit._apiserver.schemas import cel_errors, formats, patterns
from opkit._apiserver.schemas.checks import NOTHING, same
from opkit._core.api import quantities
from opkit._core.api.body import Raw
from opkit._kubemodel.structure import SchemaNode
from opkit._logging import get_logger

logger = get_logger("opkit.simulation")

KEYWORD = "x-kubernetes-validations"
_BLOCKING = frozenset(
    f"FieldValue{reason}" for reason in ("NotSupported", "Required", "TooLong", "TooMany", "TypeInvalid")
)
_NOT_CHECKED = (
    "some validation rules were not checked because the object was invalid; "
    "correct the existing errors to complete validation"
)
# CEL's reserved words, and the escapes for characters that identifiers can't contain.
_RESERVED = re.compile(
    "true|false|null|in|as|break|const|continue|else|for|function|if|import|let|loop|package|namespace|return|var|void"
    "|while"
)
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_UNSUPPORTED = ("Undefined variable or function", "unsupported syntax")
_NO_OVERLOAD = "'no such overload': call arguments did not match a supported operator, function or macro signature"
_DURATION = re.compile(r"(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h)")
_SECONDS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}


def skipped_rules_error(found: list[Cause]) -> list[Cause]:
    """
    Return kube-apiserver's "some validation rules were not checked" error if the CEL rules must be skipped.

    They are skipped if `found` has a schema error such as a wrong type or a missing required field.
    """
    if any(cause.reason in _BLOCKING for cause in found):
        return [Cause("FieldValueInvalid", "<nil>", f"Invalid value: null: {_NOT_CHECKED}")]
    return []


def causes(node: SchemaNode, value: Any, old: Any = NOTHING, path: str = "") -> Iterator[Cause]:
    """Yield an error for each CEL rule that a value or its children violate. `old` is the value before an update."""
    if value is None:
        return
    if node.schema.get(KEYWORD):
        yield from _node_causes(node, value, old, path)
    if isinstance(value, dict):
        for key, item in value.items():
            if (below := node.at(key)) is not None:
                name = f"{path}.{key}" if path else key
                before = old.get(key, NOTHING) if isinstance(old, dict) else NOTHING
                yield from causes(below, item, before, name)
    elif isinstance(value, list) and (items := node.items) is not None:
        for index, item in enumerate(value):
            yield from causes(items, item, _correlated_item(item, old, node.schema), f"{path}[{index}]")


def _correlated_item(item: Any, old: Any, schema: Raw) -> Any:
    """Return the item of the old list that has the same list-map keys as `item`, for `oldSelf`, or else `NOTHING`."""
    keys = schema.get("x-kubernetes-list-map-keys")
    if not keys or not isinstance(old, list) or not isinstance(item, dict):
        return NOTHING
    wanted = [item.get(key) for key in keys]
    objects = (other for other in old if isinstance(other, dict))
    return next((other for other in objects if [other.get(key) for key in keys] == wanted), NOTHING)


def is_transition_rule(text: str) -> bool:
    """Return whether a rule is a transition rule, which uses `oldSelf`."""
    return re.search(r"\boldSelf\b", text) is not None


def _node_causes(node: SchemaNode, value: Any, old: Any, path: str) -> Iterator[Cause]:
    """Yield an error for each CEL rule of one schema node that a value violates, without checking its children."""
    has_old = old is not NOTHING
    is_new = not (has_old and same(old, value))
    # Transition rules need an old value. Other rules are skipped for unchanged values (ratcheting).
    due = [rule for rule in node.schema[KEYWORD] if (has_old if is_transition_rule(rule["rule"]) else is_new)]
    unordered: dict[tuple[str, ...], list[Any]] = {}
    typed = _to_cel(value, node, unordered) if due else None
    for rule in due:
        before = _to_cel(old, node, unordered) if is_transition_rule(rule["rule"]) else None
        yield from _rule_causes(rule, node, value, {"self": typed, "oldSelf": before}, path)


def _rule_causes(rule: Raw, node: SchemaNode, value: Any, variables: Raw, path: str) -> Iterator[Cause]:
    text = rule["rule"]
    try:
        if _evaluate(text, variables):
            return
    except EvaluationError as error:
        yield bad_value(path, node.schema.get("type") or "", f"{error} evaluating rule: {text}")
        return
    except Exception as error:  # the library's other errors do not mean that the object is invalid
        if isinstance(error, TypeError) and node.schema.get("x-kubernetes-int-or-string"):
            yield bad_value(path, "", f"{_NO_OVERLOAD} for rule: {text}")
        else:
            _warn_once(text, str(error).splitlines()[0])
        return
    message = _message(rule, variables)
    field = path + (rule.get("fieldPath") or "") if path else (rule.get("fieldPath") or "").lstrip(".")
    yield _cause(rule.get("reason"), field or "<nil>", value, message)


def _message(rule: Raw, variables: Raw) -> str:
    if expression := rule.get("messageExpression"):
        try:
            return str(_evaluate(expression, variables))
        except Exception as error:
            _warn_once(expression, str(error).splitlines()[0])
    return rule.get("message") or f"failed rule: {' '.join(rule['rule'].split())}"


def _cause(reason: str | None, field: str, value: Any, message: str) -> Cause:
    if reason == "FieldValueForbidden":
        return errors.forbidden_value(field, message)
    if reason == "FieldValueRequired":
        return errors.required(field, message)
    what = "Duplicate value" if reason == "FieldValueDuplicate" else "Invalid value"
    # Objects and lists are left out of messages: they can be long.
    shown = "" if isinstance(value, (dict, list)) else f" {errors.show(value)}:"
    if reason == "FieldValueDuplicate":
        return Cause(reason, field, f"{what}:{shown.rstrip(':')}")
    return Cause("FieldValueInvalid", field, f"{what}:{shown} {message}")


def _to_cel(value: Any, node: SchemaNode | None, unordered: dict[tuple[str, ...], list[Any]]) -> Any:
    """
    Convert a value to CEL's types: timestamps, durations, bytes and doubles. A null field counts as absent.

    Sets and keyed lists are equal in any order, but the library compares them item by item. Those with the same items
    therefore get the order of the first one, which `unordered` records.
    """
    if isinstance(value, dict) and node is not None:
        named = node.schema.get("properties") or {}
        return {
            escape(key) if key in named else key: _to_cel(item, node.at(key), unordered)
            for key, item in value.items()
            if item is not None or key not in named
        }
    if isinstance(value, list) and node is not None:
        items = [_to_cel(item, node.items, unordered) for item in value]
        if node.schema.get("x-kubernetes-list-type") not in ("set", "map"):
            return items
        return unordered.setdefault(tuple(sorted(json.dumps(one, sort_keys=True, default=str) for one in items)), items)
    if node is None or value is None:
        return value
    # A stored value may predate its schema, and so have another type or format.
    if node.schema.get("type") == "number" and type(value) is int:
        return float(value)
    return _string_to_cel(value, node.schema.get("format")) if isinstance(value, str) else value


def _string_to_cel(value: str, format: str | None) -> Any:
    if format in ("date-time", "datetime", "date"):
        try:
            time = datetime.datetime.fromisoformat(value.upper())
        except ValueError:
            return value  # out of Python's range, such as the year 0; rules that use it are skipped
        return time if time.tzinfo else time.replace(tzinfo=datetime.UTC)
    if format == "duration":
        return datetime.timedelta(seconds=sum(float(n) * _SECONDS[unit] for n, unit in _DURATION.findall(value)))
    return base64.b64decode(value) if format == "byte" and formats.has_format(format, value) else value


def escape(name: str) -> str:
    """Escape a field name for CEL, such as `__namespace__` for `namespace`."""
    if _RESERVED.fullmatch(name):
        return f"__{name}__"
    return re.sub(r"__|[./-]", lambda found: _ESCAPES[found[0]], name)


def syntax_problem(text: str) -> str | None:
    """Return a CEL expression's syntax error, or `None` if it is valid or can't be checked."""
    try:
        if (library := _library()) is not None:
            library.compile(text)
    except ValueError as error:
        _, _, problem = str(error).partition("ERROR: ")
        return f"compilation failed: ERROR: {problem}" if problem and _UNSUPPORTED[1] not in problem else None
    return None


class EvaluationError(Exception):
    """Report a CEL expression that fails in kube-apiserver too."""


class Unsupported(Exception):
    """Report a CEL expression that can't be evaluated here. The message says what to do."""


def evaluate_condition(text: str, variables: Raw) -> bool:
    """Evaluate a webhook's match condition. Raises `EvaluationError` or `Unsupported`."""
    if importlib.util.find_spec("cel") is None:
        raise Unsupported("install opkit with the extra `cel`")
    try:
        result = _evaluate(text, variables)
    except EvaluationError:
        raise
    except Exception as error:
        problem = str(error).splitlines()[0].rstrip(".")
        raise Unsupported(f"{problem}; use `when`, or test it against a real server") from None
    if not isinstance(result, bool):
        raise Unsupported("it must evaluate to a bool")
    return result


def _evaluate(text: str, variables: Raw) -> Any:
    """Evaluate an expression. Raises `EvaluationError`, or any other exception if the library can't tell the result."""
    if _library() is None:
        return True
    program, context = _program(text), _context()
    for name, value in variables.items():
        context.add_variable(name, value)
    try:
        return program.execute(context)
    except KeyError as error:
        raise EvaluationError(f"no such key: {error.args[0]}") from None
    except Exception as error:
        if (message := cel_errors.failure(error, program, variables, context.functions)) is not None:
            raise EvaluationError(message) from None
        raise


@functools.lru_cache(maxsize=4096)
def _program(text: str) -> Any:
    return _library().compile(text)


@functools.cache
def _library() -> Any:
    try:
        import cel
    except ImportError:
        logger.warning(
            "Validation rules (%s) are not checked: install opkit with the extra `cel` to check them.", KEYWORD
        )
        return None
    return cel


@functools.cache
def _context() -> Any:
    """Return the shared CEL context, with the supported subset of the Kubernetes function libraries."""
    context = cel.Context()
    cel.stdlib.add_stdlib_to_context(context)
    context.add_function("isSorted", lambda items: list(items) == sorted(items))
    context.add_function("quantity", quantities.value)
    context.add_function("isQuantity", _is_quantity)
    context.add_function("isLessThan", lambda one, other: one < other)
    context.add_function("isGreaterThan", lambda one, other: one > other)
    context.add_function("compareTo", lambda one, other: (one > other) - (one < other))
    context.add_function("isIP", lambda text: _is_network(f"{text}/0"))
    context.add_function("isCIDR", _is_network)
    context.add_function("find", lambda text, pattern: patterns.find(pattern, text))
    return context


def _is_quantity(text: str) -> bool:
    try:
        quantities.value(text)
    except ValueError:
        return False
    return True


def _is_network(text: str) -> bool:
    address, slash, length = text.partition("/")
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return False
    is_mixed = isinstance(parsed, ipaddress.IPv6Address) and (parsed.ipv4_mapped or parsed.scope_id)
    is_length = re.fullmatch(r"0|[1-9]\d{0,2}", length) is not None and int(length) <= parsed.max_prefixlen
    return bool(slash) and is_length and not is_mixed


@functools.cache
def _warn_once(text: str, problem: str) -> None:
    logger.warning("Skipping a CEL validation rule that can't be evaluated: %s (%s)", " ".join(text.split()), problem)
