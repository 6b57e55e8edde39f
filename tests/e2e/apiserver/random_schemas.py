"""
Generate random structural schemas, mostly valid, and values that mostly fit them.

Hypothesis isn't used: it repeats three of four schemas, and generates them more slowly than two servers validate them.
"""

import copy

NAMES = ["a", "b", "c"]
ANYTHING = [None, "", "x", 1, -1, 1.5, True, [], {}, ["x", 1], {"a": 1}, {"a": {"b": None}}]
VALUES = {
    "string": ["", "a", "ab", "b", "abcd", "5%", "1.2.3.4", "2026-01-02", "ä", "x"],
    "integer": [0, 1, 2, 3, 6, -1, 2**31, 2**63],
    "number": [0, 1, 1.5, 2.5, 0.25, -1, 1e40],
    "boolean": [True, False],
}

# Each constraint with its candidate values.
OF_INTEGERS = {
    "minimum": [0, 1, 2],
    "maximum": [1, 3],
    "exclusiveMinimum": [True],
    "exclusiveMaximum": [True],
    "multipleOf": [1, 2, 3],
    "enum": [[1, 2], [0]],
    "format": ["int32", "int64", "float", "wibble"],
}
LIMITS = {
    "string": {
        "minLength": [0, 1, 2],
        "maxLength": [1, 3],
        "pattern": ["^a", "b$", "^[a-z]*$", r"\d", "%"],
        "enum": [["a", "b"], ["ab", "5%"], ["a", None]],
        "format": ["ipv4", "date", "date-time", "duration", "byte", "hostname", "uri", "wibble", "int32"],
    },
    "integer": OF_INTEGERS,
    "number": OF_INTEGERS
    | {"minimum": [0.5, 1], "maximum": [1, 1.5], "enum": [[1, 1.5]], "format": ["float", "double"]},
    "object": {"minProperties": [1, 2], "maxProperties": [0, 1, 2], "x-kubernetes-map-type": ["atomic", "granular"]},
    "array": {"minItems": [1, 2], "maxItems": [0, 1, 2]},
}

PRESERVE = {"x-kubernetes-preserve-unknown-fields": True}
OTHERS = {
    "int-or-string": {"x-kubernetes-int-or-string": True},
    "anything": PRESERVE,
    "empty": {"type": "object"},
    "open": {"type": "object", **PRESERVE},
    "resource": {"type": "object", "x-kubernetes-embedded-resource": True, **PRESERVE},
}
SIMPLE = ["string", "string", "integer", "integer", "number", "boolean", *OTHERS]
NESTED = ["object", "object", "list", "set", "map-list", "map"]

# Changes that make most schemas invalid.
FAULTS = [
    {"type": None},
    {"type": "text"},
    {"type": "null"},
    {"type": "array"},
    {"type": "object"},
    {"$ref": "#/x"},
    {"id": "x"},
    {"uniqueItems": True},
    {"pattern": "(?!x)"},
    {"nullable": True, "x-kubernetes-int-or-string": True},
    {"x-kubernetes-preserve-unknown-fields": False},
    {"x-kubernetes-embedded-resource": True},
    {"x-kubernetes-list-type": "set"},
    {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["a"]},
    {"x-kubernetes-map-type": "deep"},
    {"additionalProperties": {"type": "string"}},
    {"properties": {"a": {}}},
    {"items": {}},
    {"anyOf": [{"type": "string"}]},
    {"allOf": [{"default": 1}]},
    {"not": {"properties": {"zz": {"minLength": 1}}}},
    {"default": "x"},
    {"default": {"a": 1, "zz": 2}},
    {"default": []},
]


