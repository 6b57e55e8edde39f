"""Test the certificates of `--webhook-certs auto` with several replicas, in virtual time."""

import base64
import datetime
import logging
import os
import ssl
import tempfile

import pytest

from opkit._endpoints.webhooks import pki, rotation
from tests.support.certificate_site import (
    SECRETS,
    START,
    Site,
    client_config,
)

OVERLAP = 200


@pytest.fixture
def empty(monkeypatch):
    monkeypatch.setattr(rotation, "_OVERLAP", OVERLAP)
    site = Site()
    yield site
    site.stop()
    site.loop.close()


@pytest.fixture
def site(empty):
    empty.install()
    return empty


@pytest.fixture
def pair(site):
    """Return two ready replicas that check at different times."""
    first = site.start()
    site.wait(4)
    second = site.start()
    site.wait(2)
    assert site.serving == [first, second]
    return first, second


def handshake(context, bundle, name):
    """Connect to a server context in memory, and verify its certificate strictly."""
    trust = ssl.create_default_context(cadata=base64.b64decode(bundle).decode())
    trust.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client, server = trust.wrap_bio(down, up, server_hostname=name), context.wrap_bio(up, down, server_side=True)
    for side in (client, server):
        with pytest.raises(ssl.SSLWantReadError):
            side.do_handshake()
    client.do_handshake()
    return client.getpeercert()


def messages(caplog, level):
    return [one.getMessage() for one in caplog.records if one.levelno == level]


def test_replicas_that_start_together_share_one_secret(site, caplog):
    caplog.set_level(logging.DEBUG)
    replicas = [site.start() for _ in range(4)]
    site.wait(3)
    assert len(site.serving) == 4
    assert {one.served for one in replicas} == {site.chain().leaf}
    assert site.bundles() == [site.secret()["data"]["ca.crt"]] * 3
    assert site.secret()["type"] == "kubernetes.io/tls"
    version = site.cluster.store.version
    site.verify(30)
    assert site.cluster.store.version == version
    assert not messages(caplog, logging.ERROR) + messages(caplog, logging.WARNING)
    assert "PRIVATE" not in caplog.text and site.secret()["data"]["tls.key"][40:80] not in caplog.text


@pytest.mark.parametrize(
    ("host", "extra"),
    [
        ("*", []),
        ("0.0.0.0", []),
        ("::", []),
        ("127.0.0.1", ["127.0.0.1"]),
        ("::1", ["::1"]),
        ("Dev.test", ["dev.test"]),
    ],
)
@pytest.mark.full(keep=2)
def test_certificate_is_valid_for_the_service_and_the_host(site, host, extra):
    replica = site.start(host)
    site.wait(2)
    assert replica.served.names == ["hook.default.svc", "hook.default.svc.cluster.local", *extra]
    for name in replica.served.names:
        assert handshake(replica.tls.context, site.bundles()[0], name)


def test_key_needs_no_writable_directory_and_leaves_no_file(monkeypatch, tmp_path):
    ca = pki.new_ca(START)
    chain = pki.Chain(ca, (), pki.new_leaf(ca, ["a.test"], START))
    if hasattr(os, "memfd_create"):
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
        assert handshake(pki.tls_context(chain.leaf), chain.bundle, "a.test")
        monkeypatch.delattr(os, "memfd_create")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    assert handshake(pki.tls_context(chain.leaf), chain.bundle, "a.test")
    assert not list(tmp_path.iterdir())


def test_replicas_on_different_hosts_agree_on_one_certificate(site):
    first, second = site.start("127.0.0.1"), site.start("127.0.0.2")
    site.wait(15)
    assert first.served == second.served
    site.verify(30)
    assert first.served == site.chain().leaf


def test_serving_certificate_is_renewed_after_60_days(site, pair):
    before = site.chain()
    site.advance(59)
    assert site.chain() == before
    site.now += datetime.timedelta(days=1)
    site.verify(15)
    after = site.chain()
    assert after.authorities == before.authorities
    assert after.leaf.expiry == site.now + datetime.timedelta(days=90)
    assert [one.served for one in pair] == [after.leaf] * 2
    shown = handshake(pair[0].tls.context, after.bundle, "hook.default.svc")
    assert int(shown["serialNumber"], 16) == after.leaf.certificate.serial_number


def assert_rotated(site, old):
    """Check that a rotation completes without a moment at which a replica is untrusted."""
    site.verify(100)
    chain = site.chain()
    assert chain.previous == (old,)
    assert all(one.served.issuer_in([chain.ca.certificate]) for one in site.serving)
    site.verify(OVERLAP)
    assert site.chain().authorities == (chain.ca.certificate,)
    assert site.bundles() == [site.chain().bundle] * 3


