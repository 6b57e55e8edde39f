"""Add the status fields and printer columns of `health=True` to a generated CRD, and find what another one lacks."""

import re
from collections.abc import Iterator, Sequence

from opkit._core.api.body import Raw
from opkit._core.api.health import NOT_OBSERVED, OBSERVED_GENERATION, READY, STALLED
from opkit._crd import markers
from opkit._crd.columns import Column, column
from opkit._crd.markers import INT_OR_STRING, PRESERVE, RULES
lazy from opkit._crd.schemas.structural import Schema, StructuralSchema

Gap = tuple[str, str]
"""A cause and its fix."""

_COLUMNS = (
    column("Ready", f'.status.conditions[?(@.type=="{READY}")].status'),
    column("Reason", f'.status.conditions[?(@.type=="{READY}")].reason'),
)

_CONDITION_FIELDS = {
    "type": "string",
    "status": "string",
    "reason": "string",
    "message": "string",
    "lastTransitionTime": "string",
    OBSERVED_GENERATION: "integer",
}
_CONDITION_VALUES = {"type": (READY, STALLED), "status": ("True", "False", "Unknown")}

_ANYTHING: Raw = {PRESERVE: True}


_GENERATION = {"default": NOT_OBSERVED, "format": "int64", "type": "integer"}

# These would reject a status with only the health fields, or keep the server from applying the default.
_DROPPED = ("required", "oneOf", "minProperties", "nullable")


# How Kubernetes escapes field names in CEL.
_CEL_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_CEL_KEYWORDS = frozenset({
    "as", "break", "const", "continue", "else", "false", "for", "function", "if", "import", "in", "let", "loop",
    "namespace", "null", "package", "return", "true", "var", "void", "while",
})  # fmt: skip

_IS_WRITTEN = r"has\([.\w]+\)(?: \|\| has\([.\w]+\))*"
_STATUS_RULE = re.compile(rf"\A!\({_IS_WRITTEN}\) \|\| \((.*)\)\Z", re.DOTALL)
_HAS_STATUS = re.compile(rf"\((has\(\s*\w+\.status\s*\)) && \({_IS_WRITTEN}\)\)")


def version_gaps(version: Raw) -> Iterator[Gap]:
    """Yield what an entry of a CRD's `spec.versions` lacks."""
    if (version.get("subresources") or {}).get("status") is None:
        yield "there is no status subresource", "add `subresources: {status: {}}`"
    root = (version.get("schema") or {}).get("openAPIV3Schema") or _ANYTHING
    if (status := _field(root, "status")) is None:
        yield "the status would be dropped", "add `status: {type: object}` to the schema's properties"
    yield from _status_gaps(status or {})
    for missing in missing_columns(version.get("additionalPrinterColumns") or ()):
        entry = f"{{name: {missing.name}, type: string, jsonPath: '{missing.path}'}}"
        yield f"`kubectl get` shows no column {missing.name}", f"add `{entry}` to additionalPrinterColumns"


def _status_gaps(status: Raw) -> Iterator[Gap]:
    generation = _field(status, OBSERVED_GENERATION)
    default = _default_generation(status)
    # The first generation is 1.
    has_default = default is not None and default < 1
    declaration = f"`observedGeneration: {{type: integer, format: int64, default: {NOT_OBSERVED}}}`"
    if generation is None:
        yield "status.observedGeneration would be dropped", f"add {declaration} to the status's properties"
    elif not accepts_generations(generation, default if default is not None and has_default else NOT_OBSERVED):
        yield "status.observedGeneration does not accept every generation and the default", f"declare {declaration}"
    if not has_default and status is _ANYTHING:
        declaration = f"`status: {{type: object, {PRESERVE}: true, default: {{observedGeneration: {NOT_OBSERVED}}}}}`"
        yield "a new object looks healthy, because the status has no default", f"add {declaration} to the properties"
    elif not has_default:
        yield (
            "a new object looks healthy, because the status has no default with an observedGeneration below 1",
            f"add `default: {{observedGeneration: {NOT_OBSERVED}}}` to the status's schema",
        )
    yield from condition_gaps(_field(status, "conditions"))
    # A required field must also be in the default.
    if required := _unfilled(status, [OBSERVED_GENERATION, *(status.get("default") or ())]):
        yield f"the status requires {required}, which a new or failed object lacks", "remove that from `required`"


def _default_generation(status: Raw) -> int | None:
    """Return the `observedGeneration` that the API server gives to an object without a status."""
    if not isinstance(status.get("default"), dict):
        return None
    value = status["default"].get(OBSERVED_GENERATION, (_field(status, OBSERVED_GENERATION) or {}).get("default"))
    return value if isinstance(value, int) else None


def accepts_generations(field: Raw, lowest: int) -> bool:
    """Return whether a field's schema accepts every generation, and the default `lowest`."""
    minimum = field.get("minimum", lowest - 1)
    is_in_range = minimum < lowest if field.get("exclusiveMinimum") else minimum <= lowest
    return _has_type(field, "integer") and bool(is_in_range) and field.keys().isdisjoint({"enum", "multipleOf"})


