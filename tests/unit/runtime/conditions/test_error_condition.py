"""Test that `error_condition=` reports failures in a condition, and that a later success clears them."""

import asyncio
import itertools
from typing import Annotated

import pydantic
import pytest

import opkit
from opkit._apiserver.writes.options import Options
from tests.unit.runtime.conditions.test_conditions import without_subresource
from tests.unit.sharedqueue.group import Group

WEBAPPS = ("example.com", "v1", "webapps")
EXACT = opkit.Retry(initial=10, jitter=0)
EVERY_CHANGE = opkit.ReconcileStrategy.BY_RESOURCE_VERSION
OTHER = {"type": "Other", "status": "True", "reason": "Up", "message": "", "lastTransitionTime": "2029-01-01T00:00:00Z"}
BOOM = ("False", "ReconcileFailed", "RuntimeError (for details, see the operator's log or `opkit explain`)")
UP = ("True", "Up", "")


class Spec(pydantic.BaseModel):
    size: int = 1

    @pydantic.field_validator("size")
    @classmethod
    def is_odd(cls, size):
        if size % 2 == 0:
            raise ValueError("must be odd")
        return size


class Status(pydantic.BaseModel):
    conditions: Annotated[list[opkit.Condition], opkit.schema.conditions()] = []


def said(op, ref, type="Ready"):
    found = [one for one in op.get(ref).status.get("conditions") or () if one["type"] == type]
    return (found[0]["status"], found[0]["reason"], found[0]["message"]) if found else None


def change(op, ref, **spec):
    op.modify(ref, {"spec": spec})
    op.advance(1)


def words():
    """Yield different words without digits, which no comparison of messages could match."""
    return map("".join, itertools.product("abcdef", repeat=4))


async def breakable(spec):
    if spec.get("broken"):
        raise RuntimeError("boom")


@pytest.fixture
def start(webapps):
    """Return a function that starts an operator with the option, and reconciles one object."""

    def run(reconcile=breakable, spec=None, **options):
        op = webapps(reconcile, error_condition="Ready", retry=EXACT, **options)
        web = op.add("webapps", "shop", spec=spec or {"broken": True}, status={"conditions": [OTHER]})
        op.advance(1)
        return op, web

    return run


@pytest.mark.parametrize("restarts", [False, True])
def test_error_is_written_once_and_removed_by_a_success(start, restarts):
    op, web = start()
    op.advance(100)
    assert said(op, web) == BOOM
    assert op.get(web).status["conditions"][1]["observedGeneration"] == 1
    assert (len(op.calls()), len(op.writes())) == (4, 1)
    if restarts:
        op.restart()
    change(op, web, broken=False)
    assert op.get(web).status["conditions"] == [OTHER]
    op.check_idempotent(web)


def test_success_writes_nothing_and_leaves_a_foreign_false(start):
    op, web = start(spec={"broken": False})
    op.modify_status(web, {"conditions": [{**OTHER, "type": "Ready", "status": "False"}]})
    change(op, web, size=2)
    assert (said(op, web), op.writes()) == (("False", "Up", ""), [])


@pytest.mark.parametrize(
    ("status", "ending", "expected"),
    [
        (False, opkit.failure("no"), ("False", "Own", "mine")),
        (False, opkit.TemporaryError("no"), ("False", "Own", "mine")),
        (False, opkit.PermanentError("no"), ("False", "Own", "mine")),
        (False, RuntimeError("boom"), BOOM),
        (True, RuntimeError("boom"), BOOM),
        (True, opkit.failure("no"), ("False", "ReconcileFailed", "no")),
        (True, opkit.failure("x" * 50_000), ("False", "ReconcileFailed", "x" * 512 + "…" + "x" * 511)),
        (True, None, ("False", "ReconcileFailed", "took longer than 0.5 s")),
    ],
    ids=range(8),
)
@pytest.mark.parametrize("way", ["conditions", "patch", "model", "if-changed"])
@pytest.mark.full(keep=4)
def test_only_a_deliberate_false_stays_until_the_next_success(start, status, ending, expected, way):
    async def reconcile(spec, conditions, patch):
        if not spec["broken"]:
            return None
        own = {**OTHER, "type": "Ready", "status": str(status), "reason": "Own", "message": "mine"}
        if way == "patch":
            patch.status["conditions"] = [OTHER, own]
        elif way == "model":
            patch.status = Status(conditions=[OTHER, own])
        elif way == "conditions" or getattr(conditions.get("Ready"), "reason", None) != "Own":
            conditions.set("Ready", status, "Own", "mine")
        if ending is None:
            await asyncio.sleep(5)
        if isinstance(ending, Exception):
            raise ending
        return ending

    op, web = start(reconcile, timeout=0.5)
    op.trigger(web)
    op.advance(100)
    assert said(op, web) == expected
    assert len(op.writes()) == 1
    change(op, web, broken=False)
    assert op.get(web).status["conditions"] == [OTHER]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("part", ["metadata", "status", "json", "both-ways"])
