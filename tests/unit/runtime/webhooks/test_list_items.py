"""Test that list items keep their own undeclared fields when a mutating handler's model has only some fields."""

import copy
import dataclasses
from typing import Annotated

import pydantic
import pytest

import opkit
from opkit.testing import WebhookFailed
from tests.unit.runtime.conftest import WEBAPPS

pytestmark = pytest.mark.rule("23.4")


class Mount(pydantic.BaseModel):
    name: str | None = None
    path: str | None = None
    readOnly: bool = False
    mode: str = "plain"


class Container(pydantic.BaseModel):
    name: str
    volume_mounts: list[Mount] = pydantic.Field(alias="mounts")


class Spec(pydantic.BaseModel):
    containers: list[Container]


@dataclasses.dataclass
class PlainMount:
    name: str | None = None
    path: str | None = None
    readOnly: bool = False
    mode: str = "plain"


@dataclasses.dataclass
class PlainContainer:
    name: str
    mounts: list[PlainMount]


@dataclasses.dataclass
class PlainSpec:
    containers: list[PlainContainer]


@pytest.fixture(params=[Spec, PlainSpec])
def model(request):
    return request.param


@pytest.fixture
def mutated(registry, event_injector):
    """Return a function that creates an object with this spec, and returns the spec after one call of a mutator."""

    def mutated(model, change, spec):
        @opkit.mutate(*WEBAPPS, when=lambda body: not body.labels, registry=registry)
        def mutate(spec: model, body, patch):
            patch.metadata.labels["mutated"] = "true"
            change(spec, body, patch)

        op = event_injector(registry)
        return op.get(op.add("webapps", "a", spec=spec)).spec

    return mutated


@pytest.fixture
def mounts_after(mutated, model):
    """Return a function that edits the mounts of the second of two equal containers, and returns path and subPath."""

    def mounts_after(edit, mounts):
        def change(spec, body, patch):
            container = spec.containers[1]
            items = container.volume_mounts if model is Spec else container.mounts
            items[:] = edit(items)
            patch.spec = spec

        containers = [{"name": name, "mounts": mounts} for name in ("first", "second")]
        first, second = mutated(model, change, {"containers": containers})["containers"]
        assert [one.get("subPath") for one in first["mounts"]] == [one.get("subPath") for one in mounts]
        return " ".join(f"{one.get('path', '')}={one.get('subPath', '')}" for one in second["mounts"])

    return mounts_after


def mounts(text, name="data"):
    """Return the mounts for words such as `path=subPath`."""
    pairs = (word.split("=") for word in text.split())
    return [{key: one for key, one in (("name", name), ("path", path), ("subPath", sub)) if one} for path, sub in pairs]


def edited(item, **values):
    for name, value in values.items():
        setattr(item, name, value)
    return item


def copied(item, **values):
    return edited(copy.copy(item), **values)


def new(like, path):
    return type(like)(name=like.name, path=path)


@pytest.mark.parametrize("change", [edited, copied])
@pytest.mark.parametrize(
    ("before", "edit", "after"),
    [
        ("a=1 b=2", lambda items, change: [change(one, readOnly=True) for one in items], "a=1 b=2"),
        ("a=1 b=2", lambda items, change: [change(one, mode="shared") for one in items[::-1]], "b=2 a=1"),
        ("a=1 b=2", lambda items, change: [change(items[1], readOnly=True)], "b=2"),
        ("a=1 b= c=3", lambda items, change: [change(one, mode="shared") for one in items[1:]], "b= c=3"),
        ("a=1 b=2", lambda items, change: [change(items[1])], "b=2"),
        ("a=1", lambda items, change: [new(items[0], "c"), change(items[0], readOnly=True)], "c= a=1"),
        (
            "a=1 b=2",
            lambda items, change: [new(items[0], "c"), *(change(one, mode="shared") for one in items)],
            "c= a=1 b=2",
        ),
        ("a=1 b=1", lambda items, change: [change(one, path=one.path * 2) for one in items], "aa=1 bb=1"),
        ("=1 =2", lambda items, change: [change(one, readOnly=True) for one in items], "=1 =2"),
        ("=1 =2", lambda items, change: [*items, new(items[0], "c")], "=1 =2 c="),
        ("=1 =1", lambda items, change: [change(items[1], readOnly=True)], "=1"),
    ],
)
@pytest.mark.full(keep=6)
def test_items_that_share_a_name_keep_their_own_fields(mounts_after, change, before, edit, after):
    assert mounts_after(lambda items: edit(items, change), mounts(before)) == after


