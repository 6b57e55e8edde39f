"""Test the detection of breaking CRD changes."""

import pytest

from opkit._cli.manifests.breaking import breaking_changes


def definition(spec, *, scope="Namespaced", served=("v1",), subresources=("status",)):
    """Return a CRD with this schema for `spec`."""
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": {"type": "object", **spec}}}}
    versions = [
        {"name": name, "served": name in served, "schema": schema, "subresources": {key: {} for key in subresources}}
        for name in ("v1", "v2")
    ]
    return {"spec": {"scope": scope, "names": {"kind": "Shop"}, "versions": versions}}


def field(**schema):
    return {"properties": {"a": schema}}


@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        (field(type="string"), {"properties": {}}, "spec.a was removed"),
        (field(type="string"), field(type="integer"), "spec.a changed from string to integer"),
        (field(type="string"), {**field(type="string"), "required": ["a"]}, "spec.a is now required"),
        ({"properties": {}}, {**field(type="string"), "required": ["a"]}, "spec.a is now required"),
        (field(enum=["x", "y", "z"]), field(enum=["x"]), "spec.a can no longer be y, z"),
        (field(type="string"), field(type="string", enum=["x", "y"]), "spec.a must now be one of x, y"),
        (field(maximum=10), field(maximum=5), "spec.a now has maximum 5 (was 10)"),
        (field(), field(minLength=1), "spec.a now has minLength 1"),
        (field(pattern="a"), field(pattern="b"), "spec.a now has pattern b (was a)"),
        (field(maximum=5), field(maximum=5, exclusiveMaximum=True), "spec.a now has exclusiveMaximum"),
        (field(nullable=True), field(), "spec.a can no longer be null"),
        (
            field(items=field(type="string")),
            field(items=field(type="object")),
            "spec.a[].a changed from string to object",
        ),
        (
            field(additionalProperties=field(maxLength=2)),
            field(additionalProperties=field(maxLength=1)),
            "spec.a.*.a now has maxLength 1 (was 2)",
        ),
    ],
)
def test_narrower_schema_is_a_breaking_change(old, new, expected_text):
    assert list(breaking_changes(definition(old), definition(new))) == [f"v1: {expected_text}"]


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
def test_wider_schema_is_not_a_breaking_change(old, new):
    assert not list(breaking_changes(definition(old), definition(new)))


@pytest.mark.parametrize(
    ("change", "expected_text"),
    [
        ({"scope": "Cluster"}, "the scope changed from Namespaced to Cluster"),
        ({"served": ("v2",)}, "v1 is no longer served"),
        ({"subresources": ()}, "v1 no longer has the status subresource"),
    ],
)
def test_changed_scope_or_removed_version_or_subresource_is_breaking(change, expected_text):
    assert list(breaking_changes(definition({}), definition({}, **change))) == [expected_text]
