"""Check that a release's marks for imports, applied children and cross-namespace references keep their meaning."""

import pytest

from opkit._sharedqueue.backends.encoding import from_text
from tests.compat import each_release_with, read_json
from tests.compat.external import SHOP, Service, bucket_operator
from tests.compat.objects import restore
from tests.compat.shared_cluster import EDITED_ENTRY, applying_operator

pytestmark = each_release_with("shared-cluster.json")


@pytest.fixture
def stored(release):
    return read_json(release / "shared-cluster.json")


@pytest.mark.parametrize(("state", "remaining"), [("confirmed import", []), ("unconfirmed import", ["imported"])])
def test_only_a_confirmed_import_is_deleted_with_its_object(stored, event_injector, state, remaining):
    service = Service({"imported": "no token"})
    op = event_injector(bucket_operator(service))
    restore(op, stored[state])
    op.settle()
    op.delete(SHOP)
    op.settle()
    assert not op.exists(*SHOP)
    assert list(service.buckets) == remaining


def test_an_applied_child_is_adopted_by_its_restored_owner(stored, event_injector):
    (child,) = stored["applied"]["configmaps"]
    del child["metadata"]["ownerReferences"]
    op = event_injector(applying_operator())
    restore(op, {"configmaps": [child]})
    shop = op.add(*SHOP, spec={"secret": "used"})
    op.settle()
    assert [owner["uid"] for owner in op.get("configmaps", "shop").metadata["ownerReferences"]] == [shop.uid]


def test_an_invalid_referrer_holds_what_it_used_in_another_namespace(stored, event_injector):
    op = event_injector(applying_operator())
    restore(op, stored["applied"])
    op.modify(SHOP, {"spec": {"secret": None}})  # before the operator starts
    op.delete(("secrets", "used", "vault"))
    op.advance(600)
    assert op.exists("secrets", "used", namespace="vault")
    op.delete(SHOP)
    op.advance(600)
    assert not op.exists("secrets", "used", namespace="vault")


def test_a_queue_entry_keeps_its_edit_history(stored):
    request = from_text(stored["queue entry"], EDITED_ENTRY.key, 30, 1000).request
    assert (request.edit_delay, request.failed_at, request.edited_runs) == (5, -10, 2)
