"""Test the web application's handlers in virtual time, with opkit's `event_injector` fixture."""

import itertools
from pathlib import Path

import pytest

HANDLERS = Path(__file__).with_name("handlers.py")
MINUTE = 60


@pytest.fixture
def op(event_injector):
    return event_injector(HANDLERS)


@pytest.fixture
def dns(op, mocker):
    """Mock the name server."""
    return mocker.patch("handlers.create_dns"), mocker.patch("handlers.drop_dns")


@pytest.fixture
def shop(op, dns):
    """Create a WebApp whose replicas are all ready."""
    web = op.add("webapps", "shop", spec={"replicas": 2, "host": "shop.example.com", "settings": {"COLOUR": "red"}})
    op.drain()
    op.make_ready(("deployments", "shop"))
    op.settle()
    return web


def test_creates_its_children(op, shop, dns):
    """A new WebApp gets a Deployment, a Service, a ConfigMap and a DNS record."""
    create_dns, _ = dns
    deployment = op.get("deployments", "shop")
    assert deployment.spec["replicas"] == 2
    assert deployment.metadata["ownerReferences"][0]["uid"] == shop.uid
    assert op.get("configmaps", "shop")["data"] == {"COLOUR": "red"}
    assert op.exists("services", "shop")
    create_dns.assert_called_with("shop.example.com", "shop.default.svc")


def test_reports_its_status(op, shop):
    """The status has a Ready condition and the observed generation."""
    status = op.get(shop).status
    (condition,) = status["conditions"]
    assert (condition["type"], condition["status"], condition["reason"]) == ("Ready", "True", "AllReplicasReady")
    assert status["observedGeneration"] == op.get(shop).metadata["generation"] == 1


def test_waits_for_its_replicas_without_polling(op, dns):
    web = op.add("webapps", "shop", spec={"replicas": 2})
    op.advance(MINUTE)
    assert len(op.calls("reconcile")) == 1
    assert op.get(web).status["readyReplicas"] == 0
    op.make_ready(("deployments", "shop"))
    op.drain()
    assert op.get(web).status["readyReplicas"] == 2


def test_follows_its_spec(op, shop):
    op.modify(shop, {"spec": {"replicas": 3, "settings": {"COLOUR": "blue"}}})
    op.drain()
    assert op.get("deployments", "shop").spec["replicas"] == 3
    assert op.get("configmaps", "shop")["data"] == {"COLOUR": "blue"}


def test_any_config_map_key_is_a_valid_setting(op, shop):
    settings = {"a.B-c_1": "x", ".a": "x", "k" * 253: "x"}
    op.modify(shop, {"spec": {"settings": settings}})
    op.settle()
    assert op.get("configmaps", "shop")["data"] == {"COLOUR": "red", **settings}


@pytest.mark.parametrize("key", ["two words", "", ".", "..a", pytest.param("k" * 254, id="long")])
def test_an_invalid_setting_is_reported_and_changes_nothing(op, shop, key):
    op.modify(shop, {"spec": {"replicas": 3, "settings": {key: "x"}}})
    op.settle()
    ready = next(one for one in op.get(shop).status["conditions"] if one["type"] == "Ready")
    assert ready["status"] == "False"
    assert f"{key!r} in spec.settings" in ready["message"]
    assert op.get("deployments", "shop").spec["replicas"] == 2


def test_reverts_manual_scaling_in_one_run(op, shop):
    before = len(op.calls("reconcile"))
    op.modify(("deployments", "shop"), {"spec": {"replicas": 9}})
    op.settle()
    assert op.get("deployments", "shop").spec["replicas"] == 2
    assert len(op.calls("reconcile")) == before + 1


def test_recreates_a_deleted_service(op, shop):
    op.delete(("services", "shop"))
    op.settle()
    assert op.exists("services", "shop")


def test_is_idempotent(op, shop):
    op.check_idempotent(shop)


@pytest.mark.parametrize(
    ("patch", "by"),
    [
        pytest.param({"spec": {"paused": True, "replicas": 9}}, "is_paused", id="paused"),
        pytest.param({"metadata": {"labels": {"tier": "front"}}}, "default", id="only-a-label"),
    ],
)
def test_filters_out_irrelevant_changes(op, shop, patch, by):
    before = len(op.calls())
    op.modify(shop, patch)
    op.drain()
    assert len(op.calls()) == before
    assert by in op.filtered(shop)[-1].by


def test_retries_with_backoff_while_the_name_server_is_down(op, dns):
    """The delay doubles, up to a minute, until a run succeeds."""
    create_dns, _ = dns
    create_dns.side_effect = OSError("no answer")
    op.add("webapps", "shop", spec={"replicas": 0, "host": "shop.example.com"})
    op.advance(5 * MINUTE)
    times = [call.at for call in op.calls("reconcile")]
    pauses = [after - before for before, after in itertools.pairwise(times)]
    assert pauses[0] == pytest.approx(1, rel=0.1)
    assert pauses[3] == pytest.approx(8, rel=0.1)
    assert max(pauses) <= 66
    create_dns.side_effect = None
    op.advance(2 * MINUTE)
    assert op.calls("reconcile")[-1].outcome == "success"
    assert op.get("webapps", "shop").status["host"] == "shop.example.com"