@pytest.mark.parametrize("joins_after", [0, 15, 65])
@pytest.mark.full(keep=1)
def test_ca_is_replaced_with_overlap_while_a_replica_joins(site, pair, joins_after):
    old = site.chain().ca.certificate
    site.advance(486)
    assert site.chain().authorities == (old,)
    site.now += datetime.timedelta(days=1)
    site.verify(joins_after)
    site.start()
    assert_rotated(site, old)
    assert len(site.serving) == 3


@pytest.mark.full
def test_ca_is_not_used_until_every_bundle_has_it(site, pair, caplog):
    old = site.chain().ca.certificate
    site.advance(486)
    for replica in pair:
        replica.faults.fail("patch", "customresourcedefinitions").times(35, status=403)
    site.now += datetime.timedelta(days=1)
    site.verify(280)
    assert site.chain().leaf.issuer_in([old])
    assert len(messages(caplog, logging.ERROR)) == 2
    site.verify(60)
    assert_rotated(site, old)


@pytest.mark.parametrize("resource", ["secrets", "mutatingwebhookconfigurations", "customresourcedefinitions"])
@pytest.mark.full(keep=1)
def test_slow_replica_does_not_write_an_outdated_bundle(site, pair, resource):
    old = site.chain().ca.certificate
    site.advance(486)
    pair[0].faults.fail("get", resource).delay(25, n=3)
    pair[0].faults.fail("patch", resource).delay(25)
    site.wait(10)
    site.now += datetime.timedelta(days=1)
    counts = []
    for _ in range(100):
        site.verify(1)
        counts.append(sum(len(pki.parse_bundle(one)) for one in site.bundles()))
    assert counts == sorted(counts)
    assert site.chain().previous == (old,)


@pytest.mark.rule("23.16")
def test_deleted_secret_rotates_the_ca(site, pair, caplog):
    old = site.chain().ca.certificate
    site.verify(5)
    site.delete_secret()
    assert_rotated(site, old)
    assert messages(caplog, logging.WARNING) == [
        "Wrote new certificates to the Secret default/hook, because it did not exist."
    ]


@pytest.mark.full
def test_running_replicas_stay_trusted_if_a_new_one_recreates_the_secret(site, pair):
    old = site.chain().ca.certificate
    site.verify(5)
    site.delete_secret()
    new = site.start()
    site.wait(2)
    site.serving.remove(new)  # it has no certificate from the old CA, so it can't wait for a slow API server
    assert_rotated(site, old)
    assert new.served == pair[0].served


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("tls.crt", "", "tls.crt is missing or is not a PEM certificate"),
        ("tls.key", "aHVudGVyMg==", "tls.key is missing or is not the EC key of tls.crt"),
        ("ca.key", None, "ca.key is missing or is not the EC key of ca.crt"),
        ("ca.crt", "aHVudGVyMg==", "ca.crt is missing or is not a PEM certificate"),
    ],
)
@pytest.mark.rule("23.16")
@pytest.mark.full(keep=2)
def test_corrupt_secret_is_replaced(site, pair, caplog, key, value, reason):
    old = site.chain().ca.certificate
    site.call(site.cluster.patch(SECRETS, "hook", "default", {"data": {key: value, "other": "eA=="}}))
    site.verify(100)
    assert site.chain().previous == (old,)
    assert site.secret()["data"]["other"] == "eA=="
    assert messages(caplog, logging.WARNING) == [
        f"Wrote new certificates to the Secret default/hook, because {reason}."
    ]


def test_parts_of_different_chains_are_rejected():
    ca, other = pki.new_ca(START), pki.new_ca(START)
    data = pki.Chain(ca, (), pki.new_leaf(other, ["a.test"], START)).as_data()
    with pytest.raises(ValueError, match="not signed by"):
        pki.Chain.from_data(data)
    with pytest.raises(ValueError, match=r"tls\.key is missing or is not the EC key"):
        pki.Chain.from_data({**data, "tls.key": data["ca.key"]})


@pytest.mark.parametrize("data", [{}, {"tls.crt": "", "tls.key": ""}])
def test_empty_secret_is_filled(site, data):
    site.create_secret(data, labels={"a": "b"})
    replica = site.start()
    site.wait(2)
    assert site.serving == [replica]
    assert site.secret()["metadata"]["labels"] == {"a": "b"}


@pytest.mark.parametrize(
    "annotations", [{}, {"opkit/webhook-certificates": "auto", "cert-manager.io/certificate-name": "hook"}]
)
@pytest.mark.rule("23.16")
def test_foreign_secret_is_never_overwritten(site, caplog, annotations):
    site.create_secret({"tls.crt": "aHVudGVyMg=="}, annotations=annotations)
    before, replica = site.secret(), site.start()
    site.wait(60)
    assert (site.secret(), site.serving, site.bundles()) == (before, [], [None] * 3)
    (error,) = messages(caplog, logging.ERROR)
    assert "default/hook has data that opkit does not manage" in error and "--webhook-certs DIR" in error
    site.delete_secret()
    site.wait(12)
    assert site.serving == [replica]


