"""Check that a release's in-use finalizers still protect their objects, and are removed once those are unused."""

import pytest

from tests.compat import each_release_with, read_json
from tests.compat.objects import restore
from tests.compat.references import SCOPES, protecting_injector

pytestmark = each_release_with("protected.json")


@pytest.fixture(params=SCOPES)
def op(release, request):
    with protecting_injector(request.param) as op:
        restore(op, read_json(release / "protected.json")[request.param])
        yield op


def test_objects_in_use_keep_their_finalizers(op):
    stored = op.list("secrets")
    op.advance(600)
    assert op.list("secrets") == stored
    assert [len(secret.metadata["finalizers"]) for secret in stored] == [1, 1]


@pytest.mark.parametrize("is_running", [True, False])
def test_the_finalizers_are_removed_with_the_last_referrer(op, is_running):
    if is_running:
        op.drain()
    op.delete(("widgets", "shop"))
    op.settle()
    assert {secret.name: secret.metadata.get("finalizers") for secret in op.list("secrets")} == {"used": None}
