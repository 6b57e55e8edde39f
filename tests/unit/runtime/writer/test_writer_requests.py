"""The door to the server, request by request: who is asked, what is sent, what is told, and whose echo it is."""

import asyncio
import contextlib

import pytest

from opkit._core.api.resource import Resource
from opkit._leaderelection.leader_state import LeaderState
from opkit._runtime.cache.store import EVERYONE
from opkit._runtime.observers.observer import Observer
from opkit._runtime.writer.field_managers import field_manager
from opkit._runtime.writer.writer import ObjectGone, Writer
from opkit.errors import AlreadyExists, ApiError, Forbidden, NotFound

WEBAPPS = Resource("example.com", "v1", "webapps")
MINE = ("controller", "u1")
GONE = NotFound('webapps "shop" not found', details={"name": "shop"})
NO_PATH = NotFound("404 page not found")


def webapp(uid="u1", version="1", name="shop", **fields):
    meta = {"name": name, "namespace": "ns", "uid": uid, "resourceVersion": version}
    return {"metadata": meta, **fields}


class Notes(Observer):
    """Who is told of settled writes of a watched resource."""

    def __init__(self):
        self.written = []

    def on_settled_write(self, uid, write, sent, why):
        self.written.append((uid, write.verb, sent))


class Room(Observer):
    """The door, a server behind it that answers in turn, and a watched resource that shows what it is told to."""

    def __init__(self, *answers, shown=(), looks=(), is_watched=True):
        self.answers, self.looks, self.shown = list(answers), list(looks), list(shown)
        self.requests, self.told, self.begun, self.ended, self.met = [], [], [], [], []
        self.observer = Notes()
        self.notes = self.observer.written
        self.lead = LeaderState()
        self.writer = Writer(self, self, self.lead)
        self.writer.set_lookup(lambda resource: self if is_watched else None)

    # The server.

    def _answer(self, answers):
        answer = answers.pop(0)
        if isinstance(answer, BaseException):
            raise answer
        return answer

    async def patch(self, resource, name, namespace, patch, *, type, subresource, manager):
        self.requests.append(("patch", patch))
        return self._answer(self.answers)

    async def create(self, resource, body, namespace, *, manager):
        self.requests.append(("create", body))
        return self._answer(self.answers)

    async def apply(self, resource, name, namespace, body, *, manager, force):
        self.requests.append(("apply", body))
        return self._answer(self.answers)

    async def replace(self, resource, name, namespace, body, *, manager):
        self.requests.append(("replace", body))
        return self._answer(self.answers)

    async def delete(self, resource, name, namespace, *, uid, propagation):
        assert propagation == "background"
        self.requests.append(("delete", uid))
        return self._answer(self.answers)

    async def get(self, resource, name, namespace):
        self.requests.append(("get", name))
        return self._answer(self.looks)

    # The watched resource.

    def bodies(self, name, namespace):
        return [body for body in self.shown if (body["metadata"]["name"], namespace) == (name, "ns")]

    def begin_write(self, name, namespace):
        self.begun.append(name)

    def end_write(self, name, namespace, answer, *, origin, created):
        self.ended.append((name, answer, origin, created))

    def track(self, found, since):
        self.met += found

    # The observer.

    def on_write(self, write):
        self.told.append(write.verb)

    def on_skipped_write(self, write):
        self.told.append(f"skipped {write.verb}")

    # What tests do.

    def send(self, patch, name="shop", **options):
        options.setdefault("origin", MINE)
        return asyncio.run(self.writer.patch(WEBAPPS, name, "ns", patch, **options))

    def sent(self):
        return [body for verb, body in self.requests if verb != "get"]

    def echo_for(self):
        """To whom the one write's event is no news; `None` if it is to everybody."""
        ((_, _, origin, _),) = self.ended
        return origin


LABEL = {"metadata": {"labels": {"a": "b"}}}
LABELLED = webapp(version="2")
LABELLED["metadata"]["labels"] = {"a": "b"}


def test_a_write_is_announced_settled_and_noted():
    """The store holds back its event until the answer is known."""
    room = Room(LABELLED, shown=[webapp()])
    assert room.send(LABEL) is LABELLED
    assert room.begun == ["shop"] and room.ended == [("shop", LABELLED, MINE, False)]
    assert room.told == ["patch"] and room.notes == [("u1", "patch", True)]