@pytest.mark.parametrize("days", [91, 500, 3000])
@pytest.mark.full(keep=1)
def test_expired_certificates_are_replaced_at_start(site, pair, days):
    site.stop()
    site.now += datetime.timedelta(days=days)
    site.start(), site.start()
    site.wait(2)
    assert len(site.serving) == 2
    site.verify(15)


@pytest.mark.parametrize("days", [-400, -1, 1, 70, 400, 1000])
@pytest.mark.full(keep=2)
def test_replica_with_a_wrong_clock_breaks_nothing(site, pair, days):
    site.verify(5)
    skewed = site.start(skew=days)
    site.wait(2)
    site.serving.remove(skewed)
    site.verify(100)
    site.serving.append(skewed)
    version = site.cluster.store.version
    site.verify(30)
    assert site.cluster.store.version == version


@pytest.mark.rule("23.16")
def test_dropped_bundles_are_restored(site, pair):
    for target, body in site.manifests().items():
        site.replace(target, body)
    assert site.bundles() == [None] * 3
    site.wait(10)
    assert site.bundles() == [site.chain().bundle] * 3


def test_configurations_may_appear_later(empty, caplog):
    replica = empty.start()
    empty.wait(100)
    assert empty.serving == [replica]
    assert len(messages(caplog, logging.WARNING)) == 3
    empty.install()
    empty.wait(10)
    assert empty.bundles() == [empty.chain().bundle] * 3


@pytest.mark.rule("23.16")
def test_entries_of_others_are_not_changed(site, caplog):
    manifests = site.manifests()
    (ours,) = manifests[site.validating]["webhooks"]
    manifests[site.validating]["webhooks"] = [{**ours, "name": "other.example.com"}, ours]
    manifests[site.crd]["spec"]["conversion"]["webhook"]["clientConfig"] = client_config("/convert", "elsewhere")
    for target, body in manifests.items():
        site.replace(target, body)
    crd = site.get(site.crd)
    site.start()
    site.wait(30)
    assert ["caBundle" in one["clientConfig"] for one in site.get(site.validating)["webhooks"]] == [False, True]
    assert site.get(site.crd) == crd
    (warning,) = messages(caplog, logging.WARNING)
    assert "CustomResourceDefinition widgets.example.com" in warning and "other than default/hook" in warning


@pytest.mark.parametrize(
    ("verb", "resource"),
    [
        ("get", "secrets"),
        ("create", "secrets"),
        ("get", "mutatingwebhookconfigurations"),
        ("patch", "validatingwebhookconfigurations"),
        ("patch", "customresourcedefinitions"),
    ],
)
@pytest.mark.full(keep=2)
def test_replica_is_not_ready_until_its_requests_succeed(site, caplog, verb, resource):
    replica = site.start()
    replica.faults.fail(verb, resource).times(8, status=403, message="no permission")
    site.wait(40)
    assert site.serving == []
    (error,) = messages(caplog, logging.ERROR)
    assert error.startswith("Cannot ") and error.endswith("403 Forbidden: no permission")
    site.wait(30)
    assert site.serving == [replica]


@pytest.mark.parametrize("verb", ["create", "patch"])
def test_lost_responses_are_harmless(site, verb):
    replica = site.start()
    replica.faults.fail(verb, "*").reply_lost(3)
    site.wait(5)
    assert site.serving == [replica]
    assert len(site.chain().authorities) == 1
    site.verify(5)


@pytest.mark.parametrize("status", [401, 403, 503])
@pytest.mark.full(keep=1)
def test_renewal_survives_failing_requests(site, caplog, status):
    replica = site.start()
    site.wait(2)
    before = replica.served
    replica.faults.fail("update", "secrets").times(5, status=status)
    site.now += datetime.timedelta(days=61)
    site.verify(60)
    assert replica.served != before
    assert len(messages(caplog, logging.ERROR)) == 1


def test_rejected_credentials_end_the_start(site):
    replica = site.start()
    replica.faults.fail("get", "*").once(status=401)
    site.wait(1)
    assert site.tasks.pop().exception().status == 401


def test_patch_does_not_hit_an_entry_that_has_moved(site):
    site.start().faults.fail("patch", "validatingwebhookconfigurations").delay(5)
    site.wait(1)
    body = site.get(site.validating)
    body["webhooks"].insert(0, {**body["webhooks"][0], "name": "other.example.com"})
    site.replace(site.validating, body)
    site.wait(5)
    assert ["caBundle" in one["clientConfig"] for one in site.get(site.validating)["webhooks"]] == [False, True]


def test_delayed_patch_does_not_remove_a_newer_ca(site):
    site.start().faults.fail("patch", "mutatingwebhookconfigurations").delay(15)
    site.wait(1)
    site.now += datetime.timedelta(days=500)
    site.start()
    site.wait(1)
    for _ in range(20):
        assert site.bundles() == [site.chain().bundle] * 3
        site.wait(1)
    assert site.chain().previous
