"""Test the JSON patches that mutating webhooks return."""

import random

import jsonpatch
import pytest

from opkit._core.api.patches import same
from opkit._runtime.webhooks.mutation import json_patch
from tests.support.sizes import seeds

pytestmark = pytest.mark.rule("23.4")

KEYS = ("a", "b", "x/y", "~0", "0", "-")


def value(rng, depth):
    kind = rng.randrange(5 if depth else 3)
    if kind == 3:
        return [value(rng, depth - 1) for _ in range(rng.randrange(4))]
    return mapping(rng, depth - 1) if kind == 4 else rng.choice([0, 1, True, False, "", "a", 1.5])


def mapping(rng, depth):
    return {key: value(rng, depth) for key in rng.sample(KEYS, rng.randrange(1, 4))}


def merged(node, patch):
    if not isinstance(patch, dict):
        return patch
    node = node if isinstance(node, dict) else {}
    changed = {key: merged(node.get(key), one) for key, one in patch.items() if one is not None}
    return {**{key: one for key, one in node.items() if key not in patch}, **changed}


@pytest.mark.parametrize("seed", seeds(4))
def test_json_patch_has_the_effect_of_the_merge_patch(seed):
    rng = random.Random(seed)
    for _ in range(500):
        raw = mapping(rng, 3)
        patch = {**mapping(rng, 3), rng.choice(KEYS): None}
        result = jsonpatch.apply_patch(raw, json_patch(raw, patch))
        assert same(result, merged(raw, patch)), (raw, patch)
        assert json_patch(result, patch) == []


@pytest.mark.parametrize(
    ("patch", "operations"),
    [
        ({"spec": {"a": 1}}, []),
        ({"spec": {}, "status": {}}, []),
        ({"metadata": {"labels": {"gone": None}}}, []),
        ({"spec": {"a/b~": 2}}, [{"op": "add", "path": "/spec/a~1b~0", "value": 2}]),
        ({"spec": {"list": [1, 2]}}, [{"op": "add", "path": "/spec/list/1", "value": 2}]),
        ({"spec": {"a": None}}, [{"op": "remove", "path": "/spec/a"}]),
    ],
)
def test_json_patch_has_only_the_changes(patch, operations):
    assert json_patch({"metadata": {"name": "a"}, "spec": {"a": 1, "list": [1], "null": None}}, patch) == operations
