"""Test the Writer request by request: preconditions, notifications and the attribution of watch events."""

import asyncio
import contextlib

import pytest

from opkit import Resource
from opkit._core.api.protocol import ClusterApi
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.cache.store import EVERYONE
from opkit._runtime.observers.observer import Write
from opkit._runtime.writer.field_managers import field_manager
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import AlreadyExists, ApiError, Forbidden, NotFound
from opkit.observer import Observer

WEBAPPS = Resource("example.com", "v1", "webapps")
MINE = ("controller", "u1")
GONE = NotFound('webapps "shop" not found', details={"name": "shop"})
NO_PATH = NotFound("404 page not found")


def webapp(uid="u1", version="1", name="shop", **fields):
    meta = {"name": name, "namespace": "ns", "uid": uid, "resourceVersion": version}
    return {"metadata": meta, **fields}


class Notes(Observer):
    """Record the completed writes of a watched resource."""

    def __init__(self):
        self.written = []

    def on_settled_write(self, uid, write, sent, why):
        self.written.append((uid, write.verb, sent))


class Harness(Observer):
    """Wrap a Writer, and act as its API server, watched resource and observer."""

    def __init__(self, *answers, shown=(), reads=(), is_watched=True):
        self.answers, self.reads, self.shown = list(answers), list(reads), list(shown)
        self.requests, self.observed, self.begun, self.ended, self.met = [], [], [], [], []
        self.observer = Notes()
        self.notes = self.observer.written
        self.leader_state = LeaderState()
        self.writer = Writer(self, self, self.leader_state)
        self.writer.set_lookup(lambda resource: self if is_watched else None)

    # The server.

    def _answer(self, answers):
        answer = answers.pop(0)
        if isinstance(answer, BaseException):
            raise answer
        return answer

    async def send(self, request):
        if request.verb == "get":
            self.requests.append(("get", request.name))
            return self._answer(self.reads)
        if request.verb == "delete":
            assert request.body["propagationPolicy"] == "Background"
            self.requests.append(("delete", request.body.get("preconditions", {}).get("uid")))
        else:
            self.requests.append(("replace" if request.verb == "update" else request.verb, request.body))
        return self._answer(self.answers)

    create, delete, get, replace = ClusterApi.create, ClusterApi.delete, ClusterApi.get, ClusterApi.replace

    # The watched resource.

    def bodies(self, name, namespace):
        return [body for body in self.shown if (body["metadata"]["name"], namespace) == (name, "ns")]

    def unrelated_body(self, name, namespace):
        return None

    def partial_bodies(self, name, namespace):
        return []

    def begin_write(self, name, namespace):
        self.begun.append(name)

    def end_write(self, name, namespace, answer, *, written_by, created):
        self.ended.append((name, answer, written_by, created))

    def mark_stale(self, name, namespace):
        pass

    def track(self, found, since):
        self.met += found

    # The observer.

    def on_write(self, write):
        self.observed.append(write.verb)

    def on_skipped_write(self, write):
        self.observed.append(f"skipped {write.verb}")

    # Test helpers.

    async def send_apply(self, body, written_by=EVERYONE):
        with self.writer.sending(Write("apply", WEBAPPS, "shop", "ns", None, body), written_by, "me") as exchange:
            exchange.response = self._answer(self.answers)

    def patch(self, patch, name="shop", **options):
        options.setdefault("written_by", MINE)
        return asyncio.run(self.writer.patch(WEBAPPS, name, "ns", patch, **options))

    def sent(self):
        return [body for verb, body in self.requests if verb != "get"]

    def echo_for(self):
        """Return `written_by` as recorded for the only write, or `None` if its event counts as external."""
        ((_, _, written_by, _),) = self.ended
        return written_by


LABEL = {"metadata": {"labels": {"a": "b"}}}
LABELLED = webapp(version="2")
LABELLED["metadata"]["labels"] = {"a": "b"}


def test_write_notifies_the_store_and_the_observers():
    harness = Harness(LABELLED, shown=[webapp()])
    assert harness.patch(LABEL) is LABELLED
    assert harness.begun == ["shop"] and harness.ended == [("shop", LABELLED, MINE, False)]
    assert harness.observed == ["patch"] and harness.notes == [("u1", "patch", True)]


