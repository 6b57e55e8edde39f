"""Test that queue entries serialize losslessly and are forward compatible."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from opkit import Trigger
from opkit._sharedqueue.backends.encoding import from_text, to_text
from opkit.queue import Request
from opkit.shared_queue import Claim, ClaimResult, Completion, Entry

numbers = st.integers(1, 2**53)
names = st.text(min_size=1).filter(lambda name: name.isprintable() or name.isascii())

requests = st.builds(
    Request,
    key=st.just("uid"),
    due=st.integers(-1000, 1000).map(float),
    triggers=st.frozensets(st.sampled_from(Trigger), min_size=1),
    attempt=numbers,
    generation=st.none() | numbers,
    retry_due=st.none() | st.integers(-1000, 1000).map(float),
    backoff_shortened=st.booleans(),
    conflicts=st.integers(0, 5),
    reset_backoff=st.booleans(),
    low_priority=st.booleans(),
    edit_delay=st.none() | st.integers(5, 1000).map(float),
    failed_at=st.none() | st.integers(-1000, 0).map(float),
    edited_runs=st.integers(0, 5),
    failure=st.none() | st.text(),
)
entries = st.builds(
    Entry,
    resource=st.just("webapps.example.com"),
    controller=st.just("web"),
    namespace=st.none() | names,
    name=names,
    request=requests,
    expirations=st.integers(0, 100),
)


def fields(entry):
    request = {name: getattr(entry.request, name) for name in Request.__slots__}
    return [entry.key, entry.namespace, entry.name, entry.expirations, request]


@given(entries)
@pytest.mark.full
def test_entry_round_trips(entry):
    text = to_text(entry, 5000.0)
    assert fields(from_text(text, entry.key, 5000.0 + entry.request.due, 5000.0)) == fields(entry)
    later = from_text(text, entry.key, 5000.0 + entry.request.due, 5100.0).request
    assert later.due == entry.request.due - 100
    assert entry.request.retry_due is None or later.retry_due == pytest.approx(entry.request.retry_due - 100)


def test_unknown_fields_are_ignored_and_unknown_triggers_become_manual():
    text = json.dumps({"n": "home", "t": ["TIDE"], "new": {"a": 1}})
    found = from_text(text, Entry("r", "c", None, "home", Request("uid", 0.0, frozenset())).key, 0.0, 0.0)
    assert found.name == "home"
    assert found.request.triggers == {Trigger.MANUAL}
    assert found.request.attempt == 1


@given(entries)
def test_the_other_names_in_the_reference_can_be_read(entry):
    claim = Claim(entry, 1)
    assert (entry.place, ClaimResult([claim]).holds, Completion(claim, entry).again) == (entry.key, [claim], entry)
