"""Add the status fields and printer columns of `health=True` to a generated CRD."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from opkit._core.api.health import NOT_OBSERVED, OBSERVED_GENERATION
from opkit._crd import health_checks, markers
from opkit._crd.columns import Column
from opkit._crd.markers import INT_OR_STRING, RULES
from opkit._crd.structural import Schema, StructuralSchema

_GENERATION = {"default": NOT_OBSERVED, "format": "int64", "type": "integer"}

# These would reject a status with only the health fields, or keep the server from applying the default.
_DROPPED = ("required", "oneOf", "minProperties", "nullable")

# How Kubernetes escapes field names in CEL.
_CEL_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_CEL_KEYWORDS = frozenset({
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
    "namespace", "null", "package", "return", "true", "var", "void", "while",
})  # fmt: skip


def problems(root: Schema) -> Iterator[str]:
    """Yield the cause and the fix for each part of a class's schema that conflicts with the health fields."""
    status = root["properties"].get("status", {})
    if status.get("type", "object") != "object" or "additionalProperties" in status:
        yield "its status can't hold observedGeneration and conditions; make it a model, or dict[str, Any]"
        return
    fields = status.get("properties", {})
    generation = fields.get(OBSERVED_GENERATION, _GENERATION)
    has_other_type = generation.get("type") != "integer"
    if has_other_type or RULES in generation or not health_checks.accepts_generations(generation, NOT_OBSERVED):
        yield (
            f"status.observedGeneration must accept every integer from {NOT_OBSERVED}; "
            "remove that field, or make it an int without constraints"
        )
    if "conditions" in fields and (gaps := list(health_checks.condition_gaps(fields["conditions"]))):
        yield (
            f"{', and '.join(cause for cause, _ in gaps)}; remove status.conditions, or make it "
            "Annotated[list[opkit.Condition], opkit.schema.conditions()]"
        )


def with_health(root: Schema) -> Schema:
    """Return a version's schema with the health fields and the status default."""
    status = {key: value for key, value in root["properties"].get("status", {}).items() if key not in _DROPPED}
    fields = dict(status.get("properties", {}))
    fields.setdefault("conditions", StructuralSchema(dict(markers.conditions().keys), "").schema)
    generation = {**fields.get(OBSERVED_GENERATION, {}), **_GENERATION}
    fields[OBSERVED_GENERATION] = {key: generation[key] for key in sorted(generation) if key != "nullable"}
    status |= {"default": {OBSERVED_GENERATION: NOT_OBSERVED}, "properties": fields, "type": "object"}
    if RULES in status:
        status[RULES] = [{**rule, "rule": _status_rule(rule["rule"], fields)} for rule in status[RULES]]
    root = {**root, "properties": {**root["properties"], "status": dict(sorted(status.items()))}}
    if RULES in root:
        root[RULES] = [{**rule, "rule": _object_rule(rule["rule"], fields)} for rule in root[RULES]]
    return root


def with_health_columns(columns: Sequence[Column]) -> tuple[Column, ...]:
    """Return the columns with Ready and Reason, which come before the age."""
    missing = health_checks.missing_columns([column.as_dict() for column in columns])
    ages = (index for index, column in enumerate(columns) if column.path == ".metadata.creationTimestamp")
    position = next(ages, len(columns))
    return (*columns[:position], *missing, *columns[position:])


def _status_rule(rule: str, fields: Schema) -> str:
    """Make a CEL rule skip a status that has only the health fields, as the server skips an absent one."""
    subject = "oldSelf" if re.search(r"\boldSelf\b", rule) else "self"
    comment_end = "\n" if "//" in rule else ""
    return f"!({_is_written(subject, fields)}) || ({rule}{comment_end})"


def _object_rule(rule: str, fields: Schema) -> str:
    """Make `has(self.status)` in a CEL rule false for a status that has only the health fields."""
    # A rule about the health fields must see them.
    if re.search(r"\.status\.(conditions|observedGeneration)\b", rule):
        fields = {}
    return re.sub(
        r"\bhas\(\s*((?:self|oldSelf)\.status)\s*\)",
        lambda match: f"({match[0]} && ({_is_written(match[1], fields)}))",
        rule,
    )


def _is_written(status: str, fields: Schema) -> str:
    """Return a CEL expression for whether a status has any of its model's own fields."""
    own = (name for name in fields if name not in ("conditions", OBSERVED_GENERATION) and _has_cel_type(fields[name]))
    names = [name for name in map(_cel_name, own) if name.isascii() and name.isidentifier()]
    return " || ".join(f"has({status}.{name})" for name in names or ["conditions"])


def _has_cel_type(field: Schema) -> bool:
    """Return whether CEL can refer to a field. It can't if the field, or its items, may have any type."""
    inner = field.get("items") or field.get("additionalProperties")
    return _has_cel_type(inner) if inner else "type" in field or INT_OR_STRING in field


def _cel_name(name: str) -> str:
    return f"__{name}__" if name in _CEL_KEYWORDS else re.sub(r"__|[-./]", lambda match: _CEL_ESCAPES[match[0]], name)
