"""Check that the kinds which a release has recorded still lead to the children of `owns="*"`."""

import pytest

from opkit.testing import FakeEventInjector
from tests.compat import each_release_with, read_json
from tests.compat.kind_records import installing_operator, record_kinds
from tests.compat.objects import restore
from tests.compat.ownership import SHOP

each_release = each_release_with("kind-records.json")


@each_release
def test_the_record_is_written_as_by_the_release(release):
    (stored,), (written,) = read_json(release / "kind-records.json")["widgets"], record_kinds()["widgets"]
    assert written["metadata"]["annotations"] == stored["metadata"]["annotations"]


@each_release
@pytest.mark.parametrize("is_deleted", [False, True], ids=["pruned", "deleted"])
def test_the_children_of_kinds_that_only_the_record_names_are_removed(release, is_deleted):
    stored = read_json(release / "kind-records.json")
    stored["widgets"][0]["spec"]["objects"] = []
    with FakeEventInjector(installing_operator()) as op:
        restore(op, stored)
        assert op.exists("serviceaccounts", "worker") and op.exists("priorityclasses", "shop")
        if is_deleted:
            op.delete(SHOP)
        op.settle()
        assert not op.exists("serviceaccounts", "worker") and not op.exists("priorityclasses", "shop")