@pytest.mark.parametrize("failure", [ApiError("no", status=500), asyncio.CancelledError()])
def test_failed_write_releases_buffered_events(failure):
    harness = Harness(failure, shown=[webapp()])
    with pytest.raises(type(failure)):
        harness.patch(LABEL)
    assert harness.ended == [("shop", None, MINE, False)] and not harness.notes


def test_unwatched_resource_can_be_written():
    harness = Harness(LABELLED, is_watched=False)
    assert harness.patch(LABEL, target=webapp()) is LABELLED
    assert harness.observed == ["patch"] and not harness.begun and not harness.ended and not harness.notes


@pytest.mark.parametrize(
    ("type", "shown", "is_sent"),
    [
        ("merge", [LABELLED], False),
        ("merge", [LABELLED, LABELLED], False),
        ("merge", [LABELLED, webapp()], True),
        ("merge", [webapp(), LABELLED], True),
        ("merge", [], True),
        ("strategic", [LABELLED], True),
    ],
)
def test_no_op_merge_patch_is_skipped_if_all_caches_agree(type, shown, is_sent):
    harness = Harness(LABELLED, shown=shown)
    assert harness.patch(LABEL, type=type) is LABELLED
    assert harness.sent() == ([LABEL] if is_sent else [])
    assert harness.observed == (["patch"] if is_sent else ["skipped patch"])
    assert harness.notes == [("u1", "patch", is_sent)]


@pytest.mark.rule("11.3")
@pytest.mark.parametrize("verb", ["patch", "create", "apply", "replace", "delete"])
def test_standby_sends_no_write(verb):
    harness = Harness(webapp(), shown=[webapp()])
    harness.leader_state.lose()
    writes = harness.writer
    with pytest.raises(Forbidden):
        match verb:
            case "patch":
                harness.patch(LABEL)
            case "create":
                asyncio.run(writes.create(WEBAPPS, webapp(), "ns"))
            case "apply":
                asyncio.run(harness.send_apply(webapp()))
            case "replace":
                asyncio.run(writes.replace(WEBAPPS, "shop", "ns", webapp()))
            case "delete":
                asyncio.run(writes.delete(WEBAPPS, "shop", "ns"))
    assert not harness.requests and not harness.observed and not harness.begun


# UID preconditions.


@pytest.mark.parametrize(
    ("shown", "reads", "is_sent"),
    [
        ([webapp("u1")], [], True),
        ([], [], True),
        ([webapp("u2")], [], False),
        ([webapp("u1"), webapp("u2")], [webapp("u1")], True),
        ([webapp("u1"), webapp("u2")], [webapp("u2")], False),
        ([webapp("u2"), webapp("u3")], [], False),
    ],
)
def test_patch_is_not_sent_to_a_recreated_object(shown, reads, is_sent):
    """The API server is consulted only when the caches disagree on the UID."""
    harness = Harness(LABELLED, shown=shown, reads=reads)
    if is_sent:
        assert harness.patch(LABEL, target=webapp("u1")) is LABELLED
    else:
        with pytest.raises(ObjectGone):
            harness.patch(LABEL, target=webapp("u1"))
    assert bool(harness.sent()) is is_sent
    assert [verb for verb, _ in harness.requests].count("get") == bool(reads)


@pytest.mark.rule("7.9")
@pytest.mark.parametrize(
    ("patch", "subresource", "expected"),
    [
        ({"spec": {}}, None, {"spec": {}, "metadata": {"uid": "u1"}}),
        (LABEL, None, {"metadata": {"labels": {"a": "b"}, "uid": "u1"}}),
        ({"metadata": None, "spec": 1}, None, {"metadata": {"uid": "u1"}, "spec": 1}),
        ({"status": 1}, "status", {"status": 1, "metadata": {"resourceVersion": "1"}}),
        ([{"op": "x"}], None, [{"op": "test", "path": "/metadata/uid", "value": "u1"}, {"op": "x"}]),
    ],
)
def test_patch_carries_a_uid_or_version_precondition(patch, subresource, expected):
    harness = Harness(webapp(version="2"))
    harness.patch(patch, type="json", subresource=subresource, target=webapp())
    assert harness.sent() == [expected]


@pytest.mark.parametrize(("patch", "subresource"), [(LABEL, None), ([{"op": "x"}], None), (LABEL, "status")])
def test_patch_has_no_precondition_without_uid_and_version(patch, subresource):
    nameless = {"metadata": {"name": "shop", "namespace": "ns"}}
    harness = Harness(nameless)
    harness.patch(patch, type="json", subresource=subresource, target=nameless)
    assert harness.sent() == [patch]


