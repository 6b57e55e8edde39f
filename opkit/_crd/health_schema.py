"""Add the status fields and printer columns of `health=True` to a generated CRD."""

from collections.abc import Iterator, Sequence

from opkit._core.api.health import NOT_OBSERVED, OBSERVED_GENERATION
from opkit._crd import health_checks, markers
from opkit._crd.columns import Column
from opkit._crd.health_rules import object_rule, status_rule
from opkit._crd.markers import RULES
from opkit._crd.structural import Schema, StructuralSchema

_GENERATION = {"default": NOT_OBSERVED, "format": "int64", "type": "integer"}

# These would reject a status with only the health fields, or keep the server from applying the default.
_DROPPED = ("required", "oneOf", "minProperties", "nullable")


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
        status[RULES] = [{**rule, "rule": status_rule(rule["rule"], fields)} for rule in status[RULES]]
    root = {**root, "properties": {**root["properties"], "status": dict(sorted(status.items()))}}
    if RULES in root:
        root[RULES] = [{**rule, "rule": object_rule(rule["rule"], fields)} for rule in root[RULES]]
    return root


def with_health_columns(columns: Sequence[Column]) -> tuple[Column, ...]:
    """Return the columns with Ready and Reason, which come before the age."""
    missing = health_checks.missing_columns([column.as_dict() for column in columns])
    ages = (index for index, column in enumerate(columns) if column.path == ".metadata.creationTimestamp")
    position = next(ages, len(columns))
    return (*columns[:position], *missing, *columns[position:])
