"""Breaking changes of definitions: each is told in one line, and what breaks nothing is not."""

import pytest

from opkit._cli.manifests.breaking import breaking_changes


def definition(spec, *, scope="Namespaced", served=("v1",), subresources=("status",)):
    """A definition whose objects have this schema for their spec."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object", **spec}}}}
    versions = [
        {"name": name, "served": name in served, "schema": schema, "subresources": {key: {} for key in subresources}}
        for name in ("v1", "v2")
    ]
    return {"spec": {"scope": scope, "names": {"kind": "Shop"}, "versions": versions}}


def field(**schema):
    return {"properties": {"a": schema}}


@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        (field(type="string"), {"properties": {}}, "spec.a is gone"),
        (field(type="string"), field(type="integer"), "spec.a is integer, and was string"),
        (field(type="string"), {**field(type="string"), "required": ["a"]}, "spec.a is required now"),
        ({"properties": {}}, {**field(type="string"), "required": ["a"]}, "spec.a is required now"),
        (field(enum=["x", "y", "z"]), field(enum=["x"]), "spec.a can't be y, z any more"),
        (field(type="string"), field(type="string", enum=["x", "y"]), "spec.a must be one of x, y now"),
        (field(maximum=10), field(maximum=5), "spec.a has the maximum 5 now, and had 10"),
        (field(), field(minLength=1), "spec.a has the minLength 1 now"),
        (field(pattern="a"), field(pattern="b"), "spec.a has the pattern b now, and had a"),
        (field(maximum=5), field(maximum=5, exclusiveMaximum=True), "spec.a has exclusiveMaximum now"),
        (field(nullable=True), field(), "spec.a can't be null any more"),
        (field(items=field(type="string")), field(items=field(type="object")), "spec.a[].a is object, and was string"),
        (
            field(additionalProperties=field(maxLength=2)),
            field(additionalProperties=field(maxLength=1)),
            "spec.a.*.a has the maxLength 1 now, and had 2",
        ),
    ],
)
def test_what_is_narrower_is_told(old, new, told):
    assert list(breaking_changes(definition(old), definition(new))) == [f"v1: {told}"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (field(type="string"), {"properties": {"a": {"type": "string"}, "b": {"type": "string"}}}),
        (field(type="string"), {**field(type="string", default="x"), "required": ["a"]}),
        (field(type="string"), {"properties": {}, "x-kubernetes-preserve-unknown-fields": True}),
        (field(enum=["x"]), field(enum=["x", "y"])),
        (field(enum=["x"]), field()),
        (field(minimum=2, maximum=5), field(minimum=1, maximum=6)),
        (field(type="integer"), field(**{"x-kubernetes-int-or-string": True})),
        (field(description="old"), field(description="new")),
    ],
)
def test_what_is_wider_is_fine(old, new):
    assert not list(breaking_changes(definition(old), definition(new)))


@pytest.mark.parametrize(
    ("change", "told"),
    [
        ({"scope": "Cluster"}, "the scope is Cluster, and was Namespaced"),
        ({"served": ("v2",)}, "v1 is not served any more"),
        ({"subresources": ()}, "v1 has no subresource status any more"),
    ],
)
def test_what_concerns_all_objects_is_told(change, told):
    assert list(breaking_changes(definition({}), definition({}, **change))) == [told]