@pytest.mark.parametrize(
    ("shown", "version"), [([webapp(version="5")], "5"), ([webapp("u2", "9"), webapp(version="5")], "5"), ([], "1")]
)
def test_precondition_uses_the_latest_known_version_of_the_same_uid(shown, version):
    harness = Harness(webapp(version="6"), shown=shown, reads=[webapp()])
    harness.patch({"status": 1}, subresource="status", target=webapp())
    assert harness.sent()[0]["metadata"] == {"resourceVersion": version}


@pytest.mark.parametrize("status", [409, 422])
def test_stale_version_is_retried_with_the_fresh_one(status):
    harness = Harness(ApiError(status=status), LABELLED, reads=[webapp(version="2")])
    assert harness.patch({"status": 1}, subresource="status", target=webapp()) is LABELLED
    assert [body["metadata"]["resourceVersion"] for body in harness.sent()] == ["1", "2"]


@pytest.mark.parametrize(
    ("refusal", "reads", "gets"),
    [
        (ApiError("no", status=403), [webapp(version="2")], 0),
        (ApiError("no", status=409), [webapp(version="1")], 1),
        (ApiError("no", status=422), [ApiError("who are you", status=403)], 1),
        (ApiError("no", status=422), [NO_PATH], 1),
    ],
)
def test_error_unrelated_to_the_version_is_raised_without_a_retry(refusal, reads, gets):
    harness = Harness(refusal, LABELLED, reads=reads)
    with pytest.raises(ApiError) as raised:
        harness.patch(LABEL, target=webapp())
    assert raised.value is refusal
    assert [verb for verb, _ in harness.requests] == ["patch"] + ["get"] * gets


@pytest.mark.parametrize("live", [GONE, webapp("u2", "2")], ids=["gone", "replaced"])
def test_object_deleted_during_the_patch_raises_object_gone(live):
    harness = Harness(ApiError(status=409), LABELLED, reads=[live])
    with pytest.raises(ObjectGone):
        harness.patch(LABEL, target=webapp())
    assert len(harness.sent()) == 1


@pytest.mark.rule("7.9")
def test_a_patch_is_tried_ten_times():
    harness = Harness(*[ApiError(status=409)] * 20, reads=[webapp(version=str(number)) for number in range(2, 30)])
    with pytest.raises(ApiError):
        harness.patch(LABEL, target=webapp())
    assert len(harness.sent()) == 10


def test_fresh_raises_object_gone_only_for_a_deleted_or_recreated_object():

    def get_live(live):
        return asyncio.run(Harness(reads=[live]).writer.get_live(WEBAPPS, webapp()))

    assert get_live(now := webapp(version="2")) is now
    for live in (GONE, webapp("u2")):
        with pytest.raises(ObjectGone):
            get_live(live)
    with pytest.raises(NotFound) as raised:
        get_live(NO_PATH)
    assert raised.value is NO_PATH


# The attribution of watch events.


@pytest.mark.parametrize(
    ("shown", "is_ours"),
    [
        ([webapp()], True),
        ([], True),
        ([webapp(spec={"n": 1})], False),
        ([webapp(), webapp(spec={"n": 1})], False),
        ([webapp("u2", spec={"n": 1})], True),
    ],
)
def test_response_with_additional_changes_counts_as_external(shown, is_ours):
    harness = Harness(LABELLED, shown=shown)
    harness.patch([{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}], type="json")
    assert harness.echo_for() == (MINE if is_ours else None)


def test_patch_that_does_not_change_the_version_is_not_attributed():
    harness = Harness(LABELLED, LABELLED)
    harness.patch({"metadata": {"resourceVersion": "2", "labels": {"a": "b"}}})
    assert harness.echo_for() is None
    harness.ended.clear()
    harness.patch({"metadata": {"resourceVersion": "1", "labels": {"a": "b"}}})
    assert harness.echo_for() == MINE


@pytest.mark.parametrize(
    ("known", "subresource", "is_ours"),
    [("1", "status", True), ("0", "status", False), ("1", None, False)],
    ids=["of the known state", "of a state that no stream has shown", "of the object"],
)
def test_status_patch_of_the_cached_version_is_ours_despite_defaulting(known, subresource, is_ours):
    answer = webapp(version="2", status={"phase": "Ready", "by": "server"})
    harness = Harness(answer, shown=[webapp(version=known)])
    harness.patch({"metadata": {"resourceVersion": "1"}, "status": {"phase": "Ready"}}, subresource=subresource)
    assert harness.echo_for() == (MINE if is_ours else None)


