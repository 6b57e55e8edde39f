"""Test secondary resources that are named with `opkit.watch`."""

import pytest

import opkit
from tests.unit.runtime.sources.test_references import triggered_by
from tests.unit.workqueue.backends.group import Group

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


def test_a_no_op_write_hides_no_change_of_a_metadata_only_child(webapps):
    async def reconcile(cluster):
        await cluster.sync([secret()])

    op = webapps(reconcile, owns=opkit.watch("secrets", metadata_only=True))
    app = op.add("webapps", "a")
    op.advance(5)
    op.watch("secrets").hold()
    op.modify(("secrets", "x"), {"data": {"other": "dg=="}})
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
