"""Test secondary resources that are named with `opkit.watch`."""

import asyncio

import pytest

import opkit
from tests.support.internals import ProcessConnection
from tests.unit.runtime.sources.test_references import triggered_by
from tests.unit.sharedqueue.group import Group

APPS = ("example.com", "v1", "apps")
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"

pytestmark = pytest.mark.rule("13.12")


def secret(name="x", data=None, **meta):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, **meta}, "data": data or {"k": "dg=="}}


@pytest.fixture(params=["owns", "mapper", "references"])
def watching(request, registry, event_injector):
    """Return a function that relates the Secrets `x` and `y` to an App, and returns the injector and the last read."""

    def start(watch, make=event_injector):
        seen = []
        if request.param == "mapper":
            opkit.secondary(watch, of=APPS, registry=registry)(lambda: "a")
        elif request.param == "references":
            opkit.references(watch, of=APPS, registry=registry)(lambda: ["x", "y"])

        @opkit.reconcile(*APPS, owns=[watch] if request.param == "owns" else [], registry=registry)
        def reconcile(secondary):
            seen[:] = secondary("secrets")

        op = make(registry)
        app = op.get(op.add("apps", "a"))
        owner = {"apiVersion": app["apiVersion"], "kind": app["kind"], "name": "a", "uid": app.uid}
        return op, seen, lambda name, **more: op.add("secrets", name, metadata={"ownerReferences": [owner]}, **more)

    return start


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("metadata_only", [False, True])
def test_selectors_limit_triggers_and_reads(watching, metadata_only):
    watch = opkit.watch("secrets", label_selector={"app": "db"}, field_selector="type=a/b", metadata_only=metadata_only)
    op, seen, add = watching(watch)
    assert triggered_by(op, lambda: add("y", labels={"app": "db"})) == []
    assert triggered_by(op, lambda: add("x", type="a/b")) == []
    assert op._process.operator._internals.resource("secrets").count() == 0
    for label, names in [("db", ["x"]), (None, [])]:
        change = {"metadata": {"labels": {"app": label}}}
        assert triggered_by(op, lambda change=change: op.modify(("secrets", "x"), change)) == ["a"]
        assert [one.name for one in seen] == names


def test_metadata_only_caches_no_data_but_sees_every_change(watching):
    op, seen, add = watching(opkit.watch(("v1", "secrets"), metadata_only=True))
    add("x", data={"k": "dg=="}, annotations={LAST_APPLIED: "dg==", "kept": "yes"})
    assert triggered_by(op, lambda: op.modify(("secrets", "x"), {"data": {"k": "dw=="}})) == ["a"]
    (body,) = seen
    assert (sorted(body), body["kind"], body.annotations) == (
        ["apiVersion", "kind", "metadata"],
        "Secret",
        {"kept": "yes"},
    )


def test_workers_apply_the_same_options(watching):
    op, seen, add = watching(opkit.watch("secrets", label_selector="app=db", metadata_only=True), Group)
    with op:
        op.start("worker")
        add("x", labels={"app": "db"}, data={"k": "dg=="})
        add("y")
        op.advance(10)
        assert [(one.name, "data" in one) for one in seen] == [("x", False)]


def test_writes_do_not_rely_on_a_metadata_only_cache(webapps):
    results = []

    async def reconcile(body, cluster, secondary):
        if not secondary("secrets"):
            results.append(await cluster.apply(secret(), owner=body))
            assert "data" not in secondary("secrets", "x")
        else:
            results.append(await cluster.patch("secrets", "x", None, {"metadata": {"labels": None}}))
            results.append(await cluster.patch("secrets", "x", None, {"data": {"k": None}}))

    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    op.add("webapps", "a")
    op.settle()
    op.restart()
    op.settle()
    assert [one.get("data") for one in results[:3]] == [{"k": "dg=="}, {"k": "dg=="}, None]
    assert {call.outcome for call in op.calls()} == {"success"}


def test_own_writes_to_a_metadata_only_child_cause_no_loop(webapps):
    async def reconcile(cluster, now, memo):
        memo.runs = memo.get("runs", 0) + 1
        await cluster.sync([secret() | {"data": {}, "stringData": {"runs": str(memo.runs)}}])

    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    app = op.add("webapps", "a")
    op.advance(5)
    assert triggered_by(op, lambda: op.modify(app, {"spec": {"n": 1}})) == ["a"]


@pytest.mark.parametrize("change", [{"data": {"other": "dg=="}}, {"metadata": {"labels": {"added": None}}}], ids=str)
def test_a_no_op_write_hides_no_change_of_a_metadata_only_child(webapps, change):
    async def reconcile(cluster):
        await cluster.sync([secret()])

    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    app = op.add("webapps", "a")
    op.advance(5)
    op.modify(("secrets", "x"), {"metadata": {"labels": {"added": "yes"}}})
    op.advance(5)
    op.watch("secrets").hold()
    op.modify(("secrets", "x"), change)
    op.modify(app, {"spec": {"n": 1}})
    assert triggered_by(op, op.watch("secrets").release) == ["a"]


