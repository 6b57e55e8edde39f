"""Test that no-op writes are skipped and that a controller's own writes do not trigger it."""

import asyncio

import pytest

import opkit
from opkit import ReconcileStrategy

BOTH = pytest.mark.parametrize("strategy", list(ReconcileStrategy))


@BOTH
def test_own_status_write_triggers_no_reconcile(webapps, strategy):

    async def reconcile(patch, spec):
        patch.status["n"] = spec["n"]

    op = webapps(reconcile, strategy=strategy)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert len(op.calls()) == 2 and op.get(web).status == {"n": 2}
    assert {one.by for one in op.filtered()} == {"write-echo"}


@pytest.mark.full(keep=2)
@pytest.mark.rule("7.6")
@BOTH
@pytest.mark.parametrize("way", ["patch", "status", "json", "replace", "apply"])
def test_own_writes_of_any_verb_trigger_no_reconcile(webapps, strategy, way):

    async def reconcile(cluster, name, body):
        label = {"metadata": {"labels": {"a": "b"}}}
        if way == "patch":
            await cluster.patch("webapps", name, None, label)
        elif way == "status":
            await cluster.patch_status("webapps", name, None, {"phase": "Ready"})
        elif way == "json":
            await cluster.patch(
                "webapps", name, None, [{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}], type="json"
            )
        elif way == "replace":
            fresh = await cluster.get("webapps", name)
            fresh["metadata"]["labels"] = {"a": "b"}
            await cluster.replace(fresh)
        else:
            await cluster.apply(
                {
                    "apiVersion": body["apiVersion"],
                    "kind": body["kind"],
                    "metadata": {"name": name, "labels": {"a": "b"}},
                }
            )

    op = webapps(reconcile, strategy=strategy)
    op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.advance(100)
    assert len(op.calls()) == 1 and len(op.writes()) == 1


@BOTH
def test_concurrent_own_writes_all_apply_and_trigger_no_reconcile(webapps, strategy):

    async def reconcile(cluster, name):
        await asyncio.gather(
            cluster.patch("webapps", name, None, {"metadata": {"labels": {"a": "b"}}}),
            cluster.patch_status("webapps", name, None, {"phase": "Ready"}),
            cluster.patch("webapps", name, None, {"metadata": {"labels": {"c": "d"}}}),
        )

    op = webapps(reconcile, strategy=strategy)
    op.fail("patch", "webapps", "status").delay(1)
    web = op.add("webapps", "shop")
    op.settle()
    assert [call.outcome for call in op.calls()] == ["success"]
    assert (op.get(web).labels, op.get(web).status) == ({"a": "b", "c": "d"}, {"phase": "Ready"})


@pytest.mark.parametrize("way", ["patch", "json", "replace", "apply"])
def test_own_writes_of_any_verb_trigger_other_controllers(registry, event_injector, way):

    @opkit.reconcile("example.com", "v1", "webapps", controller="writer", registry=registry)
    async def writer(cluster, name, body, trigger):
        if opkit.Trigger.MANUAL not in trigger:
            return
        if way == "patch":
            await cluster.patch("webapps", name, None, {"spec": {"n": 2}})
        elif way == "json":
            await cluster.patch("webapps", name, None, [{"op": "add", "path": "/spec/n", "value": 2}], type="json")
        elif way == "replace":
            fresh = await cluster.get("webapps", name)
            fresh["spec"]["n"] = 2
            await cluster.replace(fresh)
        else:
            kind = {"apiVersion": body["apiVersion"], "kind": body["kind"]}
            await cluster.apply({**kind, "metadata": {"name": name}, "spec": {"n": 2}}, force=True)

    @opkit.reconcile("example.com", "v1", "webapps", controller="reader", registry=registry)
    async def reader(spec):
        reader.seen.append(spec["n"])

    reader.seen = []
    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    op.trigger(web, controller="writer")
    op.settle()
    assert reader.seen == [1, 2] and len(op.calls("writer")) == 2


@pytest.mark.rule("7.6")
@BOTH
def test_concurrent_external_write_still_triggers_a_reconcile(webapps, strategy):
    seen = []

    async def reconcile(patch, spec):
        seen.append(spec["n"])
        patch.status["n"] = spec["n"]

    op = webapps(reconcile, strategy=strategy)
    op.fail("patch", "webapps", "status").delay(5)
    web = op.add("webapps", "shop", spec={"n": 1})
    op.advance(1)
    op.modify(web, {"spec": {"n": 2}})
    op.settle()
    assert seen == [1, 2] and op.get(web).status == {"n": 2}


@pytest.mark.rule("7.6")
@BOTH
def test_external_write_hidden_by_a_relist_still_triggers_a_reconcile(webapps, strategy):
    seen = []

    async def reconcile(patch, spec):
        seen.append(spec["n"])
        patch["metadata"] = {"annotations": {"seen": str(spec["n"])}}  # a separate request, sent before the status
        patch.status["n"] = spec["n"]

    op = webapps(reconcile, strategy=strategy)
    with op.pause("reconcile"):
        web = op.add("webapps", "shop", spec={"n": 1})
        op.drain()
        op.watch("webapps").hold()
        op.modify(web, {"spec": {"n": 2}})
    op.drain()
    op.watch("webapps").expire()
    op.settle()
    assert seen == [1, 2] and op.get(web).status == {"n": 2}