class Maker:
    """Generate schemas and values from a `random.Random`."""

    def __init__(self, random):
        self.random = random

    def field(self):
        """Return a schema and values for it. One schema in six has an injected fault."""
        schema = self.schema(2)
        if self._once_in(6):
            place = self.random.choice(list(places(schema)))
            place |= copy.deepcopy(self.random.choice(FAULTS))
            if place.get("type", "") is None:
                del place["type"]
        return schema, [self.value(schema) for _ in range(5)]

    def change(self):
        """Return a schema before and after a change, with an initial value and variations of it."""
        before = self.schema(2)
        after = copy.deepcopy(before)
        place = self.random.choice(list(places(after)))
        place |= self._limits(place["type"], 1) if place.get("type") in LIMITS else {"nullable": True}
        if self._once_in(4):
            place |= self.schema(1)
        values = [self.value(before)]
        for _ in range(4):
            values.append(self._altered(values[0], self.value(after)))
        return [before, after], values

    def _altered(self, value, other):
        """Return `value` with some parts taken from `other`."""
        if isinstance(value, dict) and isinstance(other, dict) and not self._once_in(6):
            names = {*value, *other}
            picked = {name: self._altered(value.get(name), other.get(name)) for name in sorted(names)}
            return {name: child for name, child in picked.items() if child is not None or self._once_in(4)}
        if isinstance(value, list) and isinstance(other, list) and not self._once_in(6):
            return [*value, *other[:1]]
        return copy.deepcopy(self.random.choice([value, value, other]))

    def schema(self, depth):
        """Return a schema with at most `depth` nested levels."""
        kind = self.random.choice([*SIMPLE, *NESTED, *NESTED] if depth else SIMPLE)
        if kind == "object":
            made = self._object(depth)
        elif kind == "map":
            made = {"type": "object", "additionalProperties": self._one([True, False, *[self.schema(depth - 1)] * 4])}
        elif kind in NESTED:
            made = self._list(kind, depth)
        elif kind in LIMITS:
            made = {"type": kind, **self._limits(kind, 2), **self._alternatives(lambda: self._limits(kind, 1))}
        else:
            made = copy.deepcopy(OTHERS.get(kind, {"type": kind}))
            if kind == "int-or-string" and self._once_in(2):
                made |= self._limits(self._one(["string", "integer"]), 1)
        if self._once_in(8):
            made["nullable"] = True
        if self._once_in(8):
            made["default"] = self.value(made)
        return made

    def value(self, schema):
        """Return a value that probably fits the schema."""
        if self._once_in(12):
            return self._one(ANYTHING)
        kind = schema.get("type")
        if kind == "object":
            return self._fields(schema)
        if kind == "array":
            items = schema.get("items", {})
            return [self.value(items if isinstance(items, dict) else {}) for _ in range(self.random.randrange(4))]
        return self._one(schema.get("enum") or VALUES.get(kind, ANYTHING))

    def _fields(self, schema):
        made = {name: self.value(child) for name, child in schema.get("properties", {}).items() if not self._once_in(4)}
        more = schema.get("additionalProperties")
        if more or self._once_in(5):
            made[self._one([*NAMES, "x"])] = self.value(more if isinstance(more, dict) else {})
        if schema.get("x-kubernetes-embedded-resource") and not self._once_in(4):
            made |= {"apiVersion": "v1", "kind": "A"}
        return made

    def _object(self, depth):
        names = self.random.sample(NAMES, self.random.randint(1, 3))
        made = {"type": "object", "properties": {name: self.schema(depth - 1) for name in names}}
        made |= self._limits("object", 1) | self._alternatives(lambda: self._branch(made["properties"]))
        if self._once_in(3):
            made["required"] = [self._one([*names, *names, "a"])]
        return made | (PRESERVE if self._once_in(4) else {})

    def _branch(self, fields):
        """Return a branch of an alternative that requires or constrains one field."""
        name = self._one(sorted(fields))
        kind = fields[name].get("type")
        limits = {"properties": {name: self._limits(kind, 1)}} if kind in LIMITS else {}
        return self._one([{"required": [name]}, limits, {"required": [name], **limits}])

    def _list(self, kind, depth):
        items = self.schema(depth - 1)
        made = {"type": "array", "items": items, **self._limits("array", 1)}
        if kind == "map-list":
            items = {"type": "object", "properties": {"a": {"type": "string"}, "b": items}, "required": ["a"]}
            return made | {"items": items, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["a"]}
        if kind == "set" and items.get("type") not in ("object", "array"):
            return made | {"x-kubernetes-list-type": "set"}
        return made

    def _limits(self, kind, most):
        names = self.random.sample(sorted(LIMITS[kind]), self.random.randint(most == 1, most))
        return {name: self._one(LIMITS[kind][name]) for name in names}

    def _alternatives(self, branch):
        """Occasionally return one of allOf, anyOf, oneOf and not."""
        if not self._once_in(5):
            return {}
        name = self._one(["allOf", "anyOf", "oneOf", "not"])
        return {name: branch() if name == "not" else [branch() for _ in range(self.random.randint(1, 3))]}

    def _one(self, choices):
        return copy.deepcopy(self.random.choice(choices))

    def _once_in(self, times):
        return not self.random.randrange(times)


def places(schema):
    """Yield the schema and all nested schemas."""
    yield schema
    for child in schema.get("properties", {}).values():
        yield from places(child)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            yield from places(schema[name])


def smaller(value):
    """Yield copies of the value with one part removed, largest parts first."""
    if isinstance(value, dict):
        yield from (child for child in value.values() if isinstance(child, dict))
        yield from ({key: child for key, child in value.items() if key != left_out} for left_out in value)
        yield from ({**value, key: less} for key, child in value.items() for less in smaller(child))
    elif isinstance(value, list):
        yield from (value[:n] + value[n + 1 :] for n in range(len(value)))
        yield from ([*value[:n], less, *value[n + 1 :]] for n, child in enumerate(value) for less in smaller(child))
