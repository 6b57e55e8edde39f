"""Test that the store converges to the server's state under any order of events, writes and relists."""

import copy
import dataclasses
import logging

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from opkit._core.api.protocol import Mark
from opkit._runtime.cache.store import EVERYONE, ChangeType, Store, describe
from tests.support.sizes import cases

NAMES = st.sampled_from(["a", "b", "c"])


def body(name="a", uid="u1", version="1", namespace="default", **fields):
    meta = {"name": name, "namespace": namespace, "uid": uid, "resourceVersion": version}
    return {"kind": "WebApp", "metadata": {**meta, **fields.pop("metadata", {})}, **fields}


@dataclasses.dataclass
class Entry:
    """One entry of the server's change log."""

    number: int
    type: str
    raw: dict
    by: str | None
    """The controller that made the write, or `None` for an external write."""


class Server:
    """Hold the objects of one namespace and a log of their changes."""

    def __init__(self):
        self.objects = {}
        self.log = []
        self.uids = 0

    def _note(self, type_, raw, by):
        # Resource versions are opaque, so these are deliberately unordered.
        raw["metadata"]["resourceVersion"] = f"v{(len(self.log) * 7919) % 10007}"
        self.log.append(Entry(len(self.log), type_, copy.deepcopy(raw), by))
        return self.log[-1]

    def create(self, name, by=None):
        self.uids += 1
        self.objects[name] = raw = body(name, f"u{self.uids}", spec={"n": 0})
        return self._note("ADDED", raw, by)

    def modify(self, name, by=None):
        raw = self.objects[name]
        raw["spec"] = {"n": raw["spec"]["n"] + 1}
        return self._note("MODIFIED", raw, by)

    def delete(self, name):
        return self._note("DELETED", self.objects.pop(name), None)


@dataclasses.dataclass
class Write:
    """One of our own writes and the server's response."""

    name: str
    answer: dict | None = None
    created: bool = False
    carried_out: bool = False