def test_a_former_host_is_dropped(op, shop, dns):
    _, drop_dns = dns
    op.modify(shop, {"spec": {"host": "store.example.com"}})
    op.drain()
    drop_dns.assert_called_once_with("shop.example.com", "shop.default.svc")


def test_deletion_waits_until_the_dns_record_is_dropped(op, shop, dns):
    _, drop_dns = dns
    drop_dns.side_effect = OSError("no answer")
    op.delete(shop)
    op.drain()
    assert op.exists(shop)
    drop_dns.side_effect = None
    op.settle()
    assert not op.exists(shop)


def test_a_paused_webapp_can_be_deleted(op, shop, dns):
    op.modify(shop, {"spec": {"paused": True}})
    op.delete(shop)
    op.settle()
    assert not op.exists(shop)


def test_a_restart_in_the_middle_of_a_cleanup(op, shop, dns):
    """If the operator is killed during a cleanup, the next process finishes it."""
    _, drop_dns = dns
    with op.pause("drop_dns_records"):
        op.delete(shop)
        op.drain()
        op.restart(kill=True)
    op.settle()
    assert not op.exists(shop)
    drop_dns.assert_called_once_with("shop.example.com", "shop.default.svc")


def test_a_conflict_is_retried_without_backoff(op, shop):
    op.fail("apply", "deployments").once(status=409)
    op.modify(shop, {"spec": {"replicas": 3}})
    op.advance(1)
    failed, repeated = op.calls("reconcile")[-2:]
    assert (failed.outcome, repeated.outcome, repeated.attempt) == ("failure", "success", 1)
    assert repeated.at - failed.at < 1
    assert op.get("deployments", "shop").spec["replicas"] == 3


def test_a_lost_response_creates_no_duplicate(op, dns):
    op.fail("apply", "deployments").reply_lost()
    op.add("webapps", "shop", spec={"replicas": 0})
    op.settle()
    assert [call.outcome for call in op.calls("reconcile")] == ["failure", "success"]
    assert len(op.list("deployments")) == 1


@pytest.mark.opkit_interleavings(5)
def test_concurrent_objects_converge_in_any_order(op, dns):
    for number in range(10):
        op.add("webapps", f"shop-{number}", spec={"replicas": 0})
    op.settle()
    assert len(op.list("deployments")) == len(op.list("services")) == 10


@pytest.fixture
def records(op, mocker):
    """Return the records of the simulated name server."""
    return mocker.patch("nameserver._records", {})


def add_shop(op, namespace, host="shop.example.com", **fields):
    web = op.add("webapps", "shop", namespace, spec={"replicas": 0, "host": host}, **fields)
    op.advance(MINUTE)
    return web


@pytest.mark.parametrize("host", ["shop.example.com", "Shop.Example.com."])
def test_a_copy_neither_takes_nor_deletes_the_record(op, records, host):
    add_shop(op, "red")
    copy = add_shop(op, "blue", host, status={"host": host})
    assert "HostTaken" in {condition["reason"] for condition in op.get(copy).status["conditions"]}
    assert "host" not in op.get(copy).status
    op.delete(copy)
    op.settle()
    assert records == {"shop.example.com": "shop.red.svc"}


def test_waits_until_a_taken_host_is_free(op, records):
    red = add_shop(op, "red")
    blue = add_shop(op, "blue", "store.example.com")
    op.modify(blue, {"spec": {"host": "shop.example.com"}})
    op.advance(MINUTE)
    assert records == {"shop.example.com": "shop.red.svc"}
    op.delete(red)
    op.settle()
    assert records == {"shop.example.com": "shop.blue.svc"}


def test_a_restored_webapp_finds_its_records_without_a_status(op, records):
    records.update({"shop.example.com": "shop.red.svc", "old.example.com": "shop.red.svc"})
    assert op.get(add_shop(op, "red")).status["host"] == "shop.example.com"
    assert records == {"shop.example.com": "shop.red.svc"}


@pytest.mark.opkit_interleavings(3)
def test_only_one_team_wins_a_race_for_a_host(op, records):
    for namespace in ("red", "blue"):
        op.add("webapps", "shop", namespace, spec={"replicas": 0, "host": "shop.example.com"})
    op.advance(MINUTE)
    winners = [f"shop.{web.namespace}.svc" for web in op.list("webapps") if "host" in web.status]
    assert winners == [records["shop.example.com"]]


def test_schema(op, dns):
    op.check_schema(HANDLERS.parent / "manifests/webapp.yaml")
