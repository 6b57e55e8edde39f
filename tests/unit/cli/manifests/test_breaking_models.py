"""Test which changes to a model are reported as breaking."""

import datetime
import uuid
from typing import Annotated, Any, Literal

import pytest
from pydantic import UUID4, ConfigDict, Field, SecretStr, create_model

from opkit import schema
from opkit._crd.schemas.structural import schema_of
from opkit._generate.crds.breaking import breaking_changes

from .test_breaking import DROPPED, INVALID, UNKNOWN_DROPPED, definition, version

FREE = dict[str, Any]
EMBEDDED = Annotated[dict, schema.embedded()]
MISSING = "so stored objects without it are invalid"
UPDATES = "so updates of stored objects may be rejected"


def model(extra="ignore", **fields):
    """Return a model. A field is a type, or a type and a default."""
    declared = {name: field if isinstance(field, tuple) else (field, ...) for name, field in fields.items()}
    return create_model("Model", __config__=ConfigDict(extra=extra), **declared)


def optional(type_):
    return type_ | None, None


def limited(type_, **limits):
    return Annotated[type_, Field(**limits)]


def ruled(type_, text, message=None):
    return Annotated[type_, schema.rule(text, message)]


def keyed(*keys):
    return Annotated[list[model(x=str, y=str)], schema.list_map(*keys)]


def union(**variants):
    first, second, *others = (model(kind=Literal[tag], **fields) for tag, fields in variants.items())
    return limited(first | second | others[0] if others else first | second, discriminator="kind")


def changes(old, new):
    """Return the lines for a change to the field `spec.a`."""
    return list(breaking_changes(*(definition(version(spec=schema_of(model(a=one)))) for one in (old, new))))


