"""Test that the kopf and opkit versions of a complete operator produce the same cluster state."""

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
    """Install the Website CRD."""
    cluster.apply(SAMPLE / "deploy/crds/websites.yaml")
    return cluster


def live(side, run, source):
    """Run a scenario across two starts of the operator, and return the final state."""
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


def test_kopf_and_opkit_operators_reach_the_same_state(websites):
    before, after = (SAMPLE / name for name in ("kopf_handlers.py", "handlers.py"))
    kopf = live(Side(websites, "kopf", "operator", "websites"), run_kopf, before.read_text())
    opkit = live(Side(websites, "opkit", "operator", "websites"), run_opkit, after.read_text())
    assert kopf == opkit


def test_opkit_takes_over_objects_from_kopf(websites):
    """This follows the steps of the migration guide."""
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
