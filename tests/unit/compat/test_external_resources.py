"""Check that an external resource of a release is neither duplicated nor leaked, whatever its state at the upgrade."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.external import SHOP, Service, bucket_operator
from tests.compat.objects import restore

pytestmark = each_release_with("external.json")

EXISTING = ["created", "imported", "response lost", "response lost, long field"]


@pytest.fixture
def stored(release):
    return read_json(release / "external.json")


@pytest.fixture
def upgrade(stored, event_injector):
    def upgrade(state, **options):
        service = Service(**stored[state]["service"])
        op = event_injector(bucket_operator(service, **options))
        restore(op, stored[state]["objects"])
        return op, service

    return upgrade


def bucket_of(op):
    shop = op.get(*SHOP)
    return shop.status.get(shop.spec["field"])


@pytest.mark.parametrize("state", EXISTING)
def test_an_existing_resource_is_kept_until_its_object_is_deleted(upgrade, stored, state, release):
    op, service = upgrade(state)
    if (release.name, state) == ("0.2.0", "imported"):  # an import without a record must be confirmed
        op.modify(SHOP, {"metadata": {"annotations": {"opkit/owns-id": op.get(*SHOP).uid}}})
    op.settle()
    assert service.buckets == stored[state]["service"]["buckets"]
    assert list(service.buckets) == [bucket_of(op)]
    op.delete(SHOP)
    op.settle()
    assert service.buckets == {}


def test_an_import_is_deleted_with_its_object_only_if_it_has_a_record(upgrade, release):
    op, service = upgrade("imported")
    op.settle()
    assert list(service.buckets) == [bucket_of(op)] == ["imported"]
    op.delete(SHOP)
    op.settle()
    assert not op.exists(*SHOP)
    assert list(service.buckets) == (["imported"] if release.name == "0.2.0" else [])


@pytest.mark.parametrize("state", ["rejected", "forgotten"])
def test_a_resource_that_is_known_to_be_missing_is_created_at_once(upgrade, state):
    op, service = upgrade(state)
    op.drain()
    assert list(service.buckets) == [bucket_of(op)]


def test_an_unknown_outcome_is_retried_after_the_grace_period_with_the_same_token(upgrade, stored):
    op, service = upgrade("request lost")
    op.advance(55)
    assert service.buckets == {}
    op.settle()
    # The object has the same UID in every recorded state.
    assert service.buckets == stored["created"]["service"]["buckets"]
    assert bucket_of(op) == "bucket-1"


def test_an_unknown_outcome_without_find_waits_until_the_record_is_removed(upgrade):
    op, service = upgrade("request lost", can_find=False)
    op.advance(600)
    assert service.buckets == {}
    op.modify(SHOP, {"metadata": {"annotations": {"opkit/external-id": None}}})
    op.settle()
    assert list(service.buckets) == [bucket_of(op)]


def test_an_erased_id_is_found_by_its_token(upgrade):
    op, service = upgrade("created")
    op.modify_status(SHOP, {"id": None})
    op.settle()
    assert list(service.buckets) == [bucket_of(op)] == ["bucket-1"]


def test_a_resource_that_has_disappeared_is_replaced(upgrade):
    op, service = upgrade("created")
    service.buckets.clear()
    op.settle()
    assert list(service.buckets) == [bucket_of(op)] == ["bucket-2"]


def test_a_copied_record_gives_no_access_to_the_resource(upgrade):
    op, _ = upgrade("response lost")
    copy = op.add("widgets", "copy", spec={"field": "id"}, annotations=dict(op.get(*SHOP).annotations))
    op.settle()
    assert (bucket_of(op), op.get(copy).status["id"]) == ("bucket-1", "bucket-2")


@pytest.mark.parametrize("state", ["created, deleted", "request lost, deleted", "response lost, deleted"])
def test_a_deletion_in_progress_leaves_no_resource(upgrade, state):
    op, service = upgrade(state)
    op.settle()
    assert not op.exists(*SHOP)
    assert service.buckets == {}
