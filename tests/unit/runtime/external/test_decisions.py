"""Test the decisions about external resources as tables."""

import datetime

import pytest

import opkit
from opkit._core.api.external_records import ExternalRecord, Phase, digest_of
from opkit._runtime.external.decisions import (
    DeletionEvidence,
    Gap,
    Presence,
    Usage,
    co_owners,
    decide_adoption,
    decide_creation,
    decide_deletion,
)
from opkit._runtime.external.listing import Peer
from opkit._runtime.external.phases import RecordEvidence, absence, decide_phase

OBJECT = {"metadata": {"uid": "own", "namespace": "default", "name": "a"}}
SOURCES = {
    "own": {"uid": "own", "path": "default/a", "crd": "here"},
    "own-short": {"uid": "own"},
    "predecessor": {"uid": "old", "path": "default/a", "crd": "here"},
    "other-cluster": {"uid": "old", "path": "default/a", "crd": "there"},
    "other-name": {"uid": "old", "path": "default/b", "crd": "here"},
}
DENIED = opkit.Forbidden("no Role")
LISTS = {
    "complete": [],
    "gone": [Gap("team", DENIED, Presence.GONE)],
    "failed": [Gap(None, DENIED, None, 600)],
    "brief": [Gap("team", DENIED, Presence.MAYBE_GONE, 29)],
    "maybe-gone": [Gap("team", DENIED, Presence.MAYBE_GONE, 30, is_cached=True)],
    "uncached": [Gap("team", DENIED, Presence.MAYBE_GONE, 30)],
    "no-Role": [Gap("team", DENIED, Presence.EXISTS, 30)],
}


def table(text):
    """Parametrize a test by a table whose first line names the parameters."""
    names, *rows = [line.split() for line in text.strip().splitlines()]
    return pytest.mark.parametrize(names, rows)


def record_of(source, phase):
    """Return a record for the ID r1."""
    if source == "none":
        return None
    key = "shared" if Phase(phase).keeps_resource else "digest"
    digests = {} if phase in ("creating", "rejected") else {key: digest_of("r1")}
    time = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
    return ExternalRecord.parse(str(ExternalRecord(time=time, phase=Phase(phase), **SOURCES[source], **digests)))


def peer_of(source, phase, state="live"):
    return Peer("own", "a", "default", digest_of("r1"), record_of(source, phase), state == "marked", state == "deleted")


@pytest.mark.rule("24.10")
@table("""
    source         phase        value  writer    expected
    none           -            r1     client    unconfirmed
    none           -            r1     operator  unconfirmed
    none           -            r1     find      imported
    own            creating     r1     operator  created
    own            creating     r1     client    unconfirmed
    own-short      creating     r1     client    created
    own            created      r1     client    created
    own            created      r2     client    unconfirmed
    own            imported     r1     client    imported
    own            imported     r2     operator  unconfirmed
    own            restored     r1     client    restored
    own            shared       r1     find      shared
    own            shared       r2     client    unconfirmed
    own            unconfirmed  r1     find      unconfirmed
    own            rejected     r1     client    unconfirmed
    own            forgotten    r1     client    imported
    own            forgotten    r2     client    unconfirmed
    predecessor    created      r1     client    restored
    predecessor    imported     r1     client    restored
    predecessor    created      r2     client    unconfirmed
    predecessor    creating     r1     client    unconfirmed
    predecessor    shared       r1     client    shared
    predecessor    unconfirmed  r1     client    unconfirmed
    other-cluster  created      r1     find      shared
    other-name     created      r1     client    shared
    other-name     unconfirmed  r1     client    shared
""")
def test_the_phase_of_an_object_with_an_id(source, phase, value, writer, expected):
    facts = {"raw": OBJECT, "record": record_of(source, phase), "value": value, "crd": "here"}
    facts |= {"is_result": writer == "find", "is_stored_by_operator": writer == "operator"}
    assert decide_phase(RecordEvidence(**facts)) == expected
    marked = decide_phase(RecordEvidence(**facts, is_marked=True))
    assert marked == ("imported" if expected in ("shared", "unconfirmed") else expected)