class StoreMachine(RuleBasedStateMachine):
    """Interleave external writes, our own writes, watch events and relists in any possible order."""

    relists = True

    def __init__(self):
        super().__init__()
        self.server = Server()
        self.store = Store()
        self.position = 0  # index of the next log entry to deliver
        self.listing = None  # remaining items of the list in progress
        self.writes = []
        self.changes = []
        self.bodies = {}  # by UID: the state according to the reported changes
        self.unknowable = set()  # versions of our own writes to objects not yet cached

    @initialize()
    def first_list(self):
        self._begin_list()
        self._end_list()

    # External changes.

    @rule(name=NAMES)
    def external_write(self, name):
        self.server.modify(name) if name in self.server.objects else self.server.create(name)

    @precondition(lambda self: self.server.objects)
    @rule(data=st.data())
    def external_delete(self, data):
        self.server.delete(data.draw(st.sampled_from(sorted(self.server.objects))))

    # Our own writes, in three steps that other rules can interleave with.

    @precondition(lambda self: len(self.writes) < 3)
    @rule(name=NAMES)
    def begin_write(self, name):
        self.store.begin_write(name, "default")
        self.writes.append(Write(name))

    @precondition(lambda self: any(not write.carried_out for write in self.writes))
    @rule(data=st.data(), kind=st.sampled_from(["change", "change", "nothing", "failure"]))
    def server_carries_out(self, data, kind):
        write = data.draw(st.sampled_from([write for write in self.writes if not write.carried_out]))
        write.carried_out = True
        there = write.name in self.server.objects
        if kind == "failure":
            return
        if kind == "nothing":
            # Return only a cached body: the write path detects other no-op responses itself.
            known = self.store.find(write.name, "default")
            write.answer = copy.deepcopy(known) if known == self.server.objects.get(write.name) else None
            return
        entry = self.server.modify(write.name, "me") if there else self.server.create(write.name, "me")
        write.answer, write.created = copy.deepcopy(entry.raw), not there

    @precondition(lambda self: any(write.carried_out for write in self.writes))
    @rule(data=st.data())
    def answer_arrives(self, data):
        write = data.draw(st.sampled_from([write for write in self.writes if write.carried_out]))
        self._end(write)

    def _end(self, write):
        self.writes.remove(write)
        if write.answer is not None and write.answer["metadata"]["uid"] not in self.store and not write.created:
            self.unknowable.add(write.answer["metadata"]["resourceVersion"])
        self._note(self.store.end_write(write.name, "default", write.answer, written_by="me", created=write.created))

    # The watch.

    @precondition(lambda self: self.listing is None and self.position < len(self.server.log))
    @rule(count=st.integers(1, 4))
    def events_arrive(self, count):
        entries = self.server.log[self.position : self.position + count]
        self.position += len(entries)
        self._note(self.store.apply("default", [(one.type, copy.deepcopy(one.raw)) for one in entries]))

    @precondition(lambda self: self.relists)
    @rule()
    def a_list_begins(self):
        """Begin a list, possibly replacing an interrupted one."""
        self._begin_list()

    @precondition(lambda self: self.listing)
    @rule()
    def a_part_of_the_list_arrives(self):
        self._note(self.store.apply("default", [("LISTED", self.listing.pop(0))]))

    @precondition(lambda self: self.listing is not None)
    @rule()
    def the_list_is_complete(self):
        self._end_list()

    def _begin_list(self):
        """Snapshot the server; later changes arrive through the watch."""
        self._note(self.store.apply("default", Mark.BEGIN_LIST))
        self.listing = [copy.deepcopy(raw) for _, raw in sorted(self.server.objects.items())]
        self.position = len(self.server.log)

    def _end_list(self):
        while self.listing:
            self.a_part_of_the_list_arrives()
        self._note(self.store.apply("default", Mark.END_LIST))
        self.listing = None

    # Invariants.

    def _note(self, changes):
        """Check that each object is added once, updated from its previous body, and deleted once."""
        for change in changes:
            self.changes.append(change)
            if change.type is ChangeType.ADDED:
                assert change.uid not in self.bodies
                names = {raw["metadata"]["name"] for raw in self.bodies.values()}
                assert change.body["metadata"]["name"] not in names, "added before the old object was deleted"
                self.bodies[change.uid] = change.body
            elif change.type is ChangeType.UPDATED:
                assert change.old == self.bodies[change.uid]
                assert change.body["metadata"]["resourceVersion"] != change.old["metadata"]["resourceVersion"]
                self.bodies[change.uid] = change.body
            else:
                del self.bodies[change.uid]

    def teardown(self):
        """Deliver everything pending and check that the store matches the server."""
        for write in list(self.writes):
            self._end(write)
        if self.listing is not None:
            self._end_list()
        if self.position < len(self.server.log):
            self.events_arrive(len(self.server.log))
        expected = {raw["metadata"]["uid"]: raw for raw in self.server.objects.values()}
        assert self.bodies == expected
        assert {uid: self.store.get(uid) for uid in self.store} == expected
        for name in "abc":
            assert self.store.find(name, "default") == self.server.objects.get(name)
        statistics = self.store.statistics()
        assert statistics.writes_under_way == 0
        self.check_echoes(statistics)

    def check_echoes(self, statistics):
        own = {entry.raw["metadata"]["resourceVersion"] for entry in self.server.log if entry.by}
        for change in self.changes:
            if change.written_by is not None:
                assert change.body["metadata"]["resourceVersion"] in own, "someone else's write taken for an echo"


class StreamedStoreMachine(StoreMachine):
    """Check the exact `written_by` of every change, which is possible without relists."""

    relists = False

    def check_echoes(self, statistics):
        assert statistics.expected_echoes == 0
        # Events are ordered per name; other names may overtake them while they are buffered.
        reported = [
            (change.body["metadata"]["resourceVersion"], change.written_by)
            for name in "abc"
            for change in self.changes
            if change.body["metadata"]["name"] == name
        ]
        happened = [
            (entry.raw["metadata"]["resourceVersion"], entry.by)
            for name in "abc"
            for entry in self.server.log
            if entry.raw["metadata"]["name"] == name
        ]
        assert [version for version, _ in reported] == [version for version, _ in happened]
        for (version, written_by), (_, by) in zip(reported, happened, strict=True):
            assert written_by == by or version in self.unknowable


