"""
Parse, normalize and evaluate label and field selectors.

Parsed selectors are hashable and print in canonical form. Whether a server supports a field is not checked.

    labels     environment in (production,qa), tier!=frontend, !canary, partition, weight>5
    fields     metadata.name=web, status.phase!=Running
"""

import dataclasses
import enum
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Protocol

from opkit._core.api.names import DOMAIN, KEY, bounded
from opkit._core.safe_text import safe_repr

_NAME = bounded(KEY, 63)
_DOMAIN = bounded(DOMAIN, 253)
_TOKEN = re.compile(r"(==|!=|[=!<>(),])|([^\s=!<>(),]+)")
_INTEGER = re.compile(r"[+-]?[0-9]{1,63}")

_EXPRESSION_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!"}

# The JSON key for each attribute that a model of a LabelSelector may have.
_MODEL_FIELDS = {
    "match_labels": "matchLabels",
    "matchLabels": "matchLabels",
    "match_expressions": "matchExpressions",
    "matchExpressions": "matchExpressions",
}


class _SnakeCaseModel(Protocol):
    @property
    def match_labels(self) -> Any: ...


class _CamelCaseModel(Protocol):
    @property
    def matchLabels(self) -> Any: ...


AnyLabelSelector = str | Mapping[str, Any] | _SnakeCaseModel | _CamelCaseModel
"""A label selector in kubectl's syntax, a map of labels, a LabelSelector map, or a model such as `V1LabelSelector`."""


def is_label_key(text: str) -> bool:
    """Return whether a string is a valid label or annotation key: `name` or `domain/name`."""
    domain, slash, name = text.rpartition("/")
    if slash and not _DOMAIN.fullmatch(domain):
        return False
    return bool(_NAME.fullmatch(name))


def is_label_value(text: str) -> bool:
    """Return whether a string is a valid label value. The empty string is valid."""
    return not text or bool(_NAME.fullmatch(text))


@dataclasses.dataclass(frozen=True, order=True, slots=True)
class Requirement:
    """
    Represent one requirement of a label selector.

    `op` is `in`, `notin`, `exists`, `!`, `>` or `<`. Equality is `in` with one value, and inequality is `notin` with
    one value. As in Kubernetes, `notin` also matches if the label is absent.
    """

    key: str
    op: str
    values: tuple[str, ...] = ()

    @classmethod
    def of(cls, key: str, op: str, values: Iterable[str] = ()) -> Requirement:
        """Validate and normalize a requirement. Raises `ValueError`."""
        key = _as_text(key)
        values = tuple(sorted(set(map(_as_text, values))))
        if not is_label_key(key):
            raise ValueError(
                f"{key!r} is not a label key: it must be a name or domain/name, as in app or example.com/app"
            )
        if op in ("in", "notin") and not values:
            raise ValueError(f"{op!r} needs at least one value for the label {key!r}")
        if op in (">", "<") and not all(_INTEGER.fullmatch(value) for value in values):
            raise ValueError(f"{op!r} compares the label {key!r} with an integer, not with {values[0]!r}")
        for value in values:
            if not is_label_value(value):
                raise ValueError(f"{value!r} is not a label value: at most 63 letters, digits, '-', '_' or '.'")
        return cls(key, op, values)

    def matches(self, labels: Mapping[str, Any]) -> bool:
        value = labels.get(self.key)
        if self.op == "in":
            return value in self.values
        if self.op == "notin":
            return value is None or value not in self.values
        if self.op == "exists":
            return value is not None
        if self.op == "!":
            return value is None
        if value is None or not _INTEGER.fullmatch(str(value)):
            return False
        bound = int(self.values[0])
        return int(value) > bound if self.op == ">" else int(value) < bound

    def __str__(self) -> str:
        if self.op == "exists":
            return self.key
        if self.op == "!":
            return f"!{self.key}"
        if self.op in (">", "<"):
            return f"{self.key}{self.op}{self.values[0]}"
        if len(self.values) == 1:
            return f"{self.key}{'=' if self.op == 'in' else '!='}{self.values[0]}"
        return f"{self.key} {self.op} ({','.join(self.values)})"


@dataclasses.dataclass(frozen=True, slots=True)
class LabelSelector:
    """Match objects that meet all requirements. An empty selector matches every object."""

    requirements: tuple[Requirement, ...] = ()

    @classmethod
    def parse(cls, source: AnyLabelSelector | None, *, strict: bool = False) -> LabelSelector:
        """
        Parse a label selector in any of its forms. Raises `ValueError` for an invalid one.

        Values for `Exists` and `DoesNotExist` are invalid with `strict`, as in Kubernetes, and otherwise ignored.
        """
        if source is None:
            return cls()
        found = _parse_text(source) if isinstance(source, str) else _parse_mapping(_as_mapping(source), strict)
        return cls(tuple(sorted(set(found))))

    def matches(self, labels: Mapping[str, Any] | None) -> bool:
        """Return whether these labels match. `None` means no labels."""
        labels = labels or {}
        return all(requirement.matches(labels) for requirement in self.requirements)

    def __bool__(self) -> bool:
        return bool(self.requirements)

    def __str__(self) -> str:
        return ",".join(str(requirement) for requirement in self.requirements)


