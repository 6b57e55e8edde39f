"""Test the patch from a stored object to a model: only differences are written, and unknown fields stay."""

import copy
import dataclasses
import datetime
import gc
import weakref
from typing import Annotated, Any

import pydantic
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import BaseModel

import opkit
from opkit import schema
from opkit._apiserver.merging.patches import apply_merge_patch
from opkit._crd.changes import changes
from opkit._crd.models import may_alias_input, read
from tests.support.sizes import cases


class Port(BaseModel):
    name: str
    port: int = 80


class Limits(BaseModel):
    cpu: str | None = None
    memory: str | None = None


class Status(BaseModel):
    phase: str | None = None
    replicas: int = 0
    tags: set[str] = set()
    labels: dict[str, str] = {}
    limits: Limits = Limits()
    names: list[str] = []
    ports: Annotated[list[Port], schema.list_map("name")] = []
    since: datetime.datetime | None = None
    secret: pydantic.SecretStr | None = None


@pytest.mark.rule("18.5")
@pytest.mark.parametrize(
    ("stored", "change", "patch"),
    [
        ({}, {}, {}),
        ({}, {"replicas": 0}, {"replicas": 0}),
        ({"replicas": 0}, {"replicas": 0}, {}),
        ({}, {"limits": Limits(cpu=None)}, {"limits": {}}),
        (None, {"replicas": 2}, {"replicas": 2}),
        ({"replicas": 2, "foreign": 1}, {"replicas": 2}, {}),
        ({"phase": "Up"}, {"phase": None}, {"phase": None}),
        ({"tags": ["b", "a"]}, {"tags": {"a", "b"}}, {}),
        ({"tags": ["a"]}, {"tags": {"c", "b", "a"}}, {"tags": ["a", "b", "c"]}),
        ({"labels": {"a": "1", "b": "2"}}, {"labels": {"a": "1", "c": "3"}}, {"labels": {"b": None, "c": "3"}}),
        ({"limits": {"cpu": "1", "gpu": "9"}}, {"limits": Limits(cpu="2")}, {"limits": {"cpu": "2"}}),
        ({"limits": {"cpu": "1", "gpu": "9"}}, {"limits": Limits()}, {"limits": {"cpu": None}}),
        ({}, {"limits": Limits(cpu="2")}, {"limits": {"cpu": "2"}}),
        ({"names": ["a", "b"]}, {"names": ["b"]}, {"names": ["b"]}),
        (
            {"ports": [{"name": "a", "port": 1, "foreign": 7}, {"name": "b", "port": 2}]},
            {"ports": [Port(name="b", port=3), Port(name="a", port=1)]},
            {"ports": [{"name": "b", "port": 3}, {"name": "a", "port": 1, "foreign": 7}]},
        ),
        ({"secret": "old"}, {"secret": pydantic.SecretStr("new")}, {"secret": "new"}),
        ({"secret": "old"}, {"secret": pydantic.SecretStr("old")}, {}),
    ],
)
def test_patch_has_only_changed_or_explicitly_set_fields(stored, change, patch):
    assert changes(stored, Status(**change), defaults=False) == patch


def test_invalid_stored_values_are_replaced_and_unknown_fields_stay():
    stored = {"replicas": "many", "foreign": 1, "labels": {"old": 1}, "names": ["a"]}
    after = apply_merge_patch(stored, changes(stored, Status(replicas=3, labels={"new": "1"}, names=["a"])))
    assert after == {
        "replicas": 3,
        "foreign": 1,
        "labels": {"new": "1"},
        "names": ["a"],
        "tags": [],
        "limits": {},
        "ports": [],
    }


def test_assigning_a_status_keeps_existing_conditions():

    class Ready(BaseModel):
        ready: int = 0
        conditions: Annotated[list[opkit.Condition], schema.conditions()] = []

    one = {
        "type": "Ready",
        "status": "True",
        "reason": "Fine",
        "message": "",
        "lastTransitionTime": "2030-01-01T00:00:00Z",
    }
    stored = {"ready": 1, "conditions": [one]}
    assert changes(stored, Ready(ready=2)) == {"ready": 2}
    assert changes(stored, read(Ready, stored, "status")) == {}
    assert changes({}, Ready(conditions=[opkit.Condition(**one)])) == {"ready": 0, "conditions": [one]}


def test_items_with_the_same_key_do_not_exchange_unknown_fields():
    class Mount(BaseModel):
        name: str
        path: str

    class Container(BaseModel):
        mounts: Annotated[list[Mount], schema.list_map("name")]

    stored = {"mounts": [{"name": "data", "path": f"/{one}", "subPath": one} for one in ("html", "private")]}
    patch = changes(stored, Container(mounts=[Mount(name="data", path="/html")]))
    assert patch["mounts"][0].get("subPath") != "private"


def test_naive_datetime_is_rejected():
    with pytest.raises(ValueError, match="has no time zone: use"):
        changes({}, Status(since=datetime.datetime(2030, 1, 1)))