TestStoreAgainstServer = StoreMachine.TestCase
TestStreamedStore = StreamedStoreMachine.TestCase
TestStoreAgainstServer.settings = settings(max_examples=cases(60), stateful_step_count=25)
TestStreamedStore.settings = settings(max_examples=cases(60), stateful_step_count=25)


@pytest.fixture
def store():
    return Store()


def listed(store, *raws, scope=None):
    """Apply a complete list and return the changes."""
    changes = store.apply(scope, Mark.BEGIN_LIST)
    changes += store.apply(scope, [("LISTED", raw) for raw in raws])
    return changes + store.apply(scope, Mark.END_LIST)


def kinds(changes):
    return [(change.type.value, change.uid) for change in changes]


def test_object_missing_from_a_relist_is_deleted_with_unknown_final_state(store):
    listed(store, body("a", "u1"), body("b", "u2", spec={"last": True}))
    (change,) = listed(store, body("a", "u1"))
    assert (change.type, change.uid, change.final_state_unknown) == (ChangeType.DELETED, "u2", True)
    assert change.body["spec"] == {"last": True}


@pytest.mark.rule("1.5")
def test_incomplete_list_deletes_nothing(store):
    listed(store, body("a", "u1"), body("b", "u2"))
    assert not store.apply(None, Mark.BEGIN_LIST)
    assert not store.apply(None, [("LISTED", body("a", "u1"))])
    assert len(store) == 2


def test_restarted_list_discards_the_items_of_the_interrupted_one(store):
    listed(store, body())
    store.apply(None, Mark.BEGIN_LIST)
    store.apply(None, [("LISTED", body())])
    assert kinds(listed(store)) == [("DELETED", "u1")]


def test_relisting_the_same_version_causes_no_change(store):
    listed(store, body())
    assert not listed(store, body())


def test_relisting_a_new_version_is_an_update_from_the_cached_body(store):
    listed(store, body(version="1", spec={"n": 1}))
    (change,) = listed(store, body(version="7", spec={"n": 2}))
    assert change.type is ChangeType.UPDATED
    assert (change.old["spec"], change.body["spec"]) == ({"n": 1}, {"n": 2})


@pytest.mark.rule("1.7")
def test_relisting_an_older_version_is_a_normal_update(store):
    """Resource versions are opaque, so the store does not order them."""
    listed(store, body(version="120"))
    assert kinds(listed(store, body(version="100"))) == [("UPDATED", "u1")]
    assert kinds(store.apply(None, [("MODIFIED", body(version="120"))])) == [("UPDATED", "u1")]


@pytest.mark.rule("1.6")
@pytest.mark.parametrize("by_list", [True, False], ids=["relist", "stream"])
def test_recreated_object_is_a_delete_followed_by_an_add(store, by_list):
    listed(store, body("a", "u1"))
    new = body("a", "u2")
    changes = listed(store, new) if by_list else store.apply(None, [("ADDED", new)])
    assert kinds(changes) == [("DELETED", "u1"), ("ADDED", "u2")]
    assert changes[0].final_state_unknown
    assert store.find("a", "default") == new and store.find("b", "default") is None


@pytest.mark.rule("1.6")
def test_late_delete_event_does_not_affect_the_recreated_object(store):
    listed(store, body("a", "u1"))
    store.apply(None, [("ADDED", body("a", "u2"))])
    assert not store.apply(None, [("DELETED", body("a", "u1"))])
    assert store.find("a", "default")["metadata"]["uid"] == "u2"


def test_delete_event_for_an_unknown_object_is_ignored(store):
    assert not store.apply(None, [("DELETED", body())])


