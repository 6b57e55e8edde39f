"""What a Lease says, and what is written into it."""

import datetime

from opkit._leaderelection.record import LeaseRecord, empty_lease, stamp, version_of

LEASE = {
    "metadata": {"name": "op", "resourceVersion": "7", "labels": {"team": "a"}},
    "spec": {
        "holderIdentity": "pod-a",
        "renewTime": "2030-01-01T00:00:01.000000Z",
        "acquireTime": None,
        "leaseTransitions": 3,
        "leaseDurationSeconds": 15,
        "strategy": "OldestEmulationVersion",
    },
}


def test_a_record_is_what_was_written_and_nothing_that_others_add():
    labelled = {**LEASE, "metadata": {**LEASE["metadata"], "resourceVersion": "8", "labels": {}}}
    assert LeaseRecord.of(LEASE) == LeaseRecord.of(labelled)
    assert LeaseRecord.of(LEASE) != LeaseRecord.of({**LEASE, "spec": {**LEASE["spec"], "renewTime": None}})


def test_an_empty_or_missing_lease_is_held_by_nobody():
    assert LeaseRecord.of(None) == LeaseRecord.of(empty_lease("op", "default")) == LeaseRecord()


def test_what_others_have_put_into_a_lease_survives():
    written = LeaseRecord("pod-b", duration=20.0).put_into(LEASE)
    assert written["metadata"] == LEASE["metadata"]
    assert written["spec"]["strategy"] == "OldestEmulationVersion"
    assert LeaseRecord.of(written) == LeaseRecord("pod-b", duration=20.0)


def test_times_are_written_as_servers_give_them_back():
    moment = datetime.datetime(2030, 1, 1, 2, tzinfo=datetime.timezone(datetime.timedelta(hours=2)))
    assert stamp(moment) == "2030-01-01T00:00:00.000000Z"


def test_versions_are_compared_only_if_they_are_numbers():
    assert version_of(LEASE) == 7
    assert version_of({"metadata": {"resourceVersion": "a1"}}) is None
    assert version_of({"metadata": {}}) is None