@pytest.mark.rule("24.4", "24.9", "24.12")
@table("""
    source       phase        reason           without_find     with_find        with_adopt
    none         -            NEW              CREATE           CREATE           ADOPT
    own          creating     UNKNOWN_OUTCOME  WAIT_FOR_USER    RECOVER          RECOVER
    own          created      UNKNOWN_OUTCOME  WAIT_FOR_USER    RECOVER          RECOVER
    own          imported     CLEARED          CREATE           CREATE           ADOPT
    own          unconfirmed  CLEARED          CREATE           CREATE           ADOPT
    own          restored     NOT_RESTORED     WAIT_FOR_STATUS  WAIT_FOR_STATUS  ADOPT
    own          shared       NOT_RESTORED     WAIT_FOR_STATUS  WAIT_FOR_STATUS  ADOPT
    own          rejected     NEW              CREATE           CREATE           ADOPT
    own          forgotten    FORGOTTEN        CREATE           CREATE           CREATE
    predecessor  created      NOT_RESTORED     WAIT_FOR_STATUS  WAIT_FOR_STATUS  ADOPT
    predecessor  forgotten    NEW              CREATE           CREATE           ADOPT
    other-name   created      COPY             CREATE           CREATE           ADOPT
""")
def test_the_next_step_for_an_object_without_an_id(source, phase, reason, without_find, with_find, with_adopt):
    found = absence(OBJECT, record_of(source, phase))
    assert found.name == reason
    assert decide_creation(found, adopt=False, has_find=False).name == without_find
    assert decide_creation(found, adopt=False, has_find=True).name == with_find
    assert decide_creation(found, adopt=True, has_find=True).name == with_adopt


@pytest.mark.rule("24.14")
@table("""
    lists       creator  other_owner  recovery  adoption
    complete    DELETE   DELETE       STORE     STORE
    gone        DELETE   DELETE       STORE     STORE
    failed      RETRY    RETRY        RETRY     RETRY
    brief       RETRY    RETRY        RETRY     RETRY
    maybe-gone  DELETE   KEEP         STORE     RETRY
    uncached    KEEP     KEEP         STORE     RETRY
    no-Role     RETRY    RETRY        RETRY     RETRY
""")
def test_each_phase_with_complete_and_incomplete_lists(lists, creator, other_owner, recovery, adoption):
    expected = {"created": creator, "imported": other_owner, "restored": other_owner}
    for phase, action in (expected | {"shared": "KEEP", "unconfirmed": "KEEP"}).items():
        evidence = DeletionEvidence(Phase(phase), gaps=LISTS[lists])
        assert decide_deletion(evidence).name == action
    usage = Usage(gaps=LISTS[lists])
    assert decide_adoption(usage, is_creator=True).name == recovery
    assert decide_adoption(usage, is_creator=False).name == adoption


@pytest.mark.rule("24.11")
@table("""
    source      phase        state    creator          other_owner
    none        -            live     KEEP             KEEP
    none        -            deleted  DELETE_IF_FOUND  KEEP
    own         created      live     DELETE_IF_FOUND  KEEP
    own         imported     live     KEEP             KEEP
    own         restored     live     KEEP             KEEP
    own         unconfirmed  live     KEEP             KEEP
    own         shared       live     DELETE           DELETE
    own         shared       marked   KEEP             KEEP
    other-name  created      live     DELETE           DELETE
    other-name  created      marked   KEEP             KEEP
""")
def test_a_deletion_beside_another_object_with_the_id(source, phase, state, creator, other_owner):
    owners = co_owners([peer_of(source, phase, state)], "r1")
    assert decide_deletion(DeletionEvidence(Phase.CREATED, owners, is_stored_by_operator=True)).name == creator
    assert decide_deletion(DeletionEvidence(Phase.CREATED, owners)).name == other_owner  # its record may be forged
    assert decide_deletion(DeletionEvidence(Phase.IMPORTED, owners, is_stored_by_operator=True)).name == other_owner