def condition_gaps(conditions: Raw | None) -> Iterator[Gap]:
    """Yield the ways in which the schema of `status.conditions` would drop or reject opkit's conditions."""
    declaration = f"`conditions: {{type: array, items: {{type: object, {PRESERVE}: true}}}}`"
    if conditions is None:
        yield "status.conditions would be dropped", f"add {declaration} to the status's properties"
        return
    item = conditions.get("items") or _ANYTHING
    if not _has_type(conditions, "array") or not _has_type(item, "object"):
        yield "status.conditions is not a list of objects", f"declare {declaration}"
        return
    if conditions.get(PRESERVE):
        item = item | _ANYTHING
    if lost := [name for name, type_ in _CONDITION_FIELDS.items() if not _has_type(_field(item, name), type_)]:
        fields = ", ".join(f"`{name}: {{type: {_CONDITION_FIELDS[name]}}}`" for name in lost)
        yield f"status.conditions can't store {', '.join(lost)}", f"declare {fields} in the items' properties"
    for name, values in _CONDITION_VALUES.items():
        allowed = (_field(item, name) or {}).get("enum") or values
        if excluded := ", ".join(f'"{value}"' for value in values if value not in allowed):
            yield f"the enum of status.conditions[].{name} excludes {excluded}", "add that to the enum"
    if (_field(item, "reason") or {}).get("enum"):
        yield "the enum of status.conditions[].reason may exclude opkit's reasons", "remove the enum"
    if required := _unfilled(item, list(_CONDITION_FIELDS)):
        yield f"status.conditions requires {required}, which opkit does not write", "remove that from `required`"


def missing_columns(columns: Sequence[Raw]) -> list[Column]:
    """Return the health columns for which `additionalPrinterColumns` has neither the name nor the path."""
    names = {str(entry.get("name")).lower() for entry in columns}
    paths = {re.sub(r"\s", "", str(entry.get("jsonPath"))).replace("'", '"') for entry in columns}
    return [wanted for wanted in _COLUMNS if wanted.name.lower() not in names and wanted.path not in paths]


def _field(schema: Raw, name: str) -> Raw | None:
    """Return the schema of an object's field, or `None` if the API server would drop the field."""
    field = (schema.get("properties") or {}).get(name, schema.get("additionalProperties"))
    if isinstance(field, dict):
        return field
    return _ANYTHING if field or schema.get(PRESERVE) else None


def _has_type(field: Raw | None, type_: str) -> bool:
    accepted = (None, type_, "number" if type_ == "integer" else type_)
    return field is not None and field.get("type") in accepted


def _unfilled(schema: Raw, written: Sequence[str]) -> str:
    """List an object's required fields that have no default and are not among the `written` ones."""
    unwritten = (name for name in schema.get("required") or () if name not in written)
    return ", ".join(name for name in unwritten if "default" not in (_field(schema, name) or {}))


def schema_problems(root: Schema) -> Iterator[str]:
    """Yield the cause and the fix for each part of a class's schema that conflicts with the health fields."""
    status = root["properties"].get("status", {})
    if status.get("type", "object") != "object" or "additionalProperties" in status:
        yield "its status can't hold observedGeneration and conditions; make it a model, or dict[str, Any]"
        return
    fields = status.get("properties", {})
    generation = fields.get(OBSERVED_GENERATION, _GENERATION)
    has_other_type = generation.get("type") != "integer"
    if has_other_type or RULES in generation or not accepts_generations(generation, NOT_OBSERVED):
        yield (
            f"status.observedGeneration must accept every integer from {NOT_OBSERVED}; "
            "remove that field, or make it an int without constraints"
        )
    if "conditions" in fields and (gaps := list(condition_gaps(fields["conditions"]))):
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
    missing = missing_columns([column.as_dict() for column in columns])
    ages = (index for index, column in enumerate(columns) if column.path == ".metadata.creationTimestamp")
    position = next(ages, len(columns))
    return (*columns[:position], *missing, *columns[position:])


def _status_rule(rule: str, fields: Raw) -> str:
    """Make a CEL rule skip a status that has only the health fields, as the server skips an absent one."""
    subject = "oldSelf" if re.search(r"\boldSelf\b", rule) else "self"
    comment_end = "\n" if "//" in rule else ""
    return f"!({_is_written(subject, fields)}) || ({rule}{comment_end})"


def _object_rule(rule: str, fields: Raw) -> str:
    """Make `has(self.status)` in a CEL rule false for a status that has only the health fields."""
    # A rule about the health fields must see them.
    if re.search(r"\.status\.(conditions|observedGeneration)\b", rule):
        fields = {}
    return re.sub(
        r"\bhas\(\s*((?:self|oldSelf)\.status)\s*\)",
        lambda match: f"({match[0]} && ({_is_written(match[1], fields)}))",
        rule,
    )


def declared_rule(rule: str) -> str:
    """Return a CEL rule without the checks that `_status_rule` and `_object_rule` add."""
    return _HAS_STATUS.sub(r"\1", _STATUS_RULE.sub(r"\1", rule))


def _is_written(status: str, fields: Raw) -> str:
    """Return a CEL expression for whether a status has any of its model's own fields."""
    own = (name for name in fields if name not in ("conditions", OBSERVED_GENERATION) and _has_cel_type(fields[name]))
    names = [name for name in map(_cel_name, own) if name.isascii() and name.isidentifier()]
    return " || ".join(f"has({status}.{name})" for name in names or ["conditions"])


def _has_cel_type(field: Raw) -> bool:
    """Return whether CEL can refer to a field. It can't if the field, or its items, may have any type."""
    inner = field.get("items") or field.get("additionalProperties")
    return _has_cel_type(inner) if inner else "type" in field or INT_OR_STRING in field


def _cel_name(name: str) -> str:
    return f"__{name}__" if name in _CEL_KEYWORDS else re.sub(r"__|[-./]", lambda match: _CEL_ESCAPES[match[0]], name)