def test_rejected_patch_is_reported_and_the_object_is_never_ready(start, part):
    async def reconcile(patch, conditions):
        conditions.set("Ready", True, "Up")
        if part == "metadata":
            patch.metadata.labels["not a key"] = "x"
        elif part == "both-ways":
            patch.status["conditions"] = []
        else:
            patch.status["size"] = object() if part == "json" else 1

    op, web = start(reconcile, when=lambda body: body.spec.get("go"))
    if part == "status":
        op.fail("patch", "webapps", "status").once(400, message="size is wrong")
    change(op, web, go=True)
    assert said(op, web)[:2] == ("False", "ReconcileFailed")
    assert said(op, web)[2].startswith("the patch")
    if part != "status":
        version = op.get(web).metadata["resourceVersion"]
        op.advance(100)
        assert op.get(web).metadata["resourceVersion"] == version


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("fallback", [None, "silent", "sets"])
def test_invalid_spec_is_reported_until_it_is_fixed(start, fallback):
    async def reconcile(spec: Spec):
        pass

    async def on_invalid(conditions):
        if fallback == "sets":
            conditions.set("Ready", False, "Even", "must be odd")

    op, web = start(reconcile, {"size": 2}, on_invalid=on_invalid if fallback else None)
    op.trigger(web)
    op.advance(1)
    assert said(op, web)[:2] == ("False", "Even" if fallback == "sets" else "InvalidSpec")
    assert "must be odd" in said(op, web)[2]
    assert len(op.writes()) == 1
    change(op, web, size=3)
    assert said(op, web) is None


def test_finalizer_failures_are_reported(webapps):
    async def clean(spec, conditions):
        if spec["broken"]:
            conditions.set("Ready", True, "Up")
            raise RuntimeError("boom")

    op = webapps(finalizers=[clean], error_condition="Ready", retry=EXACT)
    op.fail("patch", "webapps").once(403, message="not allowed")
    web = op.add("webapps", "shop", spec={"broken": True}, finalizers=["example.com/foreign"])
    op.advance(1)
    assert said(op, web)[2].startswith("attaching example.com/clean")
    op.advance(20)
    assert said(op, web) is None
    op.delete(web)
    op.advance(1)
    version = op.get(web).metadata["resourceVersion"]
    op.advance(100)
    assert (said(op, web), op.get(web).metadata["resourceVersion"]) == (BOOM, version)
    change(op, web, broken=False)
    assert (said(op, web), op.get(web).metadata["finalizers"]) == (None, ["example.com/foreign"])


def test_free_retries_and_cancelled_runs_are_not_reported(start):
    async def reconcile(memo):
        memo.runs = memo.get("runs", 0) + 1
        if memo.runs <= 2:
            raise opkit.Conflict("stale")
        await asyncio.sleep(1000)

    op, _ = start(reconcile)
    op.advance(5)
    assert len(op.calls()) == 3
    op.restart()
    assert op.writes() == []


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("way", ["copy", "model", "if-absent", "if-absent-in-status", "sets"])
def test_success_does_not_bring_the_error_back(start, way):
    async def reconcile(spec, status, patch, conditions):
        old = status["conditions"]
        if way in ("copy", "model"):
            copied = [{**one, "message": str(spec)} if one["type"] == "Other" else one for one in old]
            patch.status = Status(conditions=copied) if way == "model" else {"conditions": copied}
        await breakable(spec)
        if way == "sets" or (way == "if-absent" and conditions.get("Ready") is None):
            conditions.set("Ready", True, "Up")
        elif way == "if-absent-in-status" and len(old) == 1:
            patch.status["conditions"] = [*old, {**OTHER, "type": "Ready"}]

    op, web = start(reconcile)
    assert said(op, web) == BOOM
    change(op, web, broken=False)
    assert said(op, web) == (None if way in ("copy", "model") else UP)
    assert said(op, web, "Other") is not None
    op.check_idempotent(web)