@pytest.mark.parametrize("failure", [ApiError("no", status=500), asyncio.CancelledError()])
def test_a_write_that_fails_holds_nothing_back(failure):
    """Whatever ends it; and it is not noted as sent."""
    room = Room(failure, shown=[webapp()])
    with pytest.raises(type(failure)):
        room.send(LABEL)
    assert room.ended == [("shop", None, MINE, False)] and not room.notes


def test_what_is_not_watched_is_written_all_the_same():
    """Nobody is told but the observer."""
    room = Room(LABELLED, is_watched=False)
    assert room.send(LABEL, only=webapp()) is LABELLED
    assert room.told == ["patch"] and not room.begun and not room.ended and not room.notes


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
def test_a_patch_that_changes_nothing_is_kept_back(type, shown, is_sent):
    """If all streams agree on that; other patches than merge patches are the server's to judge."""
    room = Room(LABELLED, shown=shown)
    assert room.send(LABEL, type=type) is LABELLED
    assert room.sent() == ([LABEL] if is_sent else [])
    assert room.told == (["patch"] if is_sent else ["skipped patch"])
    assert room.notes == [("u1", "patch", is_sent)]


@pytest.mark.rule("11.3")
@pytest.mark.parametrize("verb", ["patch", "create", "apply", "replace", "delete"])
def test_who_does_not_lead_sends_nothing(verb):
    """Nor is anything told or held back."""
    room = Room(webapp(), shown=[webapp()])
    room.lead.lose()
    writes = room.writer
    with pytest.raises(Forbidden):
        match verb:
            case "patch":
                room.send(LABEL)
            case "create":
                asyncio.run(writes.create(WEBAPPS, webapp(), "ns"))
            case "apply":
                asyncio.run(writes.apply(WEBAPPS, "shop", "ns", webapp(), manager="me"))
            case "replace":
                asyncio.run(writes.replace(WEBAPPS, "shop", "ns", webapp()))
            case "delete":
                asyncio.run(writes.delete(WEBAPPS, "shop", "ns"))
    assert not room.requests and not room.told and not room.begun


# For one very object.


@pytest.mark.parametrize(
    ("shown", "looks", "is_sent"),
    [
        ([webapp("u1")], [], True),
        ([], [], True),
        ([webapp("u2")], [], False),
        ([webapp("u1"), webapp("u2")], [webapp("u1")], True),
        ([webapp("u1"), webapp("u2")], [webapp("u2")], False),
        ([webapp("u2"), webapp("u3")], [], False),
    ],
)
def test_a_patch_for_one_object_is_not_sent_to_its_namesake(shown, looks, is_sent):
    """Where streams disagree on who has the name, the server is asked, and only then."""
    room = Room(LABELLED, shown=shown, looks=looks)
    if is_sent:
        assert room.send(LABEL, only=webapp("u1")) is LABELLED
    else:
        with pytest.raises(ObjectGone):
            room.send(LABEL, only=webapp("u1"))
    assert bool(room.sent()) is is_sent
    assert [verb for verb, _ in room.requests].count("get") == bool(looks)


@pytest.mark.rule("7.9")
@pytest.mark.parametrize(
    ("patch", "subresource", "fenced"),
    [
        ({"spec": {}}, None, {"spec": {}, "metadata": {"uid": "u1"}}),
        (LABEL, None, {"metadata": {"labels": {"a": "b"}, "uid": "u1"}}),
        ({"metadata": None, "spec": 1}, None, {"metadata": {"uid": "u1"}, "spec": 1}),
        ({"status": 1}, "status", {"status": 1, "metadata": {"resourceVersion": "1"}}),
        ([{"op": "x"}], None, [{"op": "test", "path": "/metadata/uid", "value": "u1"}, {"op": "x"}]),
    ],
)
def test_a_patch_for_one_object_is_tied_to_it(patch, subresource, fenced):
    """By what the server compares there."""
    room = Room(webapp(version="2"))
    room.send(patch, type="json", subresource=subresource, only=webapp())
    assert room.sent() == [fenced]


@pytest.mark.parametrize(("patch", "subresource"), [(LABEL, None), ([{"op": "x"}], None), (LABEL, "status")])
def test_where_nothing_tells_objects_apart_the_patch_goes_as_it_is(patch, subresource):
    """Some servers give neither UIDs nor versions."""
    nameless = {"metadata": {"name": "shop", "namespace": "ns"}}
    room = Room(nameless)
    room.send(patch, type="json", subresource=subresource, only=nameless)
    assert room.sent() == [patch]


