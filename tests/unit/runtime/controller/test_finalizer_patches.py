"""Test the patches that attach and remove finalizers."""

import asyncio

import pytest

from opkit import Resource
from opkit._core.api.resource import TrackedResource
from opkit._registry.plan.parts import Finalizer
from opkit._runtime.resource import finalizers as finalizers_module
from opkit._runtime.resource.finalizers import FinalizerResults, Finalizers
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, NotFound

WEBAPPS = Resource("example.com", "v1", "webapps")
GONE = NotFound('webapps "shop" not found', details={"name": "shop"})
NO_PATH = NotFound("404 page not found")
FIRST, SECOND = "example.com/first", "example.com/second"


def webapp(*finalizers, version="1", deleting=False, uid="u1"):
    meta = {"name": "shop", "namespace": "ns", "resourceVersion": version, "finalizers": list(finalizers)}
    if uid:
        meta["uid"] = uid
    if deleting:
        meta["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    return {"metadata": meta}


class Writer:
    """Return scripted responses to patches and reads."""

    def __init__(self, *answers, live=()):
        self.answers, self.reads = list(answers), list(live)
        self.sent, self.asked, self.now = [], [], WEBAPPS

    async def patch(self, resource, name, namespace, patch, *, type, manager):
        assert (name, namespace, type, manager) == ("shop", "ns", "json", "me")
        self.asked.append(resource)
        self.sent.append(patch)
        return self._give(self.answers)

    async def preferred_version(self, resource):
        return self.now

    async def get_live(self, resource, raw):
        return self._give(self.reads)

    def _give(self, answers):
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer


def ours(writes, cleanups=None):
    declared = [Finalizer(name, None, None) for name in (FIRST, SECOND)]
    return Finalizers(TrackedResource(WEBAPPS), declared, writes, cleanups)


def test_missing_excludes_present_and_unwanted_finalizers():
    finalizers = ours(Writer())
    assert finalizers.missing(webapp(FIRST), lambda finalizer, raw: True) == [SECOND]
    assert finalizers.missing(webapp(), lambda finalizer, raw: finalizer.name == FIRST) == [FIRST]


@pytest.mark.parametrize("live", [webapp("other.io/a", version="2"), webapp(version="2", deleting=True)])
def test_attach_is_not_retried_when_the_live_object_needs_nothing(live):
    writes = Writer(ApiError(status=409), live=[live])
    names_for = {"1": [FIRST], "2": [FIRST] if "deletionTimestamp" in live["metadata"] else []}
    attaching = ours(writes).attach(webapp(), lambda raw: names_for[raw["metadata"]["resourceVersion"]], "me")
    assert asyncio.run(attaching) is live
    assert len(writes.sent) == 1


@pytest.mark.rule("8.6")
@pytest.mark.parametrize("uid", ["u1", None])
def test_removal_tests_the_uid_when_the_object_has_one(uid):
    writes = Writer(webapp("other.io/a", uid=uid))
    asyncio.run(ours(writes).detach(webapp("other.io/a", FIRST, uid=uid), FIRST, "me"))
    place = "/metadata/finalizers/1"
    removal = [{"op": "test", "path": place, "value": FIRST}, {"op": "remove", "path": place}]
    assert writes.sent == [[{"op": "test", "path": "/metadata/uid", "value": uid}] * bool(uid) + removal]


@pytest.mark.parametrize(
    ("answer", "is_left"),
    [
        (webapp("other.io/a", deleting=True), True),
        (webapp(deleting=True), False),
        (webapp(), True),
        (GONE, False),
    ],
)
def test_removing_the_last_finalizer_of_a_terminating_object_deletes_it(answer, is_left):
    left = asyncio.run(ours(Writer(answer)).detach(webapp(FIRST, deleting=True), FIRST, "me"))
    assert left == (answer if is_left else None)


def test_strip_removes_our_finalizers_one_by_one():
    writes = Writer(webapp(SECOND, "other.io/a"), webapp("other.io/a"))
    asyncio.run(ours(writes).strip(webapp(FIRST, SECOND, "other.io/a"), "me"))
    assert [patch[-1] for patch in writes.sent] == [{"op": "remove", "path": "/metadata/finalizers/0"}] * 2


def test_strip_stops_when_the_object_is_gone():
    writes = Writer(GONE)
    asyncio.run(ours(writes).strip(webapp(FIRST, SECOND), "me"))
    assert len(writes.sent) == 1


def test_attach_raises_object_gone_only_for_a_missing_object():
    with pytest.raises(ObjectGone):
        asyncio.run(ours(Writer(GONE)).attach(webapp(), lambda raw: [FIRST], "me"))
    with pytest.raises(NotFound) as raised:
        asyncio.run(ours(Writer(NO_PATH)).attach(webapp(), lambda raw: [FIRST], "me"))
    assert raised.value is NO_PATH


def test_removal_falls_back_to_the_currently_served_version():
    writes = Writer(NO_PATH, webapp())
    writes.now = Resource("example.com", "v2", "webapps")
    asyncio.run(ours(writes).strip(webapp(FIRST), "me"))
    assert writes.asked == [WEBAPPS, writes.now]


@pytest.mark.parametrize(("status", "requests"), [(409, 10), (422, 10), (403, 1), (500, 1)])
def test_conflict_is_tried_ten_times_and_other_errors_once(status, requests):
    writes = Writer(*[ApiError(status=status)] * 20, live=[webapp(version=str(n)) for n in range(20)])
    with pytest.raises(ApiError) as raised:
        asyncio.run(ours(writes).attach(webapp(), lambda raw: [FIRST], "me"))
    assert raised.value.status == status and len(writes.sent) == requests


def test_shutdown_waits_only_for_removals_in_flight():

    async def main():
        finalizers = ours(Writer(webapp()))
        assert not finalizers.removals()
        detaching = asyncio.create_task(finalizers.detach(webapp(FIRST), FIRST, "me"))
        await asyncio.sleep(0)
        assert len(finalizers.removals()) == 1
        await detaching
        await asyncio.sleep(0)
        return finalizers.removals()

    assert asyncio.run(main()) == ()


def test_detaching_from_a_live_object_does_not_mark_its_cleanup_done():
    cleanups = FinalizerResults()
    asyncio.run(ours(Writer(webapp()), cleanups).detach(webapp(FIRST), FIRST, "me"))
    assert not cleanups.is_done(webapp(FIRST, deleting=True), FIRST)


def test_forget_clears_only_the_given_object():
    cleanups = FinalizerResults()
    going = {uid: webapp(FIRST, SECOND, deleting=True, uid=uid) for uid in ("u1", "u2")}
    for raw in going.values():
        cleanups.succeeded.add((raw["metadata"]["uid"], FIRST))
        cleanups.remove(raw, SECOND)
    cleanups.forget("u1")
    assert not cleanups.is_done(going["u1"], FIRST) and not cleanups.is_done(going["u1"], SECOND)
    assert cleanups.is_done(going["u2"], FIRST) and cleanups.is_done(going["u2"], SECOND)


def test_remembered_removals_are_bounded(monkeypatch):
    """Entries for objects whose deletion is never observed would otherwise leak."""
    monkeypatch.setattr(finalizers_module, "_REMEMBERED", 2)
    cleanups = FinalizerResults()
    going = [webapp(FIRST, deleting=True, uid=f"u{n}") for n in range(3)]
    for raw in going:
        cleanups.remove(raw, FIRST)
    assert [cleanups.is_done(raw, FIRST) for raw in going] == [False, True, True]