@pytest.mark.rule("1.1")
def test_bookmarks_do_not_change_the_store(store, caplog):
    listed(store, body())
    assert not store.apply(None, [("BOOKMARK", {"metadata": {"resourceVersion": "99"}})])
    assert store.get("u1")["metadata"]["resourceVersion"] == "1" and not caplog.records


def test_objects_without_uid_are_identified_by_creation_timestamp(store):

    def made(when, version):
        raw = body(version=version, metadata={"creationTimestamp": when})
        del raw["metadata"]["uid"]
        return raw

    listed(store, made("t1", "1"))
    assert [change.type for change in store.apply(None, [("MODIFIED", made("t1", "2"))])] == [ChangeType.UPDATED]
    assert [change.type for change in store.apply(None, [("ADDED", made("t2", "3"))])] == [
        ChangeType.DELETED,
        ChangeType.ADDED,
    ]


@pytest.mark.parametrize("keep", [True, False])
def test_managed_fields_are_dropped_unless_enabled(keep):
    store = Store(keep_managed_fields=keep)
    listed(store, body(metadata={"managedFields": [{"manager": "x"}]}))
    assert ("managedFields" in store.get("u1")["metadata"]) is keep
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="2", metadata={"managedFields": [{"manager": "x"}]}))
    assert ("managedFields" in store.get("u1")["metadata"]) is keep


@pytest.mark.rule("1.12")
@pytest.mark.parametrize(
    "broken",
    [
        None,
        1,
        "text",
        [],
        {},
        {"metadata": None},
        {"metadata": []},
        {"metadata": {"uid": "x"}},
        {"metadata": {"name": ["x"]}},
        {"metadata": {"name": "x", "labels": ["y"]}},
    ],
    ids=repr,
)
def test_malformed_object_is_logged_and_skipped(store, caplog, broken):
    with caplog.at_level(logging.WARNING, "opkit.store"):
        changes = store.apply(None, [("ADDED", broken), ("ADDED", body("b", "u2"))])
    assert kinds(changes) == [("ADDED", "u2")]
    assert len(caplog.records) == 1


def test_malformed_object_is_logged_without_its_content(store, caplog):
    with caplog.at_level(logging.WARNING, "opkit.store"):
        store.apply(None, [("ADDED", {"kind": "Secret", "data": {"password": "hunter2"}})])
    assert "Secret" in caplog.text and "hunter2" not in caplog.text


def test_dropping_a_scope_deletes_its_objects(store):
    listed(store, body("a", "u1", namespace="n1"), scope="n1")
    listed(store, body("a", "u2", namespace="n2"), scope="n2")
    store.apply("n1", Mark.BEGIN_LIST)
    store.apply("n1", [("LISTED", body("a", "u1", namespace="n1"))])
    assert kinds(store.drop("n1")) == [("DELETED", "u1")]
    assert list(store) == ["u2"] and store.statistics().members == 1


def test_relist_of_one_scope_does_not_affect_another(store):
    listed(store, body("a", "u1", namespace="n1"), scope="n1")
    listed(store, body("a", "u2", namespace="n2"), scope="n2")
    assert kinds(listed(store, scope="n1")) == [("DELETED", "u1")]


def test_deleted_objects_leave_no_state(store):
    listed(store, *(body(f"o{n}", f"u{n}") for n in range(10)))
    store.begin_write("o1", "default")
    store.end_write("o1", "default", body("o1", "u1", "2"))
    store.apply(None, [("DELETED", body(f"o{n}", f"u{n}", "9")) for n in range(10)])
    assert set(dataclasses.astuple(store.statistics())) == {0}


@pytest.mark.rule("7.5")
def test_write_response_is_readable_immediately(store):
    """Filters still compare with the last body from the watch."""
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    assert not store.end_write("a", "default", body(version="2", status={"ok": True}))
    assert store.get("u1")["status"] == {"ok": True}
    (echo,) = store.apply(None, [("MODIFIED", body(version="2", status={"ok": True}))])
    assert (echo.written_by, echo.old["metadata"]["resourceVersion"]) == (EVERYONE, "1")


