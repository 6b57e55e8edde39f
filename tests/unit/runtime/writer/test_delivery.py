"""Delivery: where a status goes when the definition is not what it was taken for."""

from collections.abc import Iterator

import pytest

from opkit._core.api.resource import Resource
from opkit._runtime.writer.delivery import Delivery
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, NotFound

WITH = Resource("example.com", "v1", "webs", subresources=frozenset({"status"}))
WITHOUT = Resource("example.com", "v1", "webs")
GONE = NotFound('webs "a" not found', details={"name": "a"})
NO_PATH = NotFound("404 page not found")


class Writer:
    """A server that answers by the subresource; what was sent is written down."""

    def __init__(self, **answers):
        self.answers = {where: iter(answer) if type(answer) is list else answer for where, answer in answers.items()}
        self.sent = []
        self.not_kept = set()

    async def patch(self, resource, name, namespace, patch, *, type, origin, manager, only, seen, subresource=None):
        assert only == OBJECT
        self.sent.append((subresource or "object", patch))
        answer = self.answers[subresource or "object"]
        if isinstance(answer, Iterator):
            answer = next(answer)
        if isinstance(answer, Exception):
            raise answer
        return answer


@pytest.fixture
def deliver(loop):
    """Send a patch; what was sent, and what was raised."""

    def run(resource, patch, by="send", **answers):
        writes, raised = Writer(**answers), None
        try:
            send(loop, writes, resource, patch, by)
        except ApiError as error:
            raised = error
        return writes.sent, raised

    return run


def send(loop, writes, resource, patch, by="send"):
    """Send a patch in virtual time; how many seconds that took."""
    delivery, began = Delivery(writes, resource, "a", "default", origin=None, only=OBJECT), loop.time()

    async def sending():
        await getattr(delivery, by)(patch)
        return loop.time() - began

    task = loop.create_task(sending())
    loop.run_until(began + 60)
    return task.result()


OBJECT = {"metadata": {"name": "a", "uid": "u1"}}
TAKEN = {"status": {"n": 1}}
LEFT = {"metadata": {"name": "a", "namespace": "default"}, "status": {"n": 0}}


@pytest.mark.parametrize("missing", [GONE, NO_PATH])
def test_a_subresource_that_is_gone_is_not_an_object_that_is(deliver, missing):
    """Real servers name the object in that answer, too: the object itself tells."""
    sent, raised = deliver(WITH, {"status": {"n": 1}}, status=missing, object=TAKEN)
    assert sent == [("status", TAKEN), ("object", TAKEN)] and raised is None


@pytest.mark.parametrize("last", [GONE, NO_PATH])
def test_an_object_that_is_gone_is_told(deliver, last):
    """By what the object itself answers."""
    assert deliver(WITH, {"status": {"n": 1}}, status=GONE, object=last)[1] is last


JSON = [{"op": "add", "path": "/status/n", "value": 1}]
PATCHES = pytest.mark.parametrize("patch", [TAKEN, JSON], ids=["merge", "json"])


@PATCHES
def test_a_status_that_neither_takes_is_a_failure(deliver, patch):
    """Never a silent success, nor taken for the end of the object, which is there."""
    _, raised = deliver(WITH, patch, "patch_status", status=GONE, object=LEFT)
    assert raised.status == 409 and "can't be written while its CRD is changing" in str(raised)


@PATCHES
@pytest.mark.parametrize("known", [WITH, WITHOUT], ids=["with", "without"])
@pytest.mark.parametrize("taker", ["object", "status"])
def test_a_status_that_neither_takes_for_a_moment_arrives(deliver, patch, known, taker):
    """While the server takes note of a changed definition, it is in two minds."""
    answers = {"object": [LEFT] * 9, "status": [GONE] * 9}
    answers[taker].insert(2, TAKEN)
    sent, raised = deliver(known, patch, "patch_status", **answers)
    assert raised is None and sent[-1] == (taker, patch) and len(sent) in (5, 6)


def test_fields_that_the_definition_lacks_are_waited_for_once(loop):
    """From then on, only others are: a status that is dropped as a whole is another matter than a field."""
    writes = Writer(object=LEFT, status=GONE)
    assert send(loop, writes, WITHOUT, TAKEN) == pytest.approx(1.5)
    assert send(loop, writes, WITHOUT, TAKEN) == 0
    assert send(loop, writes, WITHOUT, {"status": {"n": 1, "m": 1}}) == pytest.approx(1.5)


@pytest.mark.rule("14.5")
def test_a_status_that_was_dropped_goes_to_the_subresource(deliver):
    """There is one by now."""
    sent, raised = deliver(WITHOUT, {"spec": {"x": 1}, "status": {"n": 1}}, object={"spec": {"x": 1}}, status=TAKEN)
    assert sent[1:] == [("status", TAKEN)] and raised is None


def test_fields_that_the_definition_does_not_have_are_no_failure(deliver):
    """There is no subresource, and the server has dropped them."""
    assert deliver(WITHOUT, {"status": {"n": 1}}, object={"status": {}}, status=GONE)[1] is None


def test_one_part_does_not_hold_up_the_other(deliver):
    """The first refusal is told."""
    refused = ApiError.of(422)
    sent, raised = deliver(WITH, {"spec": {"x": 1}, "status": {"n": 1}}, object=refused, status=TAKEN)
    assert [where for where, _ in sent] == ["object", "status"] and raised is refused
    refusals = {"object": refused, "status": ApiError.of(500)}
    assert deliver(WITH, {"spec": {"x": 1}, "status": {"n": 1}}, **refusals)[1] is refused


def test_only_what_there_is_in_a_patch_is_sent(deliver):
    """Nothing for a mere look at a branch of it; no status where none is set."""
    assert deliver(WITH, {"spec": {"x": 1}}, object={"spec": {"x": 1}}) == ([("object", {"spec": {"x": 1}})], None)
    assert deliver(WITH, {"spec": {}, "status": {}}) == ([], None)
    assert deliver(WITH, {"status": None}, status={}) == ([("status", {"status": None})], None)


def test_a_status_that_was_taken_is_sent_once(deliver):
    """With the object, as there is no subresource."""
    assert deliver(WITHOUT, TAKEN, object=TAKEN) == ([("object", TAKEN)], None)


def test_the_servers_own_kinds_are_what_they_are_taken_for(deliver):
    """They have not got a subresource meanwhile: a field that they don't know is not sent again."""
    configmaps = Resource("", "v1", "configmaps")
    assert deliver(configmaps, {"status": {"n": 1}}, object={}) == ([("object", TAKEN)], None)


@pytest.mark.parametrize("patch", [TAKEN, [{"op": "add", "path": "/status", "value": {"n": 1}}]], ids=["merge", "json"])
def test_a_patch_of_the_status_goes_where_the_status_is(deliver, patch):
    """Of either type."""
    assert deliver(WITH, patch, by="patch_status", status=TAKEN) == ([("status", patch)], None)
    assert deliver(WITHOUT, patch, by="patch_status", object=TAKEN) == ([("object", patch)], None)
    assert deliver(WITH, patch, by="patch_status", status=GONE, object=TAKEN)[0][1:] == [("object", patch)]


def test_a_patch_for_an_object_that_has_been_replaced_is_not_tried_elsewhere(deliver):
    """Who answers that it is gone has looked for that very object."""
    gone = ObjectGone.was(OBJECT)
    assert deliver(WITH, TAKEN, status=gone) == ([("status", TAKEN)], gone)