def test_condition_in_the_patch_follows_the_generation(start):
    async def reconcile(meta, patch):
        patch.status["conditions"] = [{**OTHER, "type": "Ready", "observedGeneration": meta["generation"]}]

    op, web = start(reconcile)
    change(op, web, size=2)
    assert opkit.is_ready(op.get(web))


def test_message_does_not_quote_a_secret(start):
    async def reconcile(cluster):
        await cluster.create(
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}, "stringData": {"k": "hunter2hunter2"}}
        )

    op, web = start(reconcile, when=lambda body: body.spec.get("go"))
    op.fail("create", "secrets").once(400, message="denied: hunter2hunter2")
    change(op, web, go=True)
    assert said(op, web)[2].endswith("denied: <redacted>")


def test_run_is_retried_if_clearing_fails(start):
    op, web = start()
    op.fail("patch", "webapps", "status").times(2, 403)
    change(op, web, broken=False)
    assert said(op, web) == BOOM
    op.advance(10)
    assert said(op, web) is None


def test_error_that_the_cache_has_not_seen_is_cleared(webapps):
    async def reconcile(retry):
        if not retry:
            raise RuntimeError("boom")

    op = webapps(reconcile, error_condition="Ready", retry=EXACT)
    with op.pause("reconcile"):
        web = op.add("webapps", "shop")
        op.drain()
        op.watch("webapps").hold()
        op.fail("patch", "webapps", "status").reply_lost()
    op.advance(5)
    assert said(op, web) == BOOM
    op.advance(20)
    assert said(op, web) is None


def test_failed_write_keeps_the_handlers_error_and_retry(webapps):
    op = webapps(breakable, error_condition="Ready", retry=EXACT)
    op.fail("patch", "webapps", "status").once(403)
    web = op.add("webapps", "shop", spec={"broken": True})
    op.advance(1)
    assert [one["message"] for one in op.explain(web) if one["what"] == "run"] == ["RuntimeError: boom"]
    assert (said(op, web), op.scheduled(web)[0].due_in) == (None, pytest.approx(9))
    op.advance(10)
    assert said(op, web) == BOOM


def test_pruned_condition_is_reported_once_and_not_written_again(webapps, caplog):
    async def reconcile():
        raise RuntimeError("boom")

    op = webapps(reconcile, error_condition="Ready", retry=EXACT, resource=("v1", "configmaps"))
    op.add("configmaps", "a")
    op.advance(1000)
    assert len(op.writes()) == 1
    (warning,) = [record.getMessage() for record in caplog.records if "drops" in record.getMessage()]
    assert "can't set its error_condition Ready, because the API server drops status.conditions" in warning


@pytest.mark.parametrize(("shared", "strategy"), [(False, None), (False, EVERY_CHANGE), (True, None)])
@pytest.mark.parametrize("subresource", [True, False], ids=["subresource", "no-subresource"])
@pytest.mark.parametrize("controllers", [1, 2])
@pytest.mark.full(keep=2)
def test_changing_messages_do_not_shorten_the_backoff(
    registry, event_injector, shared, subresource, strategy, controllers
):
    ids = words()

    async def one(spec):
        if spec["broken"]:
            raise opkit.TemporaryError(next(ids))

    async def two(spec):
        await one(spec)

    for handler in (one, two)[:controllers]:
        opkit.reconcile(*WEBAPPS, error_condition="Ready", retry=EXACT, strategy=strategy, registry=registry)(handler)
    with Group(registry) if shared else event_injector(registry) as op:
        if not subresource:
            without_subresource(op, "webapps")
        for worker in "ab" if shared else "":
            op.start(worker)
        web = op.add("webapps", "shop", spec={"broken": True})
        op.advance(100)
        assert [call.attempt for call in op.calls("one")] == [1, 2, 3, 4]
        assert len(said(op, web)[2].splitlines()) == controllers
        change(op, web, broken=False)
        op.advance(10)
        assert said(op, web) is None