@pytest.mark.rule("7.6")
def test_event_that_arrives_before_the_write_response_is_recognized_as_ours(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    assert not store.apply(None, [("MODIFIED", body(version="2"))])
    (echo,) = store.end_write("a", "default", body(version="2"), written_by="me")
    assert echo.written_by == "me"


def test_interleaved_external_write_is_not_attributed_to_us(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="3"), written_by="me")
    changes = store.apply(None, [("MODIFIED", body(version=version)) for version in "234"])
    assert [change.written_by for change in changes] == [None, "me", None]


def test_own_writes_with_reordered_responses_are_all_recognized(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="3"), written_by="me")
    store.end_write("a", "default", body(version="2"), written_by="me")
    changes = store.apply(None, [("MODIFIED", body(version="2"))])
    assert store.get("u1")["metadata"]["resourceVersion"] == "3"
    changes += store.apply(None, [("MODIFIED", body(version="3"))])
    assert [change.written_by for change in changes] == ["me", "me"]


@pytest.mark.parametrize("answers", ["23", "32"], ids=["in order", "out of order"])
def test_list_containing_the_last_own_write_clears_expected_events(store, answers):
    listed(store, body(version="1"))
    for version in answers:
        store.begin_write("a", "default")
        store.end_write("a", "default", body(version=version), written_by="me")
    listed(store, body(version="3"))
    assert store.statistics().expected_echoes == 0
    store.apply(None, [("MODIFIED", body(version="4"))])
    assert store.get("u1")["metadata"]["resourceVersion"] == "4"


def test_version_returned_twice_is_expected_once(store):
    """A no-op write returns the previous write's version."""
    listed(store, body(version="1"))
    for version in ("3", "2", "3"):
        store.begin_write("a", "default")
        store.end_write("a", "default", body(version=version), written_by="me")
    store.apply(None, [("MODIFIED", body(version=version)) for version in "234"])
    assert store.get("u1")["metadata"]["resourceVersion"] == "4"


def test_failed_write_expects_no_event(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.apply(None, [("MODIFIED", body(version="2"))])
    (change,) = store.end_write("a", "default", None)
    assert change.written_by is None and store.statistics().expected_echoes == 0


def test_no_op_write_expects_no_event(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="1"))
    assert store.statistics().expected_echoes == 0


@pytest.mark.rule("7.5")
def test_late_write_response_does_not_restore_a_deleted_object(store):
    listed(store, body("a", "u1", "1"))
    store.begin_write("a", "default")
    store.apply(None, [("DELETED", body("a", "u1", "3")), ("ADDED", body("a", "u2", "4"))])
    changes = store.end_write("a", "default", body("a", "u1", "2"))
    assert kinds(changes) == [("DELETED", "u1"), ("ADDED", "u2")]
    assert store.get("u1") is None and store.find("a", "default")["metadata"]["uid"] == "u2"
    assert store.statistics().expected_echoes == 0


def test_add_event_of_an_object_we_created_is_attributed_to_us(store):
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="5"), written_by="me", created=True)
    assert store.get("u1") is None
    changes = store.apply(None, [("ADDED", body(version="5")), ("MODIFIED", body(version="6"))])
    assert [change.written_by for change in changes] == ["me", None]


def test_add_event_with_a_later_version_is_not_attributed_to_us(store):
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="5"), written_by="me", created=True)
    (added,) = store.apply(None, [("ADDED", body(version="6"))])
    assert added.written_by is None and store.statistics().expected_echoes == 0


def test_expected_add_events_are_bounded(store):
    """A selector may hide created objects, so their events never arrive."""
    for n in range(10_001):
        store.begin_write(f"o{n}", "default")
        store.end_write(f"o{n}", "default", body(f"o{n}", f"u{n}"), written_by="me", created=True)
    assert store.statistics().expected_echoes == 10_000
    changes = store.apply(None, [("ADDED", body("o0", "u0")), ("ADDED", body("o10000", "u10000"))])
    assert [change.written_by for change in changes] == [None, "me"]


