"""Test which step follows a rejected apply."""

import pytest

from opkit._runtime.apply.recovery import Rejection, next_step
from opkit._runtime.apply.request import IF_ABSENT, Attempt
from opkit.errors import ApiError

pytestmark = pytest.mark.rule("7.15", "7.16", "7.33")


def error(status, message="rejected", /, **cause):
    return ApiError.of(status, "", message, details={"causes": [cause] if cause else []})


ERRORS = {
    "outdated": error(409),
    "field-conflict": error(409, reason="FieldManagerConflict"),
    "other-uid": error(422, field="metadata.uid"),
    "invalid": error(422, field="spec.ports[1].name"),
    "node-port": error(500, "duplicate nodePort"),
    "unparsable": error(500, "failed to create typed patch object: .spec: expected map"),
    "immutable": error(422, field="spec.template", message="field is immutable"),
    "old-entry": error(500, "request to convert CR to an invalid group/version: example.com/v1alpha1"),
    "old-storage": error(500, "request to convert CR from an invalid group/version: example.com/v1alpha1"),
    "forbidden": error(403),
    "unavailable": error(503),
}
BODY = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "a"}}
SENT = Attempt(BODY, {"resourceVersion": "2"}, BODY)
STATES = {
    "unread": {},
    "read": {"current": SENT},
    "same": {"current": SENT, "is_migrated": True},
    "changed": {"current": Attempt(BODY, {"resourceVersion": "3"}, BODY), "is_migrated": True},
    "gone": {"current": Attempt(BODY, IF_ABSENT)},
    "unforced": {"current": SENT, "is_migrated": True, "defers_force": True},
    "last": {"current": SENT, "is_last": True},
}
STEPS = """
                unread    read      same      changed   gone      unforced  last
outdated        READ      MIGRATE   RAISE     RETRY     RETRY     RAISE     MIGRATE
field-conflict  READ      MIGRATE   RAISE     RETRY     RETRY     FORCE     RAISE
other-uid       READ      MIGRATE   RAISE     RETRY     RETRY     RAISE     RAISE
invalid         READ      MIGRATE   REPAIR    REPAIR    RETRY     REPAIR    RAISE
node-port       READ      MIGRATE   REPAIR    REPAIR    RETRY     REPAIR    RAISE
immutable       READ      MIGRATE   EXPLAIN   EXPLAIN   RETRY     EXPLAIN   RAISE
old-entry       EXPLAIN   EXPLAIN   EXPLAIN   EXPLAIN   EXPLAIN   EXPLAIN   EXPLAIN
old-storage     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE
unparsable      RAISE     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE
forbidden       RAISE     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE
unavailable     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE     RAISE
"""
HEADER, *ROWS = (line.split() for line in STEPS.strip().splitlines())


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row[0])
def test_the_step_after_an_error(row):
    name, *steps = row
    assert [next_step(Rejection(ERRORS[name], SENT, **STATES[state])).name for state in HEADER] == steps