@pytest.mark.rule("7.8")
def test_no_op_write_does_not_suppress_an_external_event(webapps):
    seen = []

    async def reconcile(patch, body):
        seen.append(dict(body["data"]))
        patch.setdefault("data", {})["ready"] = "yes"

    op = webapps(reconcile, resource=("v1", "configmaps"))
    op.fail("patch", "configmaps").delay(5)
    with op.pause("reconcile"):
        config = op.add("configmaps", "shop", data={"n": "1"})
        op.drain()
    op.advance(1)
    op.modify(config, {"data": {"n": "2", "ready": "yes"}})
    op.settle()
    assert seen == [{"n": "1"}, {"n": "2", "ready": "yes"}]


def test_no_op_merge_patch_is_not_sent(webapps):

    async def reconcile(patch, cluster, name):
        patch.status["phase"] = "Ready"
        patch.status["gone"] = None
        await cluster.patch("webapps", name, None, {"metadata": {"labels": {"a": "b"}}})
        await cluster.patch_status("webapps", name, None, {"phase": "Ready"})

    op = webapps(reconcile)
    op.add("webapps", "shop", labels={"a": "b"}, status={"phase": "Ready"})
    op.settle()
    assert not op.writes() and len(op.skipped_writes()) == 3


def test_skipped_write_returns_the_cached_body(webapps):
    answers = []

    async def reconcile(cluster, name):
        answers.append(await cluster.patch("webapps", name, None, {"spec": {"n": 1}}))

    op = webapps(reconcile)
    op.add("webapps", "shop", spec={"n": 1})
    op.settle()
    assert answers[0].spec == {"n": 1} and not op.writes()


def test_next_reconcile_sees_the_write_response(webapps):
    seen = []

    async def reconcile(patch, status, requeue):
        seen.append(status.get("runs", 0))
        patch.status["runs"] = status.get("runs", 0) + 1
        if len(seen) < 3:
            requeue()

    op = webapps(reconcile)
    op.drain()
    web = op.add("webapps", "shop")
    op.drain()
    op.settle()
    assert seen == [0, 1, 2] and op.get(web).status == {"runs": 3}


@pytest.mark.parametrize("sent, skipped", [(True, False), (False, True)], ids=["sent", "skipped"])
def test_writes_appear_in_the_decision_log(webapps, sent, skipped):

    async def reconcile(patch):
        patch.status["phase"] = "Ready"

    op = webapps(reconcile)
    web = op.add("webapps", "shop", **({} if sent else {"status": {"phase": "Ready"}}))
    op.settle()
    (write,) = [one for one in op.explain(web) if one["what"] == "write"]
    assert (write["sent"], write["subresource"], bool(write["why"])) == (sent, "status", skipped)


@pytest.mark.rule("11.3")
def test_write_after_leadership_loss_is_rejected(webapps):
    errors = []

    def reconcile(cluster, name):
        cluster.get("webapps", name)
        try:
            cluster.patch("webapps", name, None, {"spec": {"n": 2}})
        except opkit.Forbidden as error:
            errors.append(error)

    op = webapps(reconcile)
    op.fail("get", "webapps").delay(10)
    op.add("webapps", "shop", spec={"n": 1})
    op.advance(5)
    op.lose_leadership()
    op.advance(10)
    assert len(errors) == 1 and op.get("webapps", "shop").spec == {"n": 1}


def test_no_op_patch_with_a_current_version_does_not_suppress_an_external_event(webapps):
    labels = []

    async def reconcile(cluster, name, meta):
        labels.append(dict(meta.labels))
        if len(labels) == 1:
            version = (await cluster.get("webapps", name)).metadata["resourceVersion"]
            patch = {"metadata": {"resourceVersion": version, "labels": {"a": "b"}}}
            await cluster.patch("webapps", name, None, patch)

    op = webapps(reconcile, strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    op.drain()
    with op.pause("reconcile"):
        web = op.add("webapps", "shop")
        op.drain()
        op.watch("webapps").hold()
        op.modify(web, {"metadata": {"labels": {"a": "b"}}})
    op.drain()
    op.watch("webapps").release()
    op.settle()
    assert labels == [{}, {"a": "b"}]


@pytest.mark.rule("7.8")
def test_no_op_apply_does_not_suppress_an_external_event(webapps):
    seen = []

    async def reconcile(cluster, name, body, meta):
        seen.append(meta.annotations.get("by"))
        await cluster.apply(
            {"apiVersion": body["apiVersion"], "kind": body["kind"], "metadata": {"name": name, "labels": {"a": "b"}}}
        )

    op = webapps(reconcile, strategy=ReconcileStrategy.BY_RESOURCE_VERSION)
    web = op.add("webapps", "shop")
    op.settle()
    with op.pause("reconcile"):
        op.modify(web, {"metadata": {"annotations": {"by": "somebody"}}})
        op.drain()
        op.watch("webapps").hold()
        op.modify(web, {"metadata": {"annotations": None}})
        version = op.get(web)["metadata"]["resourceVersion"]
    op.drain()
    assert len(op.writes()) == 2 and op.get(web)["metadata"]["resourceVersion"] == version
    op.watch("webapps").release()
    op.settle()
    assert seen == [None, "somebody", None]