X, OPEN_X = model(x=optional(int)), model("allow", x=optional(int))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (X, model(), [f".x was removed, {DROPPED}"]),
        (OPEN_X, X, [f" {UNKNOWN_DROPPED}"]),
        (list[OPEN_X], list[X], [f"[] {UNKNOWN_DROPPED}"]),
        (dict[str, OPEN_X], dict[str, X], [f".* {UNKNOWN_DROPPED}"]),
        (dict[str, int], X, [f" {UNKNOWN_DROPPED}"]),
        (FREE, X, [f".x changed from any type to integer, {INVALID}", f" {UNKNOWN_DROPPED}"]),
        (model("allow"), OPEN_X, [f".x changed from any type to integer, {INVALID}"]),
        (dict[str, str], OPEN_X, [f".x changed from string to integer, {INVALID}"]),
        (X, dict[str, str], [f".x changed from integer to string, {INVALID}"]),
        (FREE, dict[str, str], [f".* changed from any type to string, {INVALID}"]),
        (FREE, model("allow", x=(Any, None)), [".x can no longer be null, so stored nulls are dropped"]),
        (int | None, optional(int), [" can no longer be null, so stored nulls are dropped"]),
        (list[int | None], list[int], [f"[] can no longer be null, {INVALID}"]),
        (FREE, EMBEDDED, [f" is now an embedded resource, {INVALID} or lose unknown metadata"]),
        (X, model(x=int), [f".x is now required, {MISSING}"]),
        (model(x=(int, 1)), model(x=int), [f".x is now required, {MISSING}"]),
        (model(), model(x=int), [f".x is now required, {MISSING}"]),
        (model(), model(x=(limited(int, ge=1), 0)), [f".x has an invalid default, {MISSING}"]),
        (union(p={}, q={}), union(p={"x": int}, q={}), [f".x is now required if kind is p, {MISSING}"]),
        (union(p={}, q={}, r={}), union(p={}, q={}), [f".kind can no longer be r, {INVALID}"]),
    ],
)
def test_lost_or_missing_field_is_reported(old, new, expected):
    assert changes(old, new) == [f"v1: spec.a{line}" for line in expected]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("old", "new", "expected_text"),
    [
        (str, int, "changed from string to integer"),
        (float, int, "changed from number to integer"),
        (int | str, int, "changed from int-or-string to integer"),
        (int | str, str, "changed from int-or-string to string"),
        (int | str, float, "changed from int-or-string to number"),
        (int | str, bool, "changed from int-or-string to boolean"),
        (int | str, X, "changed from int-or-string to object"),
        (float, int | str, "changed from number to int-or-string"),
        (bool, int | str, "changed from boolean to int-or-string"),
        (X, int | str, "changed from object to int-or-string"),
        (Any, int | str, "changed from any type to int-or-string"),
        (Any, FREE, "changed from any type to object"),
        (Literal["x", "y", "z"], Literal["x"], "can no longer be y, z"),
        (Literal["x", "yy"], limited(str, max_length=1), "can no longer be yy"),
        (str, Literal["x", "y"], "must now be one of x, y"),
        (limited(int, le=10), limited(int, le=5), "now has maximum 5 (was 10)"),
        (limited(int, le=5), limited(int, lt=5), "now has exclusiveMaximum 5 (was maximum 5)"),
        (limited(float, gt=0.5), limited(float, ge=1.5), "now has minimum 1.5 (was exclusiveMinimum 0.5)"),
        # The API server compares the integer 2 with the bound 2.
        (limited(int, le=2), limited(float, lt=2.5), "now has exclusiveMaximum 2.5 (was maximum 2)"),
        (int, limited(int, ge=0) | str, "now has minimum 0"),
        (limited(int, multiple_of=2), limited(int, multiple_of=4), "now has multipleOf 4 (was 2)"),
        (str, limited(str, min_length=1), "now has minLength 1"),
        (list[int], limited(list[int], max_length=3), "now has maxItems 3"),
        (dict[str, int], limited(dict[str, int], max_length=3), "now has maxProperties 3"),
        (limited(str, pattern="a"), limited(str, pattern="b"), "now has pattern b (was a)"),
        (str, datetime.date, "now has format date"),
        (uuid.UUID, UUID4, "now has format uuid4 (was uuid)"),
        (list[str], set[str], "must now have unique items"),
        (list[model(x=str, y=str)], keyed("x"), "must now have items with a unique x"),
        (keyed("x", "y"), keyed("x"), "must now have items with a unique x"),
        (keyed("x"), keyed("y"), "must now have items with a unique y"),
        (int, ruled(int, "self > 0"), "has the new rule `self > 0`"),
        (ruled(int, "self > 0"), ruled(int, "self > 1"), "has the new rule `self > 1`"),
        (X, ruled(X, "!has(self.x) || self.x > 0"), "has the new rule `!has(self.x) || self.x > 0`"),
        (
            model(),
            ruled(model(x=(int, 0)), "!has(self.x) || self.x > 0"),
            "has the new rule `!has(self.x) || self.x > 0`",
        ),
    ],
)
def test_narrower_field_is_reported(old, new, expected_text):
    assert changes(old, new) == [f"v1: spec.a {expected_text}, {INVALID}"]


def test_new_transition_rule_is_reported():
    expected = f"v1: spec.a has the new rule `self == oldSelf`, {UPDATES}"
    assert changes(int, ruled(int, "self == oldSelf")) == [expected]


X_AND_Y = model(x=optional(int), y=(int, 1))


@pytest.mark.parametrize(
    ("rule", "old", "new", "path"),
    [
        ("self.x <= self.y", model(x=int, y=(int, 9)), model(x=int, y=(int, 1)), ".y"),
        ("self.x <= self.y", model(x=int, y=(int, 9)), model(x=int, y=optional(int)), ".y"),
        ("!has(self.x)", X, model(x=(int, 1)), ".x"),
        ("!has(self.__in__)", model(**{"in": optional(int)}), model(**{"in": (int, 1)}), ".in"),
        ("self.p.x > 0", model(p=(X, {"x": 1})), model(p=(X, {"x": 0})), ".p"),
        ("self.x / 2 == 1", model(x=int), model(x=float), ".x"),
        ("self.x < self.y", model(x=schema.Duration, y=str), model(x=str, y=str), ".x"),
        ("self.x == self.y", model(x=set[int], y=set[int]), model(x=list[int], y=set[int]), ".x"),
        ("self[0] != self[1]", list[X], list[X_AND_Y], "[].y"),
        ("self.all(p, !has(p.x))", list[X], list[model(x=(int, 1))], "[].x"),
        ("self.all(k, v, !has(v.x))", dict[str, X], dict[str, model(x=(int, 1))], ".*.x"),
        ("self.filter(p, true).all(q, !has(q.x))", list[X], list[model(x=(int, 1))], "[].x"),
        ("self.all(p, p.exists(q, !has(q.x)))", list[list[X]], list[list[model(x=(int, 1))]], "[][].x"),
    ],
)
def test_changed_input_of_an_unchanged_rule_is_reported(rule, old, new, path):
    expected = f"v1: spec.a{path} changed, and the rule `{rule}` of spec.a reads it, {INVALID}"
    assert changes(ruled(old, rule), ruled(new, rule)) == [expected]


