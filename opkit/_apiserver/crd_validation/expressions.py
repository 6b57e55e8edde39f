"""
Check the CEL rules in a CRD (`x-kubernetes-validations`).

Only common mistakes are detected: missing keys, syntax errors and unknown fields. Cost is not estimated.
"""

import re
from collections.abc import Iterator
from typing import Any

from opkit._apiserver.errors import Cause, bad_value, required, show, unsupported_value
from opkit._apiserver.schemas import cel_rules
from opkit._core.api.body import Raw

_REASONS = ("FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired")
_TEXT = re.compile(r"'(?:[^'\\]|\\.)*'|\"(?:[^\"\\]|\\.)*\"")
_PATH = re.compile(r"(?<![\w.])self((?:\.\w+)+)(\s*\()?")
_CEL_TYPES = {"string": "string", "integer": "int", "number": "double", "boolean": "bool"}


def rule_field_causes(schema: Raw, path: str) -> Iterator[Cause]:
    """Validate the fields of each CEL validation rule in a schema, such as `message`, `reason` and `fieldPath`."""
    for index, rule in enumerate(schema.get(cel_rules.KEYWORD) or ()):
        place = f"{path}.{cel_rules.KEYWORD}[{index}]"
        text, message = (rule.get("rule") or "").strip(), rule.get("message") or ""
        if not text:
            yield required(f"{place}.rule", "rule is not specified")
        elif message and not message.strip():
            yield bad_value(f"{place}.message", message, "must be non-empty if specified")
        elif re.search(r"[\n\r]", message.strip()):
            yield bad_value(f"{place}.message", message, "must not contain line breaks")
        elif re.search(r"[\n\r]", text) and not message:
            yield required(f"{place}.message", "message must be specified if rule contains line breaks")
        if rule.get("messageExpression") and not rule["messageExpression"].strip():
            yield required(f"{place}.messageExpression", "messageExpression must be non-empty if specified")
        if rule.get("reason") is not None and rule["reason"] not in _REASONS:
            yield unsupported_value(f"{place}.reason", rule["reason"], _REASONS)
        if rule.get("fieldPath") and not _is_valid_field_path(schema, rule["fieldPath"]):
            yield bad_value(f"{place}.fieldPath", rule["fieldPath"], "must be a valid path")


def compile_causes(schema: Raw, path: str, uncorrelatable: str = "") -> Iterator[Cause]:
    """
    Report CEL rules that do not compile, or that use `oldSelf` where old and new values can't be correlated.

    `uncorrelatable` is the path of the enclosing list or map that prevents the correlation, or an empty string.
    """
    for index, rule in enumerate(schema.get(cel_rules.KEYWORD) or ()):
        field = f"{path}.{cel_rules.KEYWORD}[{index}]"
        if uncorrelatable and cel_rules.is_transition_rule(rule["rule"]):
            message = f"oldSelf cannot be used on the uncorrelatable portion of the schema within {uncorrelatable}"
            yield bad_value(f"{field}.rule", rule["rule"], message)
        problem = cel_rules.syntax_problem(rule["rule"]) or _field_problem(rule["rule"], schema)
        if not problem and rule["rule"].strip() == "self" and schema.get("type") != "boolean":
            problem = "cel expression must evaluate to a bool"
        if problem:
            yield Cause("FieldValueInvalid", f"{field}.rule", f"Invalid value: {_format_rule(rule)}: {problem}")
        elif rule.get("optionalOldSelf") is not None and not cel_rules.is_transition_rule(rule["rule"]):
            message = "may not be set if oldSelf is not used in rule"
            yield bad_value(f"{field}.optionalOldSelf", rule["optionalOldSelf"], message)


def _format_rule(rule: Raw) -> str:
    """Format a CEL validation rule as it appears in kube-apiserver's error messages."""
    texts = {name[0].upper() + name[1:]: rule.get(name) or "" for name in ("rule", "message", "messageExpression")}
    rest = {"Reason": rule.get("reason"), "FieldPath": rule.get("fieldPath") or ""}
    return show({**texts, **rest, "OptionalOldSelf": rule.get("optionalOldSelf")}, in_order=True)


def _field_problem(text: str, schema: Raw) -> str | None:
    """Return the compile error for the first field of `self` that a CEL rule uses and the schema lacks, if any."""
    # Blank out string literals, preserving positions.
    code = _TEXT.sub(lambda found: " " * len(found[0]), text)
    for found in _PATH.finditer(code):
        names, place, position = found[1].split(".")[1:], schema, found.start(1)
        if found[2]:
            names.pop()  # a function, not a field
        for name in names:
            problem, below = _select(place, name)
            if problem:
                line = code.count("\n", 0, position) + 1
                start = code.rfind("\n", 0, position) + 1
                shown, column = text.splitlines()[line - 1], position - start
                where = f"ERROR: <input>:{line}:{column + 1}: {problem}"
                return f"compilation failed: {where}\n | {shown}\n | {'.' * column}^"
            if below is None:
                break
            place, position = below, position + len(name) + 1
    return None


def _select(schema: Raw, name: str) -> tuple[str, Any]:
    kind, properties = schema.get("type"), schema.get("properties")
    if kind in _CEL_TYPES and not schema.get("format"):
        return f"type '{_CEL_TYPES[kind]}' does not support field selection", None
    if kind != "object" or not properties:
        return "", None
    fields = {cel_rules.escape(key): below for key, below in properties.items()}
    if name in fields:
        return "", fields[name]
    is_open = schema.get("x-kubernetes-embedded-resource") or name in ("metadata", "apiVersion", "kind")
    return ("" if is_open else f"undefined field '{name}'"), None


def _is_valid_field_path(schema: Raw, path: str) -> bool:
    """Return whether a `fieldPath` refers to a field of the schema."""
    place: Any = schema
    for dotted, quoted in re.findall(r"\.([^.\[\]]+)|\['((?:[^'\\]|\\.)*)'\]", path):
        known = place.get("properties") or {}
        place = known.get(dotted or quoted) if known else place.get("additionalProperties")
        if not isinstance(place, dict):
            return False
    return re.fullmatch(r"(\.[^.\[\]]+|\['(?:[^'\\]|\\.)*'\])+", path) is not None
