"""Test reading the discovery documents of API groups."""

import asyncio

import pytest

from opkit._client import discovery
from opkit._client.discovery import scan_group, scan_groups
from opkit.errors import ApiError, NotFound

GROUP = {"versions": [{"version": "v2"}, {"version": "v1"}], "preferredVersion": {"version": "v2"}}
WEBS = {"resources": [{"name": "webs", "kind": "Web"}]}
SERVER = {"/apis/e.io": GROUP, "/apis/e.io/v2": WEBS, "/apis/e.io/v1": WEBS, "/apis": {"groups": [{"name": "e.io"}]}}

NONSENSE = [
    pytest.param({}, id="empty"),
    pytest.param([], id="a-list"),
    pytest.param(None, id="null"),
    pytest.param("<html>", id="text"),
    pytest.param({"kind": "Status", "code": 200, "status": "Success"}, id="a-status"),
    pytest.param({"resources": {}, "versions": "v1", "groups": 7}, id="no-lists"),
    pytest.param(ApiError("down", status=503), id="down"),
]


@pytest.fixture
def scan():
    """Scan one group, or the list of groups, on a server with some responses replaced."""

    def run(group=None, **answers):
        async def get(path):
            answer = {**SERVER, **answers}.get(path, NotFound(path))
            if isinstance(answer, Exception):
                raise answer
            return await answer() if callable(answer) else answer

        return asyncio.run(scan_groups(get) if group is None else scan_group(get, group))

    return run


def test_all_versions_and_the_preferred_one_are_found(scan):
    assert [(one.version, one.preferred) for one in scan("e.io")] == [("v2", True), ("v1", False)]
    assert not scan("e.io").failed


@pytest.mark.parametrize("nonsense", NONSENSE)
def test_invalid_version_document_marks_only_that_version_as_failed(scan, nonsense):
    found = scan("e.io", **{"/apis/e.io/v2": nonsense})
    assert [one.version for one in found] == ["v1"] and found.failed == {"v2"}


@pytest.mark.parametrize("nonsense", NONSENSE)
def test_invalid_group_document_is_an_error(scan, nonsense):
    """An empty result would make the group's resources look deleted."""
    with pytest.raises(ApiError):
        scan("e.io", **{"/apis/e.io": nonsense})
    with pytest.raises(ApiError):
        scan("", **{"/api/v1": nonsense})
    with pytest.raises(ApiError):
        scan(**{"/apis": nonsense})


def test_missing_group_or_version_is_empty(scan):
    assert scan("other.io") == [] and scan("e.io", **{"/apis/e.io": {"versions": None}}) == []
    found = scan("e.io", **{"/apis/e.io/v2": NotFound("gone"), "/apis/e.io/v1": {"resources": None}})
    assert found == [] and not found.failed


def test_hanging_version_times_out_without_affecting_others(scan, monkeypatch):
    monkeypatch.setattr(discovery, "DISCOVERY_TIMEOUT", 0.05)
    found = scan("e.io", **{"/apis/e.io/v2": asyncio.Event().wait})
    assert [one.version for one in found] == ["v1"] and found.failed == {"v2"}


@pytest.mark.parametrize("status", [0, 401, 429])
def test_connection_authentication_and_throttling_errors_are_raised(scan, status):
    with pytest.raises(ApiError):
        scan("e.io", **{"/apis/e.io/v2": ApiError.of(status)})