def test_every_event_of_an_object_without_a_version_is_an_update(store):
    listed(store, body(version=None, spec={"n": 1}))
    changes = store.apply(None, [("MODIFIED", body(version=None, spec={"n": 2}))])
    assert kinds(changes) == [("UPDATED", "u1")] and store.get("u1")["spec"] == {"n": 2}


def test_vanished_object_is_reported_with_its_latest_written_body(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="2", status={"ok": True}), written_by="me")
    (gone,) = listed(store)
    assert gone.final_state_unknown and gone.body["status"] == {"ok": True}
    assert gone.old["metadata"]["resourceVersion"] == "1"


def test_dropping_a_scope_discards_its_buffered_events(store):
    listed(store, body("a", "u1", namespace="n1"), scope="n1")
    store.begin_write("a", "n1")
    store.begin_write("a", "n2")
    store.apply("n1", [("MODIFIED", body("a", "u1", "2", namespace="n1"))])
    store.apply("n2", [("ADDED", body("a", "u2", "3", namespace="n2"))])
    assert kinds(store.drop("n1")) == [("DELETED", "u1")]
    assert not store.end_write("a", "n1", None)
    assert kinds(store.end_write("a", "n2", None)) == [("ADDED", "u2")]
    assert list(store) == ["u2"]


def test_buffered_event_does_not_restore_an_object_missing_from_a_relist(store):
    for name in "abc":
        store.begin_write(name, "n1" if name != "c" else "n2")
    store.apply("n1", [("ADDED", body(name, f"u-{name}", namespace="n1")) for name in "ab"])
    store.apply("n2", [("ADDED", body("c", "u-c", namespace="n2"))])
    assert not listed(store, body("b", "u-b", "2", namespace="n1"), scope="n1")
    assert not store.end_write("a", "n1", None)
    assert kinds(store.end_write("b", "n1", None)) == [("ADDED", "u-b"), ("UPDATED", "u-b")]
    assert kinds(store.end_write("c", "n2", None)) == [("ADDED", "u-c")]


def test_buffered_event_released_during_a_list_is_not_a_list_item(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.apply(None, [("MODIFIED", body(version="2"))])
    store.apply(None, Mark.BEGIN_LIST)
    assert kinds(store.end_write("a", "default", None)) == [("UPDATED", "u1")]
    assert kinds(store.apply(None, Mark.END_LIST)) == [("DELETED", "u1")]


@pytest.mark.parametrize("is_known", [True, False])
def test_item_listed_during_a_write_does_not_count_for_the_next_list(store, is_known):
    if is_known:
        listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.apply(None, Mark.BEGIN_LIST)
    store.apply(None, [("LISTED", body(version="1"))])
    store.apply(None, Mark.BEGIN_LIST)
    store.end_write("a", "default", None)
    assert kinds(store.apply(None, Mark.END_LIST)) == [("DELETED", "u1")]


def test_list_completes_while_a_write_is_in_flight(store):
    store.begin_write("a", "default")
    listed(store, body())
    store.end_write("a", "default", None)
    assert store.statistics().members == 1


def test_object_listed_and_removed_during_a_write_is_never_reported(store):
    store.begin_write("a", "default")
    assert not listed(store, body())
    assert not listed(store)
    assert not store.end_write("a", "default", None)
    assert not listed(store)


def test_list_with_a_later_version_reports_own_writes_first(store):
    listed(store, body(version="1"))
    for version in "23":
        store.begin_write("a", "default")
        store.end_write("a", "default", body(version=version), written_by="me")
    changes = listed(store, body(version="4"))
    versions = [
        (change.old["metadata"]["resourceVersion"], change.body["metadata"]["resourceVersion"], change.written_by)
        for change in changes
    ]
    assert versions == [("1", "3", "me"), ("3", "4", None)]
    assert store.get("u1")["metadata"]["resourceVersion"] == "4" and store.statistics().expected_echoes == 0


def test_skipped_writes_of_several_controllers_are_not_attributed(store):
    """Each controller must see the other's write."""
    listed(store, body(version="1"))
    for version, written_by in ("2", "me"), ("3", "you"):
        store.begin_write("a", "default")
        store.end_write("a", "default", body(version=version), written_by=written_by)
    assert [change.written_by for change in listed(store, body(version="4"))] == [None, None]


def test_deleting_a_created_object_clears_its_expected_add_event(store):
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="5"), written_by="me", created=True)
    assert not store.apply(None, [("DELETED", body(version="6"))])
    assert store.statistics().expected_echoes == 0


