"""Check that the digest which a release has stored still tells an unchanged manifest from a changed one."""

from opkit.testing import FakeEventInjector
from tests.compat import each_release_with, read_json
from tests.compat.objects import restore
from tests.compat.ownership import SHOP
from tests.compat.recreated import recreating_operator

pytestmark = each_release_with("recreated.json")


def test_only_a_changed_manifest_replaces_the_child(release):
    stored = read_json(release / "recreated.json")
    (theme,) = stored["configmaps"]
    theme["data"]["color"] = "crimson"  # without the digest, this difference would replace the child
    with FakeEventInjector(recreating_operator()) as op:
        restore(op, stored)
        op.advance(1)
        assert op.calls()
        assert op.get("configmaps", "theme").uid == theme["metadata"]["uid"]

        op.modify(SHOP, {"spec": {"color": "blue"}})
        op.settle()
        assert op.get("configmaps", "theme")["data"] == {"color": "blue"}
