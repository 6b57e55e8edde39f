"""Check that today's samples take over the objects of the 0.4.0 samples, after the steps on the upgrade page."""

import contextlib
import re
import shutil

import pytest

from samples.buckets.test_handlers import FakeService
from tests.compat import read_json
from tests.compat.objects import restore
from tests.compat.samples import RESOURCES, deployed
from tests.support import ROOT

RETIRED_FINALIZER = """

@opkit.finalizer("configmaps", name="mirror.example.com/copies", when=lambda body: False)
def retired(): ...
"""
ORIGINAL = ("configmaps", "company", "default")
MINUTE = 60


@pytest.fixture
def service():
    return FakeService()


@pytest.fixture
def upgrade(tmp_path, service):
    """Return a function that loads a sample's stored objects into an injector with the upgraded code."""
    with contextlib.ExitStack() as stack:

        def start(sample):
            if sample == "database":
                pytest.importorskip("kubernetes", minversion="37")
            folder = shutil.copytree(ROOT / "samples" / sample, tmp_path / sample)
            handlers = folder / "handlers.py"
            code = re.sub(r'settings\.name = ".*"', 'settings.name = "opkit"', handlers.read_text())
            handlers.write_text(code + RETIRED_FINALIZER if sample == "configmap_mirror" else code)
            stored = read_json(ROOT / "tests/compat/samples-0.4.0.json")[sample]
            service.buckets.update(stored["buckets"])
            op = stack.enter_context(deployed(folder, service))
            restore(op, stored["objects"])
            return op

        yield start


def identities(op, sample):
    """Return the UID, finalizers and data of each of a sample's objects."""
    bodies = [body for resource in RESOURCES[sample] for body in op.list(resource)]
    return {body.uid: (body.metadata.get("finalizers"), body.get("data")) for body in bodies}


def reference(body):
    return body["kind"], body.name, body.namespace


def names(op, resource):
    return {f"{body.namespace}/{body.name}" for body in op.list(resource)}


@pytest.mark.parametrize("sample", RESOURCES)
def test_every_object_stays_with_its_finalizers_and_data(upgrade, sample):
    op = upgrade(sample)
    before = identities(op, sample)
    op.advance(MINUTE)
    assert {call.outcome for call in op.calls()} == {"success"}
    assert identities(op, sample) == before


@pytest.mark.parametrize("sample", ["from_kopf", "route_proxy", "webapp"])
def test_a_finalizer_that_had_its_default_name_is_called_and_removed(upgrade, sample):
    op = upgrade(sample)
    owners = op.list(RESOURCES[sample][0])
    for owner in owners:
        op.delete(reference(owner))
    op.advance(MINUTE)
    assert owners
    assert op.list(RESOURCES[sample][0]) == []
    assert {call.handler for call in op.calls()} & {"leave", "remove_entries", "drop_dns_records"}


def test_a_database_prunes_its_old_child_and_is_backed_up(upgrade):
    op = upgrade("database")
    op.modify(("databases", "orders"), {"spec": {"disruptionBudget": False}})
    op.advance(MINUTE)
    assert op.list("poddisruptionbudgets") == []
    op.delete(("databases", "orders"))
    op.advance(MINUTE)
    (backup,) = op.list("jobs")
    op.make_ready(reference(backup))
    op.advance(MINUTE)
    assert op.list("databases") == []
    assert op.exists("persistentvolumeclaims", "data-orders-0")


def test_buckets_and_their_protected_credentials_can_be_deleted(upgrade, service):
    op = upgrade("buckets")
    retained = op.get("buckets", "invoices").status["id"]
    for body in (op.get("secrets", "credentials", "storage"), *op.list("providerconfigs"), *op.list("buckets")):
        op.delete(reference(body))
    op.advance(5 * MINUTE)
    assert identities(op, "buckets") == {}
    assert list(service.buckets) == [retained]


@pytest.mark.parametrize(
    ("propagation", "copies"), [("background", set()), ("orphan", {"team-blue/company", "team-red/company"})]
)
def test_a_mirrored_config_map_can_be_deleted(upgrade, propagation, copies):
    op = upgrade("configmap_mirror")
    op.delete(ORIGINAL, propagation=propagation)
    op.advance(MINUTE)
    assert names(op, "configmaps") == copies


def test_removing_the_label_prunes_the_old_copies(upgrade):
    op = upgrade("configmap_mirror")
    op.modify(ORIGINAL, {"metadata": {"labels": None}})
    op.advance(MINUTE)
    assert names(op, "configmaps") == {"default/company"}


def test_a_released_copy_stays_without_consent(upgrade):
    op = upgrade("configmap_mirror")
    op.modify(("namespaces", "team-red"), {"metadata": {"annotations": None}})
    op.modify(("configmaps", "company", "team-red"), {"metadata": {"annotations": {"opkit/keep": "true"}}})
    op.advance(MINUTE)
    assert op.exists("configmaps", "company", "team-red")