@pytest.mark.parametrize("name", ["data", None])
@pytest.mark.parametrize(
    ("before", "edit", "after"),
    [
        ("a=1 b=2", lambda items: [edited(items[0], path="b"), edited(items[1], path="a")], "b=1 a=2"),
        ("a=1 aa=2", lambda items: [edited(one, path=f"a{one.path}") for one in items], "aa=1 aaa=2"),
        ("a=1 b=2", lambda items: [edited(items[1], name="other", path="c")], "c=2"),
        ("=1 =2", lambda items: [edited(items[1], readOnly=True)], "=2"),
        ("=1 =2", lambda items: items[1:], "=2"),
        ("= =2", lambda items: items[:1], "="),
    ],
)
@pytest.mark.full(keep=4)
def test_item_that_is_edited_in_place_is_recognized_whatever_changes(mounts_after, name, before, edit, after):
    assert mounts_after(edit, mounts(before, name)) == after


@pytest.mark.parametrize("name", ["data", None])
@pytest.mark.parametrize(
    ("before", "edit"),
    [
        ("=1 =2", lambda items: [new(items[1], None)]),
        ("= =2", lambda items: [new(items[1], None)]),
        ("a=1 b=2", lambda items: [new(items[0], "c"), items[1]]),
        ("a=1 b=2", lambda items: [new(items[1], "c")]),
        ("a=1 aa=2", lambda items: [new(item, f"a{item.path}") for item in items]),
        ("a=1", lambda items: [new(items[0], "b"), new(items[0], "c")]),
    ],
)
@pytest.mark.full(keep=5)
def test_ambiguous_item_fails_the_request(mounts_after, name, before, edit):
    with pytest.raises(WebhookFailed, match=r"spec\.containers\[1\]\.mounts .* ambiguous .* edit the items in place"):
        mounts_after(edit, mounts(before, name))


def test_flag_does_not_identify_an_item(mounts_after):
    first, second = mounts("a=1 b=2")
    before = [first, {**second, "readOnly": True}]
    assert mounts_after(lambda items: [copied(one, readOnly=not one.readOnly) for one in items], before) == "a=1 b=2"


class Flat(pydantic.BaseModel):
    mounts: list[Mount]


@pytest.mark.parametrize(
    "items",
    [
        lambda spec, body: [{**one.model_dump(exclude_unset=True), "added": "x"} for one in spec.mounts[1:]],
        lambda spec, body: [{**one, "added": "x"} for one in body.spec["mounts"][1:]],
    ],
)
def test_items_that_are_assigned_as_dicts_keep_their_own_fields(mutated, items):
    def change(spec, body, patch):
        patch.spec["mounts"] = items(spec, body)

    found = mutated(Flat, change, {"mounts": mounts("a=1 b= c=3")})["mounts"]
    assert found == [{**one, "added": "x"} for one in mounts("b= c=3")]


def test_new_item_with_an_undeclared_field_does_not_replace_one_with_the_same_value(mutated):
    def change(spec, body, patch):
        patch.spec["mounts"] = [*mounts("c=1"), *(copied(one, readOnly=True) for one in spec.mounts)]

    found = mutated(Flat, change, {"mounts": mounts("a=1 b=2")})["mounts"]
    assert [(one["path"], one["subPath"]) for one in found] == [("c", "1"), ("a", "1"), ("b", "2")]


class Sorted(pydantic.BaseModel):
    mounts: Annotated[list[Mount], pydantic.AfterValidator(lambda items: sorted(items, key=lambda one: one.path))]


def test_items_that_a_validator_has_sorted_are_not_mixed_up(mutated):
    def change(spec, body, patch):
        spec.mounts[0].readOnly = True
        patch.spec = spec

    first, second = mounts("a=1 b=2")
    assert mutated(Sorted, change, {"mounts": [second, first]})["mounts"] == [first | {"readOnly": True}, second]