def test_generation_that_the_error_caused_does_not_reset_the_attempts(webapps):
    op = webapps(breakable, error_condition="Ready", retry=EXACT)
    without_subresource(op, "webapps")
    web = op.add("webapps", "shop", spec={"broken": True})
    op.advance(1)
    op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.trigger(web)
    op.advance(100)
    assert [call.attempt for call in op.calls()] == [1, 2, 2, 3, 4]


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("option", ["Ready", None])
@pytest.mark.parametrize("deliberate", [False, True])
def test_success_of_another_controller_leaves_the_error(registry, event_injector, option, deliberate):
    is_broken = True

    @opkit.reconcile(*WEBAPPS, error_condition="Ready", retry=EXACT, registry=registry)
    async def bad(conditions):
        if is_broken and deliberate:
            conditions.set("Ready", False, "Own")
        return opkit.failure("no") if is_broken else None

    @opkit.reconcile(*WEBAPPS, error_condition=option, resync=7, registry=registry)
    async def good(conditions):
        conditions.set("Ready", True, "Up")

    op = event_injector(registry)
    web = op.add("webapps", "shop")
    op.advance(1)
    writes = len(op.writes())
    op.advance(60)
    assert (said(op, web)[0], len(op.writes())) == ("False", writes)
    is_broken = False
    op.trigger(web, controller="bad")
    op.drain()
    assert said(op, web) == UP


def test_each_controller_clears_only_its_own_line(registry, event_injector):
    @opkit.reconcile(*WEBAPPS, error_condition="Ready", registry=registry)
    async def one(spec):
        if spec["one"]:
            raise opkit.PermanentError("first")

    @opkit.reconcile(*WEBAPPS, error_condition="Ready", label_selector="two", registry=registry)
    async def two():
        return opkit.failure("second\nline")

    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={"one": True}, labels={"two": "yes"})
    op.advance(1)
    assert said(op, web)[2] == "one: PermanentError: first\ntwo: second line"
    op.restart()
    change(op, web, one=False)
    assert said(op, web)[2] == "two: second line"
    op.modify(web, {"metadata": {"labels": None}, "spec": {"size": 2}})
    op.advance(1)
    assert said(op, web) is None


def test_an_error_that_arrives_after_a_failover_is_cleared(webapps):
    op = webapps(error_condition="Ready")
    op.lose_leadership()
    web = op.add("webapps", "a")
    op.advance(1)
    op.watch("webapps").hold()
    op.modify_status(web, {"conditions": [OTHER | {"type": "Ready", "status": "False", "reason": "ReconcileFailed"}]})
    op.gain_leadership()
    op.advance(1)
    op.watch("webapps").release()
    op.settle()
    assert said(op, web) is None


class Counted(Status):
    up_to_date: int


def test_a_required_status_field_does_not_prevent_the_condition(event_injector, registry):
    seen = []

    @opkit.resource(*WEBAPPS, registry=registry)
    class WebApp(opkit.Object):
        spec: Spec
        status: Counted | None = None

    @opkit.reconcile(WebApp, error_condition="Ready", registry=registry)
    async def reconcile(webapp: WebApp, patch):
        seen.append(webapp.status)
        if webapp.spec.size == 1:
            raise RuntimeError("boom")
        patch.status = Counted(up_to_date=3)

    op = event_injector(registry)
    web = op.add(WebApp, "a", spec={})
    op.drain()
    assert said(op, web) == BOOM
    change(op, web, size=3)
    assert (seen[:2], said(op, web), op.get(web).status["up_to_date"]) == ([None, None], None, 3)


def test_a_crd_that_requires_a_status_field_is_reported_with_the_fix(start, caplog):
    op, _ = start(spec={"broken": False})
    status = {"type": "object", "required": ["phase"], "x-kubernetes-preserve-unknown-fields": True}
    path = "/spec/versions/0/schema/openAPIV3Schema/properties"
    fields = {"spec": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}, "status": status}
    crds = op.store.endpoint("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    op.store.patch(crds, "webapps.example.com", None, [{"op": "add", "path": path, "value": fields}], "json", Options())
    op.add("webapps", "new", spec={"broken": True})
    op.advance(100)
    assert caplog.text.count("requires status.phase. Make that optional in the CRD") == 1