@pytest.mark.parametrize(
    ("rule", "old", "new"),
    [
        ("self.x > 0", X, X_AND_Y),
        ("self.x > 0", model(x=int), model(x=(limited(int, description="Text."), 1))),
        ("self.x > 0", model(x=limited(int, le=5)), model(x=int)),
        ("self.p.x > 0", model(p=(X, {"x": 1})), model(p=(X_AND_Y, {"x": 1, "y": 1}))),
        ("has(self.p)", model(p=optional(X)), model(p=optional(X_AND_Y))),
        ("self.size() < 3 && size(self) > 0", list[X], list[X_AND_Y]),
        ("self.all(p, p.x > 0)", list[X], list[X_AND_Y]),
        ("self[0] != self[1]", list[model()], list[X]),
        ("self == oldSelf", X, X_AND_Y),
        ("!has(oldSelf.p) || self.p == oldSelf.p", model(p=optional(X)), model(p=optional(X_AND_Y))),
    ],
)
def test_change_that_a_rule_does_not_see_is_not_reported(rule, old, new):
    assert changes(ruled(old, rule), ruled(new, rule)) == []


@pytest.mark.full(keep=2)
@pytest.mark.parametrize(
    ("old", "new"),
    [
        (model(), X),
        (X, X_AND_Y),
        (model(x=int), X),
        ((int, 1), (int, 2)),
        (int, limited(int, description="Text.")),
        (X, OPEN_X),
        (OPEN_X, model("allow")),
        (X, FREE),
        (X, Any),
        (X, dict[str, int]),
        (dict[str, int], OPEN_X),
        (dict[str, X], FREE),
        (list[X | None], list[Any]),
        (EMBEDDED, FREE),
        (int, float),
        (int, int | None),
        (int, int | str),
        (str, int | str),
        (int | str, Any),
        (int, schema.Quantity),
        (str, SecretStr),
        (datetime.date, str),
        (UUID4, uuid.UUID),
        (Literal["x"], Literal["x", "y"]),
        (Literal["x"], limited(str, max_length=5, pattern="^[a-z]+$")),
        (limited(int, ge=2, le=5), limited(int, ge=1, le=6)),
        (limited(int, ge=1), limited(int, gt=0)),
        (limited(int, gt=0), limited(int, ge=1)),
        (limited(float, le=5), limited(float, lt=6)),
        (limited(int, multiple_of=4), limited(int, multiple_of=2)),
        (str, limited(str, min_length=0)),
        (set[str], list[str]),
        (keyed("x"), keyed("x", "y")),
        (keyed("x"), list[model(x=str, y=str)]),
        (list[str], Annotated[list[str], schema.atomic()]),
        (X, Annotated[X, schema.atomic()]),
        (union(p={}, q={}), union(p={}, q={}, r={"x": int})),
        (union(p={"x": int}, q={}), union(p={"x": optional(int), "y": optional(int)}, q={})),
        (model(kind=Literal["p"], x=int), union(p={"x": int}, q={"y": int})),
        (ruled(int, "self > 0"), int),
        (ruled(int, "self > 0"), ruled(int, "self > 0", "must be positive")),
        (model(), model(x=optional(ruled(int, "self > 0")))),
        (model(), ruled(X, "!has(self.x) || self.x > 0")),
    ],
)
def test_harmless_change_is_not_reported(old, new):
    assert changes(old, new) == []
