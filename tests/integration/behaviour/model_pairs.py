"""Draw random pydantic models, small changes to them, and values for their schemas."""

import copy
import dataclasses
import datetime
import ipaddress
import random
from typing import Annotated, Any, Literal

import pydantic
from pydantic import ConfigDict, Field, create_model

from opkit import schema as markers
from opkit._apiserver.schemas.schema import Schema
from opkit._crd.schemas.json_schemas import json_schema
from opkit._crd.schemas.structural import StructuralSchema

NAMES = ("a", "b", "c")
LEAVES = {
    "int": int,
    "float": float,
    "str": str,
    "bool": bool,
    "int-or-string": int | str,
    "quantity": markers.Quantity,
    "enum": Literal["a", "bb"],
    "wide enum": Literal["a", "bb", "cccc"],
    "int enum": Literal[1, 2],
    "date": datetime.date,
    "address": ipaddress.IPv4Address,
    "duration": markers.Duration,
    "secret": pydantic.SecretStr,
    "any": Any,
    "free-form": dict[str, Any],
    "embedded": Annotated[dict, markers.embedded()],
}
CONTAINERS = ("model", "model", "model", "list", "list", "map", "union", "twins")
NUMBER_RULES = ("self > self - self", "self != self + self", "self == oldSelf", "self > oldSelf", "type(self) == int")
SIZE_RULES = ("self.size() < 2", "size(self) != 1", "self == oldSelf")
RULES = {
    "int": NUMBER_RULES,
    "float": NUMBER_RULES,
    "str": SIZE_RULES,
    "map": SIZE_RULES,
    "list": (*SIZE_RULES, "self.all(x, !has(x.b))", "self.size() != 2 || self[0] != self[1]"),
    "model": (
        "!has(self.a) || !has(self.b)",
        "has(self.a)",
        "!has(self.b) || has(self.a)",
        "!has(self.a) || type(self.a) != double",
        "!has(self.a) || !has(self.a.b)",
        "self == oldSelf",
    ),
    "twins": ("self.a == self.b", "self.a != self.b"),
}
# The choices for each trait of a node. A trait that does not apply to the node's kind has no effect.
TRAITS = {
    "presence": ("required", "optional", "optional", "default", "default", "nullable", "absent", "absent"),
    "default": range(5),
    "low": (None, None, None, 0, 1, 2),
    "high": (None, None, None, 2, 2.5, 3),
    "is_exclusive": (False, False, True),
    "step": (None, None, None, None, 2, 4),
    "pattern": (None, None, None, "^[a-z]*$", "^a"),
    "merging": (None, None, None, "atomic", "set", ("a",), ("a", "b")),
    "extra": ("ignore", "ignore", "allow"),
    "rule": (None,) * 9 + tuple(range(6)),
    "description": (None, "Some text."),
}


@dataclasses.dataclass
class Node:
    """Describe a type, and how its parent declares it as a field."""

    kind: str
    traits: dict
    children: list

    def walk(self):
        """Yield this node and the descendants that its type uses."""
        yield self
        for child in self.children[: {"model": 3, "union": 3, "list": 1, "map": 1, "twins": 1}.get(self.kind, 0)]:
            yield from child.walk()


def draw_kind(rng, has_children):
    if has_children and rng.random() < 0.6:
        return rng.choice(CONTAINERS)
    return rng.choice([*LEAVES, "int", "int", "float", "str", "str", "int-or-string"])


def draw_node(rng, depth):
    traits = {name: rng.choice(choices) for name, choices in TRAITS.items()}
    return Node(draw_kind(rng, depth > 0), traits, [draw_node(rng, depth - 1) for _ in NAMES] if depth else [])


def mutated(rng, root):
    """Return a copy of a tree in which one node has another kind or one other trait."""
    root = copy.deepcopy(root)
    node = rng.choice(list(root.walk()))
    if rng.random() < 0.15:
        node.kind = draw_kind(rng, bool(node.children))
    else:
        name = rng.choice([name for name in TRAITS if name != "description" or rng.random() < 0.1])
        node.traits[name] = rng.choice(TRAITS[name])
    return root


def annotation(node):
    """Return the Python type that a node describes."""
    traits, kind = node.traits, node.kind
    low, high, merging = traits["low"], traits["high"], traits["merging"]
    sizes = Field(min_length=low, max_length=high and int(high))
    extras = []
    if kind in ("int", "float"):
        high = high and (int(high) if kind == "int" else high)
        bounds = {"gt": low, "lt": high} if traits["is_exclusive"] else {"ge": low, "le": high}
        made, extras = LEAVES[kind], [Field(multiple_of=traits["step"], **bounds)]
    elif kind == "str":
        made, extras = str, [sizes, Field(pattern=traits["pattern"])]
    elif kind == "list":
        made, extras = list[item_annotation(node.children[0])], [sizes]
        if merging == "set" or isinstance(merging, tuple):
            extras.append(markers.list_set() if merging == "set" else markers.list_map(*merging))
    elif kind == "map":
        made, extras = dict[str, item_annotation(node.children[0])], [sizes]
    elif kind == "model":
        made = create_model("Model", __config__=ConfigDict(extra=traits["extra"]), **fields(node.children))
    elif kind == "twins":
        twin = annotation(node.children[0])
        made = create_model("Twins", a=(twin, ...), b=(twin, ...))
    elif kind == "union":
        made, extras = union(node), [Field(discriminator="tag")]
    else:
        made = LEAVES[kind]
    if merging == "atomic" and kind in ("list", "map", "model"):
        extras.append(markers.atomic())
    if traits["rule"] is not None and kind in RULES:
        extras.append(markers.rule(RULES[kind][traits["rule"] % len(RULES[kind])], traits["description"]))
    return Annotated[(made, *extras, Field(description=traits["description"]))]