@pytest.mark.parametrize(
    ("shown", "version"), [([webapp(version="5")], "5"), ([webapp("u2", "9"), webapp(version="5")], "5"), ([], "1")]
)
def test_the_newest_version_that_is_known_of_the_object_is_meant(shown, version):
    """Which may be newer than what a handler has seen; never that of a namesake."""
    room = Room(webapp(version="6"), shown=shown, looks=[webapp()])
    room.send({"status": 1}, subresource="status", only=webapp())
    assert room.sent()[0]["metadata"] == {"resourceVersion": version}


@pytest.mark.parametrize("status", [409, 422])
def test_a_refusal_of_an_old_version_is_followed_by_one_for_the_new(status):
    """As long as it is the same object."""
    room = Room(ApiError(status=status), LABELLED, looks=[webapp(version="2")])
    assert room.send({"status": 1}, subresource="status", only=webapp()) is LABELLED
    assert [body["metadata"]["resourceVersion"] for body in room.sent()] == ["1", "2"]


@pytest.mark.parametrize(
    ("refusal", "looks", "gets"),
    [
        (ApiError("no", status=403), [webapp(version="2")], 0),
        (ApiError("no", status=409), [webapp(version="1")], 1),
        (ApiError("no", status=422), [ApiError("who are you", status=403)], 1),
        (ApiError("no", status=422), [NO_PATH], 1),
    ],
)
def test_a_refusal_that_is_about_the_patch_itself_is_given_as_it_is(refusal, looks, gets):
    """Also where one may not look whether it is; and it is not tried again."""
    room = Room(refusal, LABELLED, looks=looks)
    with pytest.raises(ApiError) as raised:
        room.send(LABEL, only=webapp())
    assert raised.value is refusal
    assert [verb for verb, _ in room.requests] == ["patch"] + ["get"] * gets


@pytest.mark.parametrize("look", [GONE, webapp("u2", "2")], ids=["gone", "replaced"])
def test_an_object_that_ended_while_it_was_patched_is_gone(look):
    """The patch was refused since it was not for its namesake."""
    room = Room(ApiError(status=409), LABELLED, looks=[look])
    with pytest.raises(ObjectGone):
        room.send(LABEL, only=webapp())
    assert len(room.sent()) == 1


@pytest.mark.rule("7.9")
def test_a_patch_is_tried_ten_times():
    """An object that changes faster than that is left to the caller's backoff."""
    room = Room(*[ApiError(status=409)] * 20, looks=[webapp(version=str(number)) for number in range(2, 30)])
    with pytest.raises(ApiError):
        room.send(LABEL, only=webapp())
    assert len(room.sent()) == 10


def test_a_look_at_an_object_tells_whether_it_is_still_the_same():
    """A missing path is an error, and no end of the object."""

    def fresh(look):
        return asyncio.run(Room(looks=[look]).writer.fresh(WEBAPPS, webapp()))

    assert fresh(now := webapp(version="2")) is now
    for look in (GONE, webapp("u2")):
        with pytest.raises(ObjectGone):
            fresh(look)
    with pytest.raises(NotFound) as raised:
        fresh(NO_PATH)
    assert raised.value is NO_PATH


# Echoes.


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
def test_an_answer_with_more_than_was_written_is_no_echo(shown, is_ours):
    """Somebody else has written in between: all streams that know the object have to agree on that."""
    room = Room(LABELLED, shown=shown)
    room.send([{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}], type="json")
    assert room.echo_for() == (MINE if is_ours else None)


def test_a_patch_that_left_the_version_it_was_made_for_is_no_echo():
    """Nothing has changed by it."""
    room = Room(LABELLED, LABELLED)
    room.send({"metadata": {"resourceVersion": "2", "labels": {"a": "b"}}})
    assert room.echo_for() is None
    room.ended.clear()
    room.send({"metadata": {"resourceVersion": "1", "labels": {"a": "b"}}})
    assert room.echo_for() == MINE


@pytest.mark.parametrize(
    ("known", "subresource", "is_ours"),
    [("1", "status", True), ("0", "status", False), ("1", None, False)],
    ids=["of the known state", "of a state that no stream has shown", "of the object"],
)
def test_a_status_for_the_known_version_is_an_echo_whatever_the_server_makes_of_it(known, subresource, is_ours):
    """Nobody else can have written in between, and a status is all that it can change."""
    answer = webapp(version="2", status={"phase": "Ready", "by": "server"})
    room = Room(answer, shown=[webapp(version=known)])
    room.send({"metadata": {"resourceVersion": "1"}, "status": {"phase": "Ready"}}, subresource=subresource)
    assert room.echo_for() == (MINE if is_ours else None)