def is_selector_model(value: object) -> bool:
    """Return whether a value has the attributes of a LabelSelector, as `V1LabelSelector` does."""
    return any(hasattr(value, name) for name in _MODEL_FIELDS)


def _as_mapping(source: object) -> Mapping[str, Any]:
    """Return a mapping as it is, and a model of a LabelSelector in its JSON form."""
    if isinstance(source, Mapping):
        return source
    if not is_selector_model(source):
        raise ValueError(
            "a label selector must be a string in Kubernetes' syntax or a dict, or a model such as V1LabelSelector, "
            f"not {safe_repr(source)}"
        )
    fields = {key: getattr(source, name) for name, key in _MODEL_FIELDS.items() if hasattr(source, name)}
    if isinstance(expressions := fields.get("matchExpressions"), list | tuple):
        fields["matchExpressions"] = [_expression_as_mapping(expression) for expression in expressions]
    return fields


def _expression_as_mapping(expression: object) -> Mapping[str, Any]:
    if isinstance(expression, Mapping):
        return expression
    fields = {name: getattr(expression, name, None) for name in ("key", "operator", "values")}
    return {name: value.value if isinstance(value, enum.Enum) else value for name, value in fields.items()}


def _parse_mapping(source: Mapping[str, Any], strict: bool) -> Iterator[Requirement]:
    structured = bool(source) and set(source) <= {"matchLabels", "matchExpressions"}
    # An empty value of the wrong type would match everything.
    given = {key: value for key, value in source.items() if value or (strict and value is not None)}
    labels = given.get("matchLabels", {}) if structured else source
    expressions = given.get("matchExpressions", ()) if structured else ()
    if not isinstance(labels, Mapping):
        raise ValueError(f"matchLabels must map label keys to values, not {labels!r}")
    if not _is_list_of(Mapping, expressions):
        raise ValueError("matchExpressions must be a list of mappings with key, operator and values")
    for key, value in labels.items():
        if not isinstance(key, str):
            raise ValueError(f"a label key must be a string, not {key!r}")
        if not isinstance(value, str):
            raise ValueError(f"the value of the label {key!r} must be a string, not {value!r}")
        yield Requirement.of(key, "in", [value])
    for expression in expressions:
        op = _EXPRESSION_OPERATORS.get(name) if isinstance(name := expression.get("operator"), str) else None
        if op is None:
            raise ValueError(f"{name!r} is not one of {', '.join(_EXPRESSION_OPERATORS)}")
        if not isinstance(key := expression.get("key"), str):
            raise ValueError(f"a label key must be a string, not {key!r}")
        if not _is_list_of(str, values := expression.get("values") or ()):
            raise ValueError(f"the values of the label {key!r} must be a list of strings, not {values!r}")
        if strict and values and op not in ("in", "notin"):
            raise ValueError(f"{name} takes no values for the label {key!r}; remove them, or use In or NotIn")
        yield Requirement.of(key, op, values if op in ("in", "notin") else ())


def _is_list_of(kind: type, items: object) -> bool:
    if isinstance(items, (str, Mapping)) or not isinstance(items, Collection):
        return False
    return all(isinstance(item, kind) for item in items)


def _parse_text(text: str) -> list[Requirement]:
    tokens = _Tokens(text)
    found: list[Requirement] = []
    if tokens.peek() is None:
        return found
    while True:
        found.append(_parse_requirement(tokens))
        separator = tokens.take()
        if separator is None:
            return found
        if separator != ",":
            raise tokens.error(f"expected ',' before {separator!r}")


def _parse_requirement(tokens: _Tokens) -> Requirement:
    if tokens.peek() == "!":
        tokens.take()
        return Requirement.of(tokens.word("a label key after '!'"), "!")
    key = tokens.word("a label key")
    op = tokens.peek()
    if op is None or op == ",":
        return Requirement.of(key, "exists")
    tokens.take()
    if op in ("in", "notin"):
        return Requirement.of(key, op, _parse_values(tokens))
    if op in ("=", "==", "!="):
        return Requirement.of(key, "notin" if op == "!=" else "in", [tokens.optional_word()])
    if op in (">", "<"):
        return Requirement.of(key, op, [tokens.word(f"an integer after {op!r}")])
    raise tokens.error(f"expected an operator after {key!r}, not {op!r}")


