"""Test reading and writing Lease records."""

import datetime

from opkit._leaderelection.lease_metadata import LeaseRecord, empty_lease, stamp, version_of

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


def test_record_equality_ignores_metadata():
    labelled = {**LEASE, "metadata": {**LEASE["metadata"], "resourceVersion": "8", "labels": {}}}
    assert LeaseRecord.of(LEASE) == LeaseRecord.of(labelled)
    assert LeaseRecord.of(LEASE) != LeaseRecord.of({**LEASE, "spec": {**LEASE["spec"], "renewTime": None}})


def test_empty_or_missing_lease_has_no_holder():
    assert LeaseRecord.of(None) == LeaseRecord.of(empty_lease("op", "default")) == LeaseRecord()


def test_writing_a_record_preserves_foreign_fields():
    written = LeaseRecord("pod-b", duration=20.0).put_into(LEASE)
    assert written["metadata"] == LEASE["metadata"]
    assert written["spec"]["strategy"] == "OldestEmulationVersion"
    assert LeaseRecord.of(written) == LeaseRecord("pod-b", duration=20.0)


def test_timestamps_use_the_api_server_format():
    moment = datetime.datetime(2030, 1, 1, 2, tzinfo=datetime.timezone(datetime.timedelta(hours=2)))
    assert stamp(moment) == "2030-01-01T00:00:00.000000Z"


def test_only_numeric_resource_versions_are_parsed():
    assert version_of(LEASE) == 7
    assert version_of({"metadata": {"resourceVersion": "a1"}}) is None
    assert version_of({"metadata": {}}) is None
