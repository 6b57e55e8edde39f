"""Check that the webhook certificate Secret of a release is served and renewed, and never replaced."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.certificates import installed, restore, snapshot

pytestmark = each_release_with("certificates.json")


@pytest.fixture
def site():
    with installed() as site:
        yield site


def start(site, release, state):
    """Start a replica on a recorded state, and return the replica and the Secret's data."""
    stored = read_json(release / "certificates.json")[state]
    restore(site, stored)
    before = snapshot(site)
    replica = site.start()
    site.wait(3)
    assert site.serving == [replica] and not replica.problems
    assert replica.served == site.chain().leaf
    assert snapshot(site) == before and before["secret"] == stored["secret"]
    return replica, stored["secret"]["data"]


def test_the_stored_ca_renews_the_serving_certificate(site, release):
    replica, data = start(site, release, "first")
    site.advance(70)
    site.verify(5)
    renewed = site.secret()["data"]
    assert {key for key in renewed | data if renewed[key] != data[key]} == {"tls.crt", "tls.key"}
    assert replica.served == site.chain().leaf


def test_a_ca_rotation_in_progress_is_continued(site, release):
    replica, data = start(site, release, "rotating")
    assert replica.served.issuer_in(site.chain().previous)
    site.verify(90)
    assert replica.served.issuer_in([site.chain().ca.certificate])
    assert site.secret()["data"]["ca.key"] == data["ca.key"]
    assert site.bundles() == [data["ca.crt"]] * 3
