"""A whole operator, written with kopf and with opkit: the same happens to both, and the cluster ends up the same."""

import click.testing
import pytest

from opkit._cli import main
from tests.integration.migration.sides import CONFIG_MAPS, Side, run_kopf, run_opkit
from tests.support import ROOT

SAMPLE = ROOT / "samples" / "from_kopf"


def index(title, *pages):
    return {"text": "\n".join([f"# {title}", *(f"- {page}" for page in pages), "Have a nice day!"])}


@pytest.fixture(scope="module")
def websites(cluster):
    """The server knows websites, too."""
    cluster.apply(SAMPLE / "manifests" / "crd.yaml")
    return cluster


def live(side, run, source):
    """What happens to it, over two starts of the operator."""
    side.create("ConfigMap", "hosts")
    side.create("ConfigMap", "prices", labels={"website": "shop"})
    side.create("Website", "old", spec={"title": "Old", "host": "old.example.com"})
    with run(source, side):
        side.create("Website", "shop", spec={"title": "Shop", "host": "shop.example.com"})
        side.await_sight(
            status={"old": {"host": "old.example.com", "pages": 0}, "shop": {"host": "shop.example.com", "pages": 1}},
            children={
                "old-index": (index("Old"), [("Website", "old", True)]),
                "shop-index": (index("Shop", "prices"), [("Website", "shop", True)]),
            },
        )
        side.modify("shop", spec={"title": "The shop", "host": "new.example.com"})
        hosts = {"old.example.com": "old", "new.example.com": "shop"}
        indices = {"old-index": index("Old"), "shop-index": index("The shop", "prices")}
        side.await_sight(data={"hosts": hosts, "prices": {}, **indices})
        side.create("ConfigMap", "jobs", labels={"website": "shop"})
        pages, indices["shop-index"] = {"jobs": {}, "prices": {}}, index("The shop", "jobs", "prices")
        side.await_sight(data={"hosts": hosts, **pages, **indices})
        side.delete("old-index", CONFIG_MAPS)
        side.await_sight(data={"hosts": hosts, **pages, **indices})
    side.modify("shop", spec={"title": "Closed"})
    side.delete("old")
    with run(source, side):
        side.await_sight(spec={"shop": {"title": "Closed", "host": "new.example.com"}}, held={"shop"})
        indices["shop-index"] = index("Closed", "jobs", "prices")
        side.await_sight(data={"hosts": {"new.example.com": "shop"}, **pages, **indices})
    return side.seen()


def test_both_operators_lead_to_the_same(websites):
    """In each namespace one of them works, as if it was alone."""
    before, after = (SAMPLE / name for name in ("kopf_handlers.py", "handlers.py"))
    kopf = live(Side(websites, "kopf", "operator", "websites"), run_kopf, before.read_text())
    opkit = live(Side(websites, "opkit", "operator", "websites"), run_opkit, after.read_text())
    assert kopf == opkit


def test_one_takes_over_from_the_other(websites):
    """As the document says it, step by step: what kopf's operator has made goes on with opkit's, and can be deleted."""
    side = Side(websites, "both", "operator", "websites")
    side.create("ConfigMap", "hosts")
    with run_kopf((SAMPLE / "kopf_handlers.py").read_text(), side):
        side.create("Website", "shop", spec={"title": "Shop", "host": "shop.example.com"})
        side.await_sight(data={"hosts": {"shop.example.com": "shop"}, "shop-index": index("Shop")})
    command = ["adopt-from-kopf", "websites", "-n", side.namespace, "--yes"]
    assert click.testing.CliRunner().invoke(main, command).exit_code == 0
    side.await_sight(held=set())
    with run_opkit((SAMPLE / "handlers.py").read_text(), side):
        side.modify("shop", spec={"title": "The shop", "host": "new.example.com"})
        side.await_sight(data={"hosts": {"new.example.com": "shop"}, "shop-index": index("The shop")})
        side.delete("shop")
        side.await_sight(spec={})
    assert side.seen()["data"]["hosts"] == {}