def test_what_was_created_is_the_creators_echo():
    """Whatever the server has added to it."""
    room = Room(created := webapp(spec={"n": 1}))
    asyncio.run(room.writer.create(WEBAPPS, webapp(), "ns", origin=MINE))
    assert room.ended == [("shop", created, MINE, True)]


@pytest.mark.parametrize("is_known", [False, True])
def test_what_is_created_without_a_name_is_an_echo_unless_it_was_seen_before(is_known):
    """The server makes the name, so its event can't be held back."""
    created = webapp(name="shop-x7")
    room = Room(created, shown=[created] if is_known else [])
    asyncio.run(room.writer.create(WEBAPPS, {"metadata": {"generateName": "shop-"}}, "ns", origin=MINE))
    assert room.ended == ([] if is_known else [("shop-x7", created, MINE, True)])
    assert room.begun == ([] if is_known else ["shop-x7"])
    assert room.notes == [("u1", "create", True)]


def test_an_answer_without_a_name_is_no_object():
    """Some servers answer with a status of theirs."""
    room = Room({"kind": "Status"}, {"kind": "Status"})
    asyncio.run(room.writer.create(WEBAPPS, {"metadata": {"generateName": "shop-"}}, "ns"))
    asyncio.run(room.writer.delete(WEBAPPS, "shop", "ns"))
    assert not room.begun and not room.notes


@pytest.mark.parametrize("is_known", [False, True])
def test_an_apply_creates_what_is_not_known(is_known):
    """Its event is an echo then, whatever else the server has made of it."""
    body = webapp(spec={"n": 1})
    room = Room(body, shown=[webapp(spec={"n": 2}, other=1)] if is_known else [])
    asyncio.run(room.writer.apply(WEBAPPS, "shop", "ns", LABEL, manager="me", origin=MINE))
    assert room.ended == [("shop", body, None if is_known else MINE, not is_known)]


def test_an_apply_of_what_is_not_watched_is_sent():
    """Nobody knows whether it creates."""
    room = Room(webapp(), is_watched=False)
    asyncio.run(room.writer.apply(WEBAPPS, "shop", "ns", LABEL, manager="me"))
    assert room.sent() == [LABEL]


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
def test_what_an_answer_shows_is_met(verb, answer, met):
    """Also that an object is there already: whoever writes goes by that."""
    room = Room(answer)

    async def send():
        if verb == "create":
            await room.writer.create(WEBAPPS, webapp(), "ns")
        elif verb == "replace":
            await room.writer.replace(WEBAPPS, "shop", "ns", webapp())
        else:
            await room.writer.apply(WEBAPPS, "shop", "ns", webapp(), manager="m")

    with contextlib.suppress(ApiError):
        asyncio.run(send())
    assert [raw["metadata"]["uid"] for raw in room.met] == met


@pytest.mark.parametrize("is_watched", [True, False])
def test_what_is_read_for_the_author_is_met(is_watched):
    """Where anybody watches it."""
    room, found = Room(is_watched=is_watched), [webapp(), webapp("u2")]

    async def look():
        return found

    assert asyncio.run(room.writer.read(WEBAPPS, look)) is found
    assert room.met == (found if is_watched else [])


def test_a_deletion_concerns_everybody():
    """Its event is nobody's echo. It is told, and noted."""
    room = Room(webapp(), shown=[webapp()])
    asyncio.run(room.writer.delete(WEBAPPS, "shop", "ns", uid="u1"))
    assert room.sent() == ["u1"] and not room.begun
    assert room.told == ["delete"] and room.notes == [("u1", "delete", True)]


@pytest.mark.parametrize("verb", ["patch", "replace", "apply", "create"])
def test_who_writes_in_nobodys_name_writes_for_everyone(verb):
    """The event is no news to any controller."""
    room = Room(LABELLED)
    match verb:
        case "patch":
            asyncio.run(room.writer.patch(WEBAPPS, "shop", "ns", LABEL))
        case "create":
            asyncio.run(room.writer.create(WEBAPPS, webapp(), "ns"))
        case "replace":
            asyncio.run(room.writer.replace(WEBAPPS, "shop", "ns", webapp()))
        case "apply":
            asyncio.run(room.writer.apply(WEBAPPS, "shop", "ns", LABEL, manager="me"))
    assert room.echo_for() == EVERYONE


@pytest.mark.rule("7.11")
def test_a_field_managers_name_is_as_long_as_servers_allow():
    """Longer ones are cut."""
    assert field_manager("shop", "webs") == "shop/webs"
    assert len(field_manager("shop", "w" * 200)) == 128
