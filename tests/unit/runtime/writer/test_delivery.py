"""Test where a status patch is sent when the CRD differs from its last discovery."""

import functools
from collections.abc import Iterator
from unittest import mock

import pytest

from opkit import Resource
from opkit._runtime.patching.decisions import Progress, plan
from opkit._runtime.patching.executor import PatchExecutor
from opkit._runtime.patching.facts import Facts
from opkit._runtime.writer import delivery
from opkit._runtime.writer.writer import ObjectGone
from opkit.errors import ApiError, NotFound

WITH = Resource("example.com", "v1", "webs", subresources=frozenset({"status"}))
WITHOUT = Resource("example.com", "v1", "webs")
GONE = NotFound('webs "a" not found', details={"name": "a"})
NO_PATH = NotFound("404 page not found")


class Writer:
    """Record patches and return scripted responses per subresource."""

    def __init__(self, **answers):
        self.answers = {where: iter(answer) if type(answer) is list else answer for where, answer in answers.items()}
        self.sent = []
        self.pruned_status_fields = set()
        self.schemas = mock.Mock(dropped=mock.AsyncMock(return_value=[]))

    def newest(self, resource, raw):
        return raw

    async def patch(self, resource, name, namespace, patch, *, target, subresource=None, **_):
        assert target == OBJECT
        self.sent.append((subresource or "object", patch))
        answer = self.answers[subresource or "object"]
        if isinstance(answer, Iterator):
            answer = next(answer)
        if isinstance(answer, Exception):
            raise answer
        return answer


@pytest.fixture
def deliver(loop):
    """Return a function that sends a patch and returns the requests and the error."""

    def run(resource, patch, by="send", **answers):
        writes, raised = Writer(**answers), None
        try:
            send(loop, writes, resource, patch, by)
        except ApiError as error:
            raised = error
        return writes.sent, raised

    return run


def send(loop, writes, resource, patch, by="send"):
    """Send a patch in virtual time and return how many seconds it took."""
    began = loop.time()
    progress = plan(Progress(Facts(OBJECT), resources=(resource,)), patch) if by == "send" else None
    request = functools.partial(writes.patch, resource, "a", "default", target=OBJECT)

    async def sending():
        errors = []
        if progress is None:
            await getattr(delivery, by)(writes, resource, request, patch)
        else:
            await PatchExecutor(writes, progress, written_by=None, manager="me").run(errors.append)
        for error in errors:
            raise error
        return loop.time() - began

    task = loop.create_task(sending())
    loop.run_until(began + 60)
    return task.result()


OBJECT = {"metadata": {"name": "a", "uid": "u1"}}
TAKEN = {"status": {"n": 1}}
LEFT = {"metadata": {"name": "a", "namespace": "default"}, "status": {"n": 0}}


@pytest.mark.parametrize("missing", [GONE, NO_PATH])
def test_subresource_404_falls_back_to_the_object(deliver, missing):
    """The API server returns the same 404 for a missing subresource and a missing object."""
    sent, raised = deliver(WITH, {"status": {"n": 1}}, status=missing, object=TAKEN)
    assert sent == [("status", TAKEN), ("object", TAKEN)] and raised is None


@pytest.mark.parametrize("last", [GONE, NO_PATH])
def test_404_from_the_object_is_raised(deliver, last):
    assert deliver(WITH, {"status": {"n": 1}}, status=GONE, object=last)[1] is last


JSON = [{"op": "add", "path": "/status/n", "value": 1}]
PATCHES = pytest.mark.parametrize("patch", [TAKEN, JSON], ids=["merge", "json"])


@PATCHES
def test_status_that_neither_path_accepts_raises_a_conflict(deliver, patch):
    _, raised = deliver(WITH, patch, "patch_status", status=GONE, object=LEFT)
    assert raised.status == 409 and "can't be written while its CRD is changing" in str(raised)


@PATCHES
@pytest.mark.parametrize("known", [WITH, WITHOUT], ids=["with", "without"])
@pytest.mark.parametrize("taker", ["object", "status"])
def test_status_is_retried_while_the_crd_change_propagates(deliver, patch, known, taker):
    answers = {"object": [LEFT] * 9, "status": [GONE] * 9}
    answers[taker].insert(2, TAKEN)
    sent, raised = deliver(known, patch, "patch_status", **answers)
    assert raised is None and sent[-1] == (taker, patch) and len(sent) in (5, 6)


def test_fields_missing_from_the_crd_are_retried_only_the_first_time(loop):
    writes = Writer(object=LEFT, status=GONE)
    assert send(loop, writes, WITHOUT, TAKEN) == pytest.approx(1.5)
    assert send(loop, writes, WITHOUT, TAKEN) == 0
    assert send(loop, writes, WITHOUT, {"status": {"n": 1, "m": 1}}) == pytest.approx(1.5)


def test_dropped_status_is_resent_to_the_subresource(deliver):
    sent, raised = deliver(WITHOUT, {"spec": {"x": 1}, "status": {"n": 1}}, object={"spec": {"x": 1}}, status=TAKEN)
    assert sent[1:] == [("status", TAKEN)] and raised is None


def test_a_404_of_the_subresource_is_no_failure_after_an_accepted_write(deliver):
    assert deliver(WITHOUT, {"status": {"n": 1}}, object={"status": {}}, status=GONE)[1] is None


def test_object_and_status_patches_are_independent(deliver):
    refused = ApiError.of(422)
    sent, raised = deliver(WITH, {"spec": {"x": 1}, "status": {"n": 1}}, object=refused, status=TAKEN)
    assert [where for where, _ in sent] == ["object", "status"] and raised is refused
    refusals = {"object": refused, "status": ApiError.of(500)}
    assert deliver(WITH, {"spec": {"x": 1}, "status": {"n": 1}}, **refusals)[1] is refused


def test_empty_parts_of_a_patch_are_not_sent(deliver):
    assert deliver(WITH, {"spec": {"x": 1}}, object={"spec": {"x": 1}}) == ([("object", {"spec": {"x": 1}})], None)
    assert deliver(WITH, {"spec": {}, "status": {}}) == ([], None)
    assert deliver(WITH, {"status": None}, status={}) == ([("status", {"status": None})], None)


def test_accepted_status_is_sent_once(deliver):
    assert deliver(WITHOUT, TAKEN, object=TAKEN) == ([("object", TAKEN)], None)


def test_dropped_status_of_a_builtin_kind_is_not_resent(deliver):
    configmaps = Resource("", "v1", "configmaps")
    assert deliver(configmaps, {"status": {"n": 1}}, object={}) == ([("object", TAKEN)], None)


@pytest.mark.parametrize("patch", [TAKEN, [{"op": "add", "path": "/status", "value": {"n": 1}}]], ids=["merge", "json"])
def test_patch_status_uses_the_subresource_if_there_is_one(deliver, patch):
    assert deliver(WITH, patch, by="patch_status", status=TAKEN) == ([("status", patch)], None)
    assert deliver(WITHOUT, patch, by="patch_status", object=TAKEN) == ([("object", patch)], None)
    assert deliver(WITH, patch, by="patch_status", status=GONE, object=TAKEN)[0][1:] == [("object", patch)]


def test_patch_for_a_recreated_object_has_no_fallback(deliver):
    gone = ObjectGone.was(OBJECT)
    assert deliver(WITH, TAKEN, status=gone) == ([("status", TAKEN)], gone)