def test_update_of_an_uncached_object_expects_no_event(store):
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="5"), written_by="me")
    assert store.statistics().expected_echoes == 0
    (added,) = store.apply(None, [("ADDED", body(version="5"))])
    assert added.written_by is None


def test_write_response_without_a_version_is_ignored(store):
    listed(store, body(version="1", spec={"n": 1}))
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version=None, spec={"n": 2}), written_by="me")
    assert store.get("u1")["spec"] == {"n": 1} and store.statistics().expected_echoes == 0


def test_late_response_with_an_old_version_is_ignored(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="2"), written_by="me")
    store.end_write("a", "default", body(version="1"), written_by="me")
    assert store.get("u1")["metadata"]["resourceVersion"] == "2"
    (echo,) = store.apply(None, [("MODIFIED", body(version="2"))])
    assert echo.written_by == "me" and store.statistics().expected_echoes == 0


def test_events_stay_buffered_until_all_writes_finish(store):
    listed(store, body(version="1"))
    store.begin_write("a", "default")
    store.begin_write("a", "default")
    store.apply(None, [("MODIFIED", body(version="2"))])
    assert not store.end_write("a", "default", None)
    (echo,) = store.end_write("a", "default", body(version="2"), written_by="me")
    assert echo.written_by == "me"


@pytest.mark.parametrize(
    ("raw", "words"),
    [
        ({"kind": "Web", "metadata": {"name": "a", "namespace": "ns"}}, "Web ns/a"),
        ({"metadata": {"name": "a"}}, "object a"),
        ({"kind": "Web"}, "Web without metadata"),
        ({"kind": "Web", "metadata": []}, "Web without metadata"),
        (["x"], "a list instead of an object"),
        (None, "a NoneType instead of an object"),
    ],
)
def test_malformed_object_is_described_without_its_content(raw, words):
    assert describe(raw) == words


@pytest.mark.parametrize("keep", [True, False])
def test_managed_fields_setting_applies_to_write_responses(keep):
    store = Store(keep_managed_fields=keep)
    listed(store, body(version="1"))
    answer = body(version="2")
    answer["metadata"]["managedFields"] = [{"manager": "me"}]
    store.begin_write("a", "default")
    store.end_write("a", "default", answer)
    assert ("managedFields" in store.get("u1")["metadata"]) is keep


def test_object_deleted_during_a_list_is_reported_once(store):
    listed(store, body("a", "u1"))
    store.apply(None, Mark.BEGIN_LIST)
    store.apply(None, [("LISTED", body("a", "u1"))])
    assert kinds(store.apply(None, [("DELETED", body("a", "u1", "2"))])) == [("DELETED", "u1")]
    assert not store.apply(None, Mark.END_LIST) and not store._members[None]


@pytest.mark.rule("1.7")
@pytest.mark.parametrize(("write", "newest"), [("during the list", "9"), ("before the list", "5")])
def test_only_a_list_that_began_after_a_write_replaces_its_response(store, write, newest):
    """A later list with a lower version follows a restore of etcd."""
    listed(store, body(version="1"))
    if write == "during the list":
        store.apply(None, Mark.BEGIN_LIST)
    store.begin_write("a", "default")
    store.end_write("a", "default", body(version="9"))
    if write == "before the list":
        store.apply(None, Mark.BEGIN_LIST)
    store.apply(None, [("LISTED", body(version="5"))])
    store.apply(None, Mark.END_LIST)
    assert store.get("u1")["metadata"]["resourceVersion"] == newest
    store.apply(None, [("MODIFIED", body(version="9"))])
    assert store.statistics().expected_echoes == 0