def test_model_without_fields_is_rejected():
    with pytest.raises(TypeError, match="must be a model with fields"):
        changes({}, pydantic.RootModel[list[int]]([1]))


# Strategies for random models and their values.

LEAVES = {
    int: st.integers(-9, 9),
    str: st.text("abc", max_size=3),
    bool: st.booleans(),
    list[int]: st.lists(st.integers(0, 3), max_size=3),
    set[str]: st.sets(st.sampled_from("abcd")),
    dict[str, str]: st.dictionaries(st.sampled_from("xyz"), st.text("ab", max_size=2), max_size=3),
    str | None: st.none() | st.text("abc", max_size=3),
}


@st.composite
def models(draw, depth=2):
    """Draw a model and a strategy for its JSON values."""
    fields, values = {}, {}
    for name in draw(st.lists(st.sampled_from("abcdef"), min_size=1, max_size=4, unique=True)):
        if depth and draw(st.integers(0, 3)) == 0:
            fields[name], values[name] = draw(models(depth - 1))
        else:
            type_ = draw(st.sampled_from(list(LEAVES)))
            fields[name], values[name] = type_, LEAVES[type_]
    return pydantic.create_model(
        "Made", **{name: (type_, None if type_ == str | None else ...) for name, type_ in fields.items()}
    ), st.fixed_dictionaries(values)


def as_json(value):
    if isinstance(value, dict):
        return {key: as_json(one) for key, one in value.items()}
    return list(value) if isinstance(value, set) else value


def with_strangers(type_, value):
    """Add an unknown field to each nested model of a stored object, but not to plain dicts."""
    inner = {name: field.annotation for name, field in type_.model_fields.items() if isinstance(field.annotation, type)}
    models = {name: one for name, one in inner.items() if issubclass(one, BaseModel)}
    return {
        "strange": [1],
        **{key: with_strangers(models[key], one) if key in models else one for key, one in value.items()},
    }


@pytest.mark.rule("18.5")
@settings(max_examples=cases(500))
@given(st.data())
@pytest.mark.full
def test_round_trip_patches_only_the_changed_field(data):
    type_, values = data.draw(models())
    stored = with_strangers(type_, as_json(data.draw(values)))
    before = copy.deepcopy(stored)
    assert changes(stored, read(type_, stored, "spec")) == {}
    other = with_strangers(type_, as_json(data.draw(values)))
    name = data.draw(st.sampled_from(sorted(type_.model_fields)))
    wanted = read(type_, {**stored, name: other[name]}, "spec")
    patch = changes(stored, wanted)
    assert set(patch) <= {name} and stored == before
    after = apply_merge_patch(stored, patch)
    assert read(type_, after, "spec") == wanted
    assert with_strangers(type_, after) == after


@pytest.mark.parametrize(
    ("type_", "is_shared"),
    [
        (Limits, False),
        (list[Port], False),
        (list[dict[str, int]], False),
        (dict, True),
        (list, True),
        (dict[str, Any], True),
        (pydantic.create_model("Open", __config__=pydantic.ConfigDict(extra="allow")), True),
        (Annotated[dict[str, list[int]], pydantic.BeforeValidator(lambda value: value)], True),
    ],
)
def test_may_share_detects_types_that_alias_the_stored_object(type_, is_shared):
    """For these types, the stored object must be copied before pydantic reads it."""
    assert may_alias_input(type_) is is_shared


@dataclasses.dataclass
class Progress:
    phase: str = "Pending"
    message: str | None = None


class Rollout(BaseModel):
    ready: bool = False
    progress: Progress = Progress()
    ports: list[Port] = []


@pytest.mark.rule("18.5")
@pytest.mark.parametrize("stored", [None, {}, {"ready": None, "progress": {}, "ports": [{"name": "a"}]}])
def test_defaults_are_written_once(stored):
    wanted = Rollout(ports=[Port(name="a")])
    after = apply_merge_patch(stored or {}, changes(stored, wanted))
    assert after == {"ready": False, "progress": {"phase": "Pending"}, "ports": [{"name": "a", "port": 80}]}
    assert changes(after, wanted) == {}


def test_an_assigned_spec_leaves_its_defaults_to_the_server():
    patch = opkit.Patch()
    patch.spec = Progress(message="waiting")
    assert patch == {"spec": {"message": "waiting"}}


def test_an_assigned_status_has_its_defaults():
    patch = opkit.Patch()
    patch.status = Progress(message="waiting")
    assert patch == {"status": {"phase": "Pending", "message": "waiting"}}


@pytest.mark.full
def test_models_of_earlier_tests_are_released():
    def use_a_new_model():
        model = pydantic.create_model("Status", phase=(str, "Pending"))
        assert changes({}, read(model, {}, "status")) == {"phase": "Pending"}
        return weakref.ref(model)

    first, *_ = [use_a_new_model() for _ in range(300)]
    gc.collect()
    assert first() is None
