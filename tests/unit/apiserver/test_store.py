"""Test the store's determinism, isolation and history. The conformance suite covers API behavior."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from opkit._apiserver.schemas.checks import same
from opkit._apiserver.schemas.schema import Schema
from opkit._apiserver.storage.storage import FIRST_VERSION
from opkit._apiserver.storage.watchers import Selection
from opkit._apiserver.store import ClusterStore
from opkit.errors import ApiError, NotFound
from tests.support.sizes import cases
from tests.unit.apiserver.conftest import Clock, make_store, shop


def names(records):
    return [record.name for record in records]


def test_same_seed_and_clock_give_the_same_objects():
    dumps = []
    for _ in range(2):
        store = make_store(Clock())
        endpoint = store.endpoint("example.com", "v1", "shops")
        store.create(endpoint, shop("", generateName="a-"), "default")
        dumps.append([record.data for _, record in store.all_records()])
    assert dumps[0] == dumps[1]


def test_timestamps_are_whole_seconds_of_the_given_clock(store, shops, clock):
    clock.advance(61.7)
    meta = store.create(shops, shop("a"), "default").body()["metadata"]
    assert meta["creationTimestamp"] == "2030-01-01T00:01:01Z"


def test_reads_return_independent_copies(store, shops):
    store.create(shops, shop("a", {"list": [1]}), "default")
    shops.decode(store.get(shops, "a", "default"))["spec"]["list"].append(2)
    assert shops.decode(store.get(shops, "a", "default"))["spec"] == {"list": [1]}


@pytest.mark.parametrize(
    ("one", "other"),
    [
        pytest.param(1, True, id="boolean"),
        pytest.param(1, 1.0, id="fraction"),
        pytest.param({"a": "x" * 3000, "z": 1}, {"a": "x" * 3000, "z": True}, id="at-the-end-of-a-large-object"),
    ],
)
def test_same_distinguishes_values_that_are_equal_only_in_python(one, other):
    assert one == other
    assert not same(one, other)


@pytest.mark.parametrize("time", ["0000-01-01T00:00:00Z", "2020-01-01t00:00:00z", "2020-01-01T00:00:00x5Z"])
def test_cel_rules_run_despite_times_that_python_cannot_parse(time):
    """kube-apiserver accepts these times."""
    fields = {"time": {"type": "string", "format": "date-time"}, "size": {"type": "integer"}}
    rule = {"rule": "self.size > 1", "message": "too small"}
    schema = Schema({"type": "object", "properties": fields, "x-kubernetes-validations": [rule]})
    assert not schema.causes({"time": time, "size": 2})
    assert ["too small" in cause.message for cause in schema.causes({"time": time, "size": 1})] == [True]


def test_rejected_write_changes_nothing(store, shops):
    store.create(shops, shop("a", finalizers=["example.com/x"]), "default")
    watcher = store.watch(shops, Selection(), store.version, lambda: None)
    before = store.statistics()
    for patch in (
        {"metadata": {"labels": {"a": "-"}}},
        {"metadata": {"uid": "x"}},
        {"metadata": {"name": "b"}},
    ):
        with pytest.raises(ApiError):
            store.patch(shops, "a", "default", patch)
    assert store.statistics() == before and watcher.drain() == []


def test_unknown_kinds_are_not_found(store):
    with pytest.raises(NotFound):
        store.endpoint("example.com", "v2", "shops")
    with pytest.raises(NotFound):
        store.endpoint_of({"apiVersion": "example.com/v1", "kind": "Nothing"})


def test_change_from_1_to_true_is_an_update(store, shops):
    store.create(shops, shop("a", {"x": 1}), "default")
    after = store.patch(shops, "a", "default", {"spec": {"x": True}}).body()
    assert after["spec"]["x"] is True and after["metadata"]["generation"] == 2


def test_history_is_bounded():
    store = make_store(Clock(), history_limit=10)
    shops = store.endpoint("example.com", "v1", "shops")
    start = store.version
    for number in range(25):
        store.create(shops, shop(f"s{number:02}"), "default")
    with pytest.raises(ApiError) as caught:
        store.watch(shops, Selection(), start, lambda: None)
    assert caught.value.status == 410
    recent = store.watch(shops, Selection(), store.version - 10, lambda: None).drain()
    assert [record.name for _, record in recent] == [f"s{number:02}" for number in range(15, 25)]


def test_compaction_expires_old_versions_and_continue_tokens(store, shops):
    for name in "abc":
        store.create(shops, shop(name), "default")
    old, token = store.version - 1, store.list(shops, Selection(), limit=1).token
    store.create(shops, shop("d"), "default")
    store.compact()
    for request in (
        lambda: store.watch(shops, Selection(), old, lambda: None),
        lambda: store.list(shops, Selection(), limit=1, token=token),
        lambda: store.list(shops, Selection(), exactly=old),
    ):
        with pytest.raises(ApiError) as caught:
            request()
        assert caught.value.status == 410
    assert store.watch(shops, Selection(), store.version, lambda: None).drain() == []


def test_version_1_is_expired_on_a_new_store():
    store = ClusterStore(Clock(), random.Random(0))
    assert store.version > FIRST_VERSION
    with pytest.raises(ApiError) as caught:
        store.watch(store.endpoint("", "v1", "configmaps"), Selection(), 1, lambda: None)
    assert caught.value.status == 410


def test_each_missing_field_is_reported_once():
    schema = Schema({"type": "object", "required": ["a", "b"], "properties": {"a": {"type": "object"}}})
    assert [cause.field for cause in schema.causes({})] == ["a", "b"]
    assert [cause.field for cause in schema.causes({"a": {}})] == ["b"]


def test_full_buffer_closes_the_watch():
    store = make_store(Clock(), buffer_limit=3)
    shops = store.endpoint("example.com", "v1", "shops")
    watcher = store.watch(shops, Selection(), store.version, lambda: None)
    for number in range(5):
        store.create(shops, shop(f"s{number}"), "default")
    assert watcher.is_closed
    assert [record.name for _, record in watcher.drain()] == ["s0", "s1", "s2"]
    assert store.statistics()["watchers"] == 0


def test_watcher_is_notified_once_until_it_is_drained(store, shops):
    rings = []
    watcher = store.watch(shops, Selection(), store.version, lambda: rings.append(1))
    for name in "ab":
        store.create(shops, shop(name), "default")
    assert len(rings) == 1
    watcher.drain()
    store.create(shops, shop("c"), "default")
    assert len(rings) == 2


def test_deleting_a_crd_closes_its_watches_after_the_deletions(store, shops):
    store.create(shops, shop("a"), "default")
    watcher = store.watch(shops, Selection(), store.version, lambda: None)
    definitions = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    store.delete(definitions, "shops.example.com", None)
    assert [type for type, _ in watcher.drain()] == ["DELETED"] and watcher.is_closed


def test_crd_deletion_waits_for_finalizers_of_its_objects(store, shops):
    store.create(shops, shop("a", finalizers=["example.com/x"]), "default")
    definitions = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    store.delete(definitions, "shops.example.com", None)
    assert store.find(definitions, "shops.example.com") is not None
    store.patch(shops, "a", "default", {"metadata": {"finalizers": None}})
    assert store.find(definitions, "shops.example.com") is None


def test_second_crd_with_the_same_kind_is_not_established(store):
    definitions = store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    body = definitions.decode(store.get(definitions, "shops.example.com"))
    names = {**body["spec"]["names"], "plural": "stores"}
    again = {"metadata": {"name": "stores.example.com"}, "spec": {**body["spec"], "names": names}}
    store.create(definitions, again)
    stored = definitions.decode(store.get(definitions, "stores.example.com"))
    conditions = {item["type"]: item["status"] for item in stored["status"]["conditions"]}
    assert conditions == {"NamesAccepted": "False", "Established": "False"}


@st.composite
def histories(draw):
    """Draw a sequence of creates, patches and deletes on a few objects."""
    step = st.tuples(st.sampled_from(["create", "patch", "delete"]), st.sampled_from("abcd"), st.integers(0, 3))
    return draw(st.lists(step, max_size=25))


def play(store, shops, history):
    """Run the steps that succeed, and return the state at each resource version."""
    states = {store.version: current(store, shops)}
    for verb, name, number in history:
        try:
            if verb == "create":
                store.create(shops, shop(name, {"x": number}), "default")
            elif verb == "patch":
                store.patch(shops, name, "default", {"spec": {"x": number}})
            else:
                store.delete(shops, name, "default")
        except ApiError:
            continue
        states[store.version] = current(store, shops)
    return states


def current(store, shops):
    return {record.name: record.data for record in store.records(shops)}


@given(histories())
@settings(max_examples=cases(60))
def test_every_past_version_can_be_listed(history):
    store = make_store(Clock())
    shops = store.endpoint("example.com", "v1", "shops")
    for version, state in play(store, shops, history).items():
        page = store.list(shops, Selection(), exactly=version)
        assert {record.name: record.data for record in page.records} == state


@given(histories(), st.integers(0, 25))
@settings(max_examples=cases(60))
def test_replaying_a_watch_leads_to_the_same_state(history, start):
    store = make_store(Clock())
    shops = store.endpoint("example.com", "v1", "shops")
    states = play(store, shops, history)
    version = sorted(states)[min(start, len(states) - 1)]
    state = dict(states[version])
    for type, record in store.watch(shops, Selection(), version, lambda: None).drain():
        if type == "DELETED":
            del state[record.name]
        else:
            state[record.name] = record.data
    assert state == current(store, shops)