def item_annotation(node):
    return annotation(node) | None if node.traits["presence"] == "nullable" else annotation(node)


def union(node):
    """Return a union whose variants have one field each. It has a third variant if the node allows extra fields."""
    declared = fields(node.children)
    first, second, third = (
        create_model(name, tag=(Literal[name], ...), **({name: declared[name]} if name in declared else {}))
        for name in NAMES
    )
    return first | second | third if node.traits["extra"] == "allow" else first | second


def fields(children):
    declared = {}
    for name, child in zip(NAMES, children, strict=False):
        match child.traits["presence"]:
            case "required":
                declared[name] = (annotation(child), ...)
            case "optional":
                declared[name] = (annotation(child) | None, None)
            case "nullable":
                declared[name] = (annotation(child) | None, ...)
            case "default":
                made = annotation(child)
                declared[name] = (made, valid_value(random.Random(child.traits["default"]), made))
    return declared


def structure(type_):
    return StructuralSchema(json_schema(type_), "")


def valid_value(rng, type_):
    """Return a value that a type's schema accepts unchanged, or `None` if a few attempts find none."""
    schema = structure(type_).schema
    server = Schema({"properties": {"value": schema}})
    bodies = (server.complete({"value": draw_value(rng, schema)}, []) for _ in range(5))
    # kube-apiserver also checks a default against transition rules, with itself as the old value.
    return next((body.get("value") for body in bodies if not server.causes(body) + server.causes(body, body)), None)


def draw_pair(rng):
    """Return two models that a CRD can express, and whose schemas differ by one or two small changes."""

    def model(node):
        made = create_model("Case", **fields([node]))
        found = structure(made)
        return made, None if found.problems else found.schema

    while True:
        node = draw_node(rng, rng.choice((0, 1, 1, 2, 2)))
        old, before = model(node)
        for _ in range(20 if before else 0):
            changed = mutated(rng, node)
            new, after = model(mutated(rng, changed) if rng.random() < 0.2 else changed)
            if after and after != before:
                return old, new


STRINGS = ("", "a", "bb", "B1", "abc", "cccc", "1Gi")
FORMATTED = {"date": ("2024-02-29", "2025-01-01"), "ipv4": ("10.0.0.1", "10.0.0.2"), "duration": ("1h", "60m", "5s")}
INTEGERS = (-4, -1, 0, 1, 2, 3, 4, 6)


def draw_value(rng, schema, depth=2):
    """Return a value that the schema probably accepts."""
    if schema.get("nullable") and rng.random() < 0.25:
        return None
    if "enum" in schema:
        return rng.choice(schema["enum"])
    kinds = ["integer", "string"]
    if not schema.get("x-kubernetes-int-or-string"):
        kinds += ["number", "boolean", *(("object", "array") if depth > 0 else ())]
    match schema.get("type") or rng.choice(kinds):
        case "integer" | "number" as kind:
            numbers = (*INTEGERS, *((-0.5, 0.5, 1.5, 2.25, 2.75) if kind == "number" else ()))
            fitting = [one for one in numbers if schema.get("minimum", one) <= one <= schema.get("maximum", one)]
            return rng.choice([one for one in fitting if one % schema.get("multipleOf", 0.25) == 0] or numbers)
        case "string":
            return rng.choice(FORMATTED.get(schema.get("format"), STRINGS))
        case "boolean":
            return rng.random() < 0.5
        case "array":
            count = rng.randint(schema.get("minItems", 0), schema.get("maxItems", 4))
            items = [draw_value(rng, schema.get("items", {"nullable": True}), depth - 1) for _ in range(count)]
            return [items[0]] * count if items and rng.random() < 0.2 else items
    return draw_object(rng, schema, depth)


def draw_object(rng, schema, depth):
    named = schema.get("properties", {})
    made = {
        name: draw_value(rng, field)
        for name, field in named.items()
        if name in schema.get("required", ()) or rng.random() < 0.65
    }
    if "additionalProperties" in schema or schema.get("x-kubernetes-preserve-unknown-fields"):
        others = schema.get("additionalProperties", {"nullable": True})
        count = rng.randint(schema.get("minProperties", 0), schema.get("maxProperties", 4))
        unknown = [name for name in rng.sample([*NAMES, "z"], count) if name not in named]
        made |= {name: draw_value(rng, others, depth - 1) for name in unknown}
    if schema.get("x-kubernetes-embedded-resource"):
        made |= {"apiVersion": "v1", "kind": "Thing", "metadata": {"name": "thing"}}
    # Rules that compare two fields need equal values, and lists that differ only in their order.
    if "a" in made and named.get("a", 0) == named.get("b") and rng.random() < 0.5:
        made["b"] = made["a"][::-1] if isinstance(made["a"], list) else made["a"]
    return made