def _parse_values(tokens: _Tokens) -> list[str]:
    if tokens.take() != "(":
        raise tokens.error("expected '(' after 'in' or 'notin'")
    values = [tokens.optional_word()]
    while (token := tokens.take()) == ",":
        values.append(tokens.optional_word())
    if token != ")":
        raise tokens.error("the list of values has no closing ')'")
    return values


class _Tokens:
    def __init__(self, text: str) -> None:
        self._text = text
        self._tokens = [sign or word for sign, word in _TOKEN.findall(text)]
        self._position = 0

    def peek(self) -> str | None:
        return self._tokens[self._position] if self._position < len(self._tokens) else None

    def take(self) -> str | None:
        token = self.peek()
        self._position += 1
        return token

    def word(self, what: str) -> str:
        token = self.take()
        if token is None or not _is_word(token):
            raise self.error(f"expected {what}" + (f", not {token!r}" if token else " at the end"))
        return token

    def optional_word(self) -> str:
        """Consume and return the next token if it is a label value, or else return an empty string."""
        token = self.peek()
        return (self.take() or "") if token is not None and _is_word(token) else ""

    def error(self, problem: str) -> ValueError:
        return ValueError(f"unable to parse the label selector {self._text[:200]!r}: {problem}")


def _is_word(token: str) -> bool:
    return token[0] not in "=!<>(),"


FieldTerm = tuple[str, str, str]
"""One term of a field selector: a path such as `metadata.name`, the operator `=` or `!=`, and the value."""


@dataclasses.dataclass(frozen=True, slots=True)
class FieldSelector:
    """Match objects that meet all terms. An empty selector matches every object."""

    terms: tuple[FieldTerm, ...] = ()

    @classmethod
    def parse(cls, source: str | Mapping[str, Any] | None, *, strips: bool = True) -> FieldSelector:
        """
        Parse kubectl syntax or a dict of paths to values. Raises `ValueError` for an invalid selector.

        Without `strips`, spaces are invalid around a path and belong to a value, as in the API server.
        """
        if source is None:
            return cls()
        if isinstance(source, str):
            found = [_parse_term(term, source, strips) for term in _split_terms(source) if term.strip() or not strips]
        elif isinstance(source, Mapping):
            found = [(_as_text(path), "=", _as_text(value)) for path, value in source.items()]
        else:
            raise ValueError(
                f"a field selector must be a string in Kubernetes' syntax or a dict, not {safe_repr(source)}"
            )
        return cls(tuple(sorted(set(found))))

    def matches(self, body: Mapping[str, Any]) -> bool:
        """Return whether an object matches. Most absent fields equal the empty string."""
        return all((_field(body, path) == value) is (op == "=") for path, op, value in self.terms)

    def __bool__(self) -> bool:
        return bool(self.terms)

    def __str__(self) -> str:
        return ",".join(f"{path}{op}{_escape(value)}" for path, op, value in self.terms)


def _split_terms(text: str) -> list[str]:
    return re.findall(r"(?:\\.|[^,\\]|\\\Z)+", text, re.DOTALL)


def _parse_term(term: str, text: str, strips: bool) -> FieldTerm:
    match = re.fullmatch(r"(\s*[^=!\\\s]+\s*)(==|!=|=)((?:\\[\\,=]|[^\\=])*)", term, re.DOTALL)
    if not match or (not strips and match[1] != match[1].strip()):
        raise ValueError(
            f"unable to parse the field selector {text[:200]!r}:"
            f" {(term.strip() if strips else term)[:100]!r} is not PATH=VALUE or PATH!=VALUE"
        )
    path, op, value = (part.strip() if strips else part for part in match.groups())
    return (path, "!=" if op == "!=" else "=", re.sub(r"\\(.)", r"\1", value))


def _escape(value: str) -> str:
    return re.sub(r"([\\,=])", r"\\\1", value)


def _field(body: Mapping[str, Any], path: str) -> str:
    """Return the value that the API server compares. For a few fields, that is not what the body has at the path."""
    match body.get("kind"), path:
        case ("Node", "spec.unschedulable") | ("Pod", "spec.hostNetwork"):
            return _text_at(body, path) or "false"
        case "Job", "status.successful":
            return _text_at(body, "status.succeeded") or "0"
        case "Event", "source":
            return _text_at(body, "source.component") or _text_at(body, "reportingComponent")
    return _text_at(body, path)


def _text_at(body: Mapping[str, Any], path: str) -> str:
    value: Any = body
    for part in path.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    return "" if value is None else _as_text(value)


def enum_value(value: object) -> object:
    """Return the value of an enum member whose `str()` would be `Class.NAME`, and anything else as it is."""
    return value.value if isinstance(value, enum.Enum) and type(value).__str__ is enum.Enum.__str__ else value


def _as_text(value: object) -> str:
    value = enum_value(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value)