def test_create_is_attributed_to_its_creator():
    harness = Harness(created := webapp(spec={"n": 1}))
    asyncio.run(harness.writer.create(WEBAPPS, webapp(), "ns", written_by=MINE))
    assert harness.ended == [("shop", created, MINE, True)]


@pytest.mark.parametrize("is_known", [False, True])
def test_create_with_generate_name_is_ours_unless_already_cached(is_known):
    created = webapp(name="shop-x7")
    harness = Harness(created, shown=[created] if is_known else [])
    asyncio.run(harness.writer.create(WEBAPPS, {"metadata": {"generateName": "shop-"}}, "ns", written_by=MINE))
    assert harness.ended == ([] if is_known else [("shop-x7", created, MINE, True)])
    assert harness.begun == ([] if is_known else ["shop-x7"])
    assert harness.notes == [("u1", "create", True)]


def test_status_response_is_not_treated_as_an_object():
    harness = Harness({"kind": "Status"}, {"kind": "Status"})
    asyncio.run(harness.writer.create(WEBAPPS, {"metadata": {"generateName": "shop-"}}, "ns"))
    asyncio.run(harness.writer.delete(WEBAPPS, "shop", "ns"))
    assert not harness.begun and not harness.notes


@pytest.mark.parametrize("is_known", [False, True])
def test_apply_of_an_uncached_object_counts_as_a_create(is_known):
    body = webapp(spec={"n": 1})
    harness = Harness(body, shown=[webapp(spec={"n": 2}, other=1)] if is_known else [])
    asyncio.run(harness.send_apply(LABEL, written_by=MINE))
    assert harness.ended == [("shop", body, None if is_known else MINE, not is_known)]


@pytest.mark.parametrize(
    "verb, answer, met",
    [
        ("create", webapp("u2"), ["u2"]),
        ("replace", webapp("u2"), ["u2"]),
        ("apply", webapp("u2"), ["u2"]),
        ("create", AlreadyExists("it is there", status=409), ["u1"]),
        ("create", ApiError("no", status=500), []),
    ],
)
def test_objects_in_write_responses_are_tracked(verb, answer, met):
    harness = Harness(answer)

    async def send():
        if verb == "create":
            await harness.writer.create(WEBAPPS, webapp(), "ns")
        elif verb == "replace":
            await harness.writer.replace(WEBAPPS, "shop", "ns", webapp())
        else:
            await harness.send_apply(webapp())

    with contextlib.suppress(ApiError):
        asyncio.run(send())
    assert [raw["metadata"]["uid"] for raw in harness.met] == met


@pytest.mark.parametrize("is_watched", [True, False])
def test_read_objects_are_tracked_if_watched(is_watched):
    harness, found = Harness(is_watched=is_watched), [webapp(), webapp("u2")]

    async def read():
        return found

    assert asyncio.run(harness.writer.read(WEBAPPS, read)) is found
    assert harness.met == (found if is_watched else [])


def test_delete_is_observed_but_its_event_is_never_suppressed():
    harness = Harness(webapp(), shown=[webapp()])
    asyncio.run(harness.writer.delete(WEBAPPS, "shop", "ns", uid="u1"))
    assert harness.sent() == ["u1"] and not harness.begun
    assert harness.observed == ["delete"] and harness.notes == [("u1", "delete", True)]


@pytest.mark.parametrize("verb", ["patch", "replace", "apply", "create"])
def test_write_of_no_controller_is_suppressed_for_all_controllers(verb):
    harness = Harness(LABELLED)
    match verb:
        case "patch":
            asyncio.run(harness.writer.patch(WEBAPPS, "shop", "ns", LABEL))
        case "create":
            asyncio.run(harness.writer.create(WEBAPPS, webapp(), "ns"))
        case "replace":
            asyncio.run(harness.writer.replace(WEBAPPS, "shop", "ns", webapp()))
        case "apply":
            asyncio.run(harness.send_apply(LABEL))
    assert harness.echo_for() == EVERYONE


def test_field_manager_is_truncated_to_128_characters():
    assert field_manager("shop", "webs") == "shop/webs"
    assert len(field_manager("shop", "w" * 200)) == 128