def test_own_writes_respect_the_selector(webapps, caplog):
    seen = []

    async def reconcile(body, cluster, secondary):
        for labels in ({"app": "db"}, {}):
            await cluster.apply(secret(labels=labels), owner=body)
            seen.append(len(secondary("secrets")))

    op = webapps(reconcile, owns=opkit.watch("secrets", label_selector="app=db"))
    op.drain()
    op.watch("secrets").hold()
    op.add("webapps", "a")
    op.drain()
    assert seen == [1, 0]
    assert caplog.text.count("Secret default/x does not match the selector in owns= (labels app=db)") == 1


def test_several_watches_of_one_resource(registry, event_injector):
    owned, seen = opkit.watch("secrets", metadata_only=True), []
    opkit.references(opkit.watch("secrets", label_selector="app=db"), of=APPS, registry=registry)(lambda: "x")

    @opkit.reconcile(*APPS, owns=[owned], registry=registry)
    async def reconcile(cluster, secondary):
        await cluster.sync([secret(labels={"app": "db"}), secret("y")])
        seen[:] = [[(one.name, "data" in one) for one in secondary(name)] for name in ("secrets", owned)]

    op = event_injector(registry)
    op.add("apps", "a")
    for _ in range(2):
        op.settle()
        assert seen == [[("x", True), ("y", False)], [("x", False), ("y", False)]]
        op.restart()


def test_an_object_that_was_missing_from_a_list_can_match_again(watching):
    op, seen, add = watching(opkit.watch("secrets", label_selector="app=db"))
    child = add("x", labels={"app": "db"})
    op.settle()
    op.lose_leadership()
    op.watch("secrets").hold()
    op.modify(child, {"metadata": {"labels": {"app": None}}})
    op.gain_leadership()
    op.advance(1)
    assert seen == []
    op.watch("secrets").release()
    op.modify(child, {"metadata": {"labels": {"app": "db"}}})
    op.settle()
    assert [one.name for one in seen] == ["x"]


def test_a_generated_name_follows_changes_that_overtake_its_response(webapps, monkeypatch):
    create = ProcessConnection.create

    async def slow(*args, **options):
        response = await create(*args, **options)
        await asyncio.sleep(1)
        return response

    async def reconcile(body, cluster, secondary, patch):
        if not secondary("secrets"):
            await cluster.create(secret(None, generateName="x-"), owner=body)
        patch.status["n"] = secondary("secrets")[0].labels.get("n")

    monkeypatch.setattr(ProcessConnection, "create", slow)
    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    app = op.add("webapps", "a")
    for n in "12":
        op.advance(0.7)
        op.modify(("secrets", op.list("secrets")[0].name), {"metadata": {"labels": {"n": n}}})
    op.settle()
    assert op.get(app).status == {"n": "2"}


def test_evictions_are_not_remembered_without_bound(webapps, monkeypatch):
    async def reconcile(name, cluster):
        await cluster.create({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}})

    monkeypatch.setattr("opkit._runtime.sources.reader._MAX_STALE", 3)
    op = webapps(reconcile, owns=["pods"])
    for number in range(10):
        op.add("pods", f"p{number}", spec={"containers": [{"name": "c", "image": "i"}]})
        op.add("webapps", f"p{number}")
        op.drain()
    (reader,) = op._process.operator._internals.resource("webapps").controllers[0].secondaries._readers
    assert op.list("pods") == [] and len(reader._stale) <= 4


@pytest.mark.parametrize("verb", ["sync", "apply", "replace"])
def test_a_metadata_only_body_is_not_written_back(webapps, verb):
    async def reconcile(cluster, secondary):
        await cluster.sync([secret()], group="first")
        body = secondary("secrets", "x")
        await getattr(cluster, verb)([body] if verb == "sync" else body)

    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    op.add("webapps", "a")
    op.drain()
    assert "Secret default/x comes from a metadata-only watch" in str(op.calls()[0].error)
    assert op.get("secrets", "x")["data"] == {"k": "dg=="}


def test_a_primary_that_leaves_a_secondary_selector_still_counts_as_terminating(registry, event_injector):
    opkit.reconcile(*APPS, owns=[opkit.watch(*APPS, label_selector="child")], registry=registry)(lambda: None)
    opkit.finalizer(*APPS, name="example.com/wait", registry=registry)(lambda: opkit.success(requeue_after=60))
    op = event_injector(registry)
    app = op.add("apps", "a", labels={"child": ""})
    op.settle()
    op.delete(app)
    op.watch("apps").hold()
    op.modify(app, {"metadata": {"labels": None}})
    op.watch("apps").release()
    op.drain()
    assert list(op._process.operator._internals.resource("apps").terminating) == [app.uid]
