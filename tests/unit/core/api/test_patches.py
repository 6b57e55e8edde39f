"""Test the predicted effect of patches against a reference implementation."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit._core.api.body import clone
from opkit._core.api.patches import accounts_for_changes, is_safe_to_resend, merged, same, would_change

KEYS = st.sampled_from(["a", "b", "c", "e.io/x"])
SCALARS = st.one_of(st.none(), st.booleans(), st.integers(0, 2), st.sampled_from(["", "x"]), st.just(1.0))
JSON = st.recursive(
    SCALARS,
    lambda inner: st.one_of(st.lists(inner, max_size=3), st.dictionaries(KEYS, inner, max_size=3)),
    max_leaves=12,
)
MAPS = st.dictionaries(KEYS, JSON, max_size=4)


def without_nulls(value):
    """Remove nulls from maps, as the API server does. Lists are unchanged."""
    if isinstance(value, dict):
        return {key: without_nulls(item) for key, item in value.items() if item is not None}
    return value


BODIES = MAPS.map(without_nulls)


def apply(target, patch):
    """Apply a merge patch as RFC 7386 specifies."""
    if not isinstance(patch, dict):
        return clone(patch)
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in patch.items():
        if value is None:
            result.pop(key, None)
        else:
            result[key] = apply(result.get(key), value)
    return result


def diff(old, new):
    """Return the merge patch between two bodies that have no nulls in their maps."""
    patch = dict.fromkeys(old.keys() - new.keys())
    for key, value in new.items():
        if key in old and isinstance(value, dict) and isinstance(old[key], dict):
            if inner := diff(old[key], value):
                patch[key] = inner
        elif key not in old or not same(old[key], value):
            patch[key] = value
    return patch


@given(BODIES, BODIES)
def test_reference_diff_and_apply_round_trip(old, new):
    assert same(apply(old, diff(old, new)), new)


@given(BODIES, BODIES)
def test_diff_would_change_the_old_body_but_not_the_new_one(old, new):
    assert would_change(old, diff(old, new)) is not same(old, new)
    assert not would_change(new, diff(old, new))


@given(BODIES, MAPS)
def test_would_change_never_misses_a_change(body, patch):
    if not same(apply(body, patch), body):
        assert would_change(body, patch)


@given(BODIES, MAPS)
def test_applied_patch_would_change_nothing(body, patch):
    assert not would_change(apply(body, patch), patch)


@pytest.mark.parametrize(
    "body, patch, changes",
    [
        ({}, {}, False),
        ({"a": 1}, {"a": 1}, False),
        ({"a": 1}, {"a": 2}, True),
        ({"a": {"b": 1, "c": 2}}, {"a": {"b": 3}}, True),
        ({"a": 1}, {"a": None}, True),
        ({}, {"a": None}, False),
        ({"a": None}, {"a": None}, False),
        ({"a": [1]}, {"a": [1]}, False),
        ({"a": [1]}, {"a": [1, 2]}, True),
        ({"a": 1}, {"a": True}, True),
        ({"a": 0}, {"a": False}, True),
        ({}, {"a": {}}, True),
        ({"a": 5}, {"a": {"b": 1}}, True),
        ({"a": {"b": 1}}, {"a": {"b": {"c": None}}}, True),
    ],
    ids=str,
)
def test_would_change_examples(body, patch, changes):
    assert would_change(body, patch) is changes


@pytest.mark.parametrize("falsy", [0, False, "", [], {}], ids=repr)
def test_only_null_removes_a_field(falsy):
    assert would_change({"a": "x"}, {"a": falsy})
    assert not would_change({"a": falsy}, {"a": falsy})


OLD = {"metadata": {"resourceVersion": "1"}, "spec": {"n": 1}, "status": {"phase": "A"}}


@pytest.mark.parametrize(
    "write, new, expected",
    [
        ({"status": {"phase": "B"}}, {"status": {"phase": "B"}}, True),
        ({"status": {"phase": "B"}}, {"status": {"phase": "B"}, "spec": {"n": 2}}, False),
        ({"status": {"phase": "B"}}, {"status": {"phase": "B", "other": 1}}, False),
        ({"status": {"list": [1]}}, {"status": {"phase": "A", "list": [1, 2]}}, True),
        ({"status": None}, {"status": None}, True),
        ({"data": {"x": {}}}, {"data": {"x": {}}}, True),
        ([{"op": "replace", "path": "/spec/n", "value": 2}], {"spec": {"n": 2}}, True),
        (
            [{"op": "add", "path": "/metadata/finalizers/-", "value": "f"}],
            {"metadata": {"resourceVersion": "2", "finalizers": ["f"]}},
            True,
        ),
        ([{"op": "test", "path": "/spec/n", "value": 1}], {"spec": {"n": 2}}, False),
        ([{"op": "move", "from": "/spec/n", "path": "/data/n"}], {"spec": {}, "data": {"n": 1}}, True),
        (
            [{"op": "add", "path": "/metadata/annotations/e.io~1a~0b", "value": "v"}],
            {"metadata": {"annotations": {"e.io/a~b": "v"}}},
            True,
        ),
    ],
    ids=str,
)
def test_write_explains_only_changes_to_the_fields_that_it_sets(write, new, expected):
    assert accounts_for_changes(write, OLD, {**OLD, **new}) is expected


@pytest.mark.full
@given(BODIES, MAPS)
def test_merge_patch_explains_its_own_result(body, patch):
    assert accounts_for_changes(patch, body, apply(body, patch))


def named_by(write, path=()):
    """Return the leaf paths of a merge patch, including empty maps."""
    if isinstance(write, dict) and write:
        return {found for key, item in write.items() for found in named_by(item, (*path, key))}
    return {path}


def differences(old, new, path=()):
    """Yield the paths in which two bodies differ, comparing every leaf."""
    if isinstance(old, dict) or isinstance(new, dict):
        before, after = (side if isinstance(side, dict) else {} for side in (old, new))
        for key in before.keys() | after.keys():
            yield from differences(before.get(key), after.get(key), (*path, key))
    elif not same(old, new):
        yield path


def twin(value):
    """Return a value that is equal in Python but has integers for booleans and reversed keys."""
    if isinstance(value, dict):
        return {key: twin(value[key]) for key in reversed(value)}
    if isinstance(value, list):
        return [twin(item) for item in value]
    return int(value) if isinstance(value, bool) else value


@pytest.mark.full
@given(BODIES, MAPS, MAPS, st.booleans())
def test_equality_shortcut_hides_no_difference(old, write, others, is_twin):
    """In Python, `True` equals 1; in JSON it does not."""
    new = apply(apply(old, write), others)
    if is_twin:
        new = twin(new)
    named = named_by(write)
    are_named = [any(path[:length] in named for length in range(len(path) + 1)) for path in differences(old, new)]
    assert accounts_for_changes(write, old, new) is all(are_named)


@pytest.mark.parametrize(
    ("operations", "is_in_vain"),
    [
        pytest.param([{"op": "add", "path": "/status/n", "value": 1}], False, id="a-value-that-is-there"),
        pytest.param([{"op": "replace", "path": "/status/n", "value": 2}], True, id="another-value"),
        pytest.param([{"op": "replace", "path": "/status/n", "value": True}], True, id="a-truth-value"),
        pytest.param([{"op": "add", "path": "/status/new/n", "value": 1}], True, id="nothing-there"),
        pytest.param([{"op": "add", "path": "/status/n/deeper", "value": 1}], True, id="a-leaf-on-the-way"),
        pytest.param([{"op": "add", "path": "/status/a~1b", "value": 3}], False, id="a-name-with-a-slash"),
        pytest.param([{"op": "add", "path": "/status/list/-", "value": "c"}], False, id="would-append-again"),
        pytest.param([{"op": "add", "path": "/status/list/0", "value": "c"}], False, id="would-insert-again"),
        pytest.param([{"op": "test", "path": "/status/n", "value": 2}], False, id="sets-nothing"),
        pytest.param([{"op": "remove", "path": "/status/n"}], False, id="could-not-remove-again"),
        pytest.param([], False, id="empty"),
        pytest.param(
            [{"op": "add", "path": "/status/n", "value": 1}, {"op": "add", "path": "/status/new", "value": 1}],
            False,
            id="a-part-is-there",
        ),
        pytest.param(
            [{"op": "add", "path": "/status/new", "value": 1}, {"op": "add", "path": "/status/list/-", "value": "c"}],
            False,
            id="a-part-would-append-again",
        ),
    ],
)
def test_dropped_json_patch_is_detected_only_if_it_is_safe_to_resend(operations, is_in_vain):
    body = {"status": {"n": 1, "list": ["a", "b"], "a/b": 3}}
    assert is_safe_to_resend(body, operations) is is_in_vain


@pytest.mark.parametrize(
    ("body", "patch", "without_nulls", "with_nulls"),
    [
        ({"a": 1, "b": {"c": 2}}, {"a": None, "b": {"d": 3}}, {"b": {"c": 2, "d": 3}}, {"b": {"c": 2, "d": 3}}),
        ({"a": None}, {"b": 1}, {"b": 1}, {"a": None, "b": 1}),
        ({"a": [1]}, {"a": [{"b": None}]}, {"a": [{}]}, {"a": [{}]}),
        ({"a": {}}, {"a": [{"b": None}]}, {"a": [{}]}, {"a": [{"b": None}]}),
    ],
)
def test_merge_patch_keeps_the_servers_nulls_only_on_request(body, patch, without_nulls, with_nulls):
    assert merged(body, patch) == without_nulls
    assert merged(body, patch, keeps_nulls=True) == with_nulls
