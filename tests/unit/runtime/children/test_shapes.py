"""Test that deciding once for children of the same shape saves work, and never changes a result."""

import asyncio
import copy
import random

import pytest

import opkit
from opkit._apiserver.writes.options import Options
from opkit._runtime.apply import apply_comparison
from opkit._runtime.children import comparer, writes
from opkit.testing import FakeEventInjector
from tests.support.sizes import seeds
from tests.support.work import count_calls

APPS = "apps.v1.example.com"
OWNS = ["configmaps", "secrets", "deployments.apps", "gadgets.v1.example.com"]
NAMES = ["a", "b", "c"]


def manifest(kind, name, **content):
    version = {"Deployment": "apps/v1", "Gadget": "example.com/v1"}.get(kind, "v1")
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **content}


def deployment(name, pod=None, **container):
    spec = {"containers": [{"name": "web", "image": "web:1", **container}], **(pod or {})}
    template = {"metadata": {"labels": {"app": name}}, "spec": spec}
    return manifest("Deployment", name, spec={"selector": {"matchLabels": {"app": name}}, "template": template})


def env(*names):
    return [{"name": name, "value": "1"} for name in names]


def without_shapes(patch):
    """Leave every apply to the full comparison, and let that remember nothing."""
    patch.setattr(comparer, "compare_unmarked", lambda *_: None)
    patch.setattr(apply_comparison, "_digest", lambda *_: None)


CHOICES = {
    "image": ["web:1", "web:latest"],
    "imagePullPolicy": [None, "", "Always", "IfNotPresent"],
    "env": [env("A", "B"), env("B", "A"), env("A"), [], None],
    "resources": [{}, {"limits": None}, *({"limits": {"cpu": cpu}} for cpu in (0.5, "500m", 1))],
    "stdin": [None, False, True],
    "pod": [{}, {"nodeSelector": {"a": "1"}}, {"nodeSelector": {"a": "1", "b": "2"}}, {"securityContext": {}}],
    "data": [{"a": "1"}, {"a": "2"}, {"a": "1", "b": None}, {"a": "1", "b": ""}, {}],
    "value": [1, True, 1.5, "1", None, [1], [True], {}, {"a": 1}],
    "meta": [
        *({}, {"labels": {}}, {"labels": None}, {"labels": {"a": "1"}}, {"annotations": {"a": "1"}}),
        *({"labels": {"opkit/group": "x"}}, {"annotations": {"opkit/keep": "true"}}, {"namespace": "other"}),
    ],
    "wrap": [dict, dict, opkit.retain],
    "group": [None, "data"],
    "adopt": [None, True, False],
    "verb": ["sync", "sync", "apply"],
    "count": [4, 4, 3],
}

EDITS = [
    {"labels": {"a": "2"}},
    {"labels": {"seen": "yes"}},
    {"labels": {"opkit/group": "data"}},
    {"labels": {"opkit/installation": "other"}},
    {"labels": {"opkit/owner": None}},
    {"annotations": {"opkit/keep": "true"}},
    {"annotations": {"opkit/origin": "other"}},
    {"annotations": {"opkit/owner-kind": None}},
    {"ownerReferences": None},
]


def children_of(name, chosen):
    container = {key: chosen[key] for key in ("image", "imagePullPolicy", "env", "resources", "stdin")}
    children = [
        deployment(name, chosen["pod"], **container),
        manifest("Gadget", name, spec={"value": chosen["value"]}),
        manifest("Secret", name, stringData=chosen["data"]),
        manifest("ConfigMap", name, data=chosen["data"]),
    ]
    for child in children:
        child["metadata"].update(chosen["meta"])
    return copy.deepcopy(children[: chosen["count"]])


def target_of(child):
    return child["kind"].lower() + "s", child["metadata"]["name"]


def share(op, child, manager, with_owner):
    """Apply a child's fields as another manager. Only one that also sets the owner can be a former one."""
    meta = {"name": child["metadata"]["name"]}
    if with_owner:
        meta["ownerReferences"] = op.get(*target_of(child)).meta.get("ownerReferences", [])
    options = Options(manager=manager, force=True)
    op.store.apply(op.store.endpoint_of(child), meta["name"], "default", {**child, "metadata": meta}, options)


def edit(op, child, meta, keeps_managers):
    """Change a child's metadata. Admission and some backup tools change a value, but not who owns it."""
    stored = op.store.get(op.store.endpoint_of(child), child["metadata"]["name"], "default").body()
    op.modify(target_of(child), {"metadata": meta})
    if keeps_managers:
        op.modify(target_of(child), {"metadata": {"managedFields": stored["metadata"]["managedFields"]}})


INTERFERENCES = [
    *((share, manager, with_owner) for manager in ("helm", "shapes/former") for with_owner in (False, True)),
    *((edit, meta, keeps_managers) for meta in EDITS for keeps_managers in (False, True)),
]


def history(seed):
    """Return the writes, skipped writes and results of an operator whose manifests and children change at random."""
    rng = random.Random(seed)
    common = {key: rng.choice(values) for key, values in CHOICES.items()} | {"meta": {}}
    chosen = {name: dict(common) for name in NAMES}
    results = []
    registry = opkit.Registry()

    @opkit.reconcile(APPS, owns=OWNS, cross_namespace=seed % 3 == 0, registry=registry)
    async def reconcile(name, body, cluster):
        own = chosen[name]
        children = children_of(name, own)
        try:
            if own["verb"] == "sync":
                results.append(await cluster.sync(map(own["wrap"], children), group=own["group"], adopt=own["adopt"]))
            else:
                results.append([await cluster.apply(child, body, True, adopt=own["adopt"]) for child in children])
        except (opkit.ApiError, ValueError) as error:
            results.append(str(error))

    settings = opkit.Settings()
    if seed % 5 < 2:  # only an operator with the default name records its installation
        settings.name = "shapes"
    with FakeEventInjector(registry, settings=settings, installation="ours" if seed % 4 else None) as op:
        op.add("namespaces", "other")
        apps = [op.add("apps", name) for name in NAMES]
        op.drain()
        op.trigger(apps[0])
        # First one change at a time, because any other difference would hide a missing check.
        for interfere, *arguments in rng.sample(INTERFERENCES, len(INTERFERENCES)):
            child = rng.choice(children_of(NAMES[0], common))
            interfere(op, child, *arguments)
            op.trigger(apps[0])
            op.delete(target_of(child))
            op.trigger(apps[0])
        for interfere, *arguments in rng.sample(INTERFERENCES, 15):
            names = rng.sample(NAMES, rng.randint(1, 3))
            key = rng.choice(list(CHOICES))
            value = rng.choice(CHOICES[key])
            for name in names:
                chosen[name][key] = value
            if rng.random() < 0.5:
                child = rng.choice(children_of(names[0], chosen[names[0]]))
                if op.exists(target_of(child)):
                    interfere(op, child, *arguments)
            for app in apps:
                op.trigger(app)
        return [
            [(write.verb, write.name, write.body) for write in part] for part in (op.writes(), op.skipped_writes())
        ], results


@pytest.mark.rule("7.25")
@pytest.mark.parametrize("seed", seeds(40))
@pytest.mark.full(keep=2)
def test_shapes_skip_exactly_what_the_full_comparison_skips(seed, monkeypatch, mocker):
    skip = mocker.spy(writes, "skip")
    with_shapes = history(seed)
    assert skip.called
    without_shapes(monkeypatch)
    assert with_shapes == history(seed)


@pytest.fixture
def syncing(registry, event_injector):
    """Return a function that starts a converged operator, which syncs what `children` returns for an App's name."""

    def start(children, names=NAMES, owns=OWNS, **options):
        @opkit.reconcile(APPS, owns=owns, registry=registry)
        async def reconcile(name, cluster):
            await cluster.sync(children(name), **options)

        op = event_injector(registry)
        for name in names:
            op.add("apps", name)
            op.drain()
            op.trigger(("apps", name))
        return op

    return start


def typed_config(name):
    client = pytest.importorskip("kubernetes.client")
    return client.V1ConfigMap(metadata=client.V1ObjectMeta(name=name), data={"name": name})


@pytest.mark.parametrize(
    ("child", "group"),
    [
        pytest.param(deployment, None, id="plain"),
        pytest.param(deployment, "servers", id="group"),
        pytest.param(lambda name: deployment(name, command=None), None, id="None"),
        pytest.param(lambda name: deployment(name, resources={"limits": {"cpu": 0.5}}), None, id="quantity"),
        pytest.param(lambda name: opkit.retain(deployment(name)), None, id="retained"),
        pytest.param(lambda name: manifest("Secret", name, stringData={"name": name}), None, id="stringData"),
        pytest.param(typed_config, None, id="model"),
    ],
)
@pytest.mark.full(keep=2)
def test_a_known_shape_halves_the_work(syncing, monkeypatch, child, group):
    children = [None, *(child(f"c{number}") for number in range(20))]
    op = syncing(lambda name: children, ["a"], group=group)
    _, calls = count_calls(lambda: op.trigger(("apps", "a")))
    without_shapes(monkeypatch)
    _, full_calls = count_calls(lambda: op.trigger(("apps", "a")))
    assert calls < 0.5 * full_calls
    assert len(op.writes()) == 20


@pytest.mark.parametrize(
    ("converged", "before", "after"),
    [
        (
            {"imagePullPolicy": ""},
            {"image": "web:latest", "imagePullPolicy": "IfNotPresent"},
            {"image": "web:latest", "imagePullPolicy": ""},
        ),
        tuple({"resources": {"limits": {"cpu": cpu}}} for cpu in (0.5, "500m", 0.6)),
    ],
)
def test_the_normal_form_of_one_child_does_not_hide_a_change_of_another(syncing, converged, before, after):
    containers = {"a": converged, "b": before}
    op = syncing(lambda name: [deployment(name, **containers[name])], containers)
    containers["b"] = after
    op.trigger(("apps", "b"))
    assert op.get("deployments", "b").meta["generation"] == 2


def test_a_child_that_changes_while_an_earlier_one_is_written_is_applied_as_it_was_listed(registry, event_injector):
    @opkit.reconcile(APPS, owns=OWNS, registry=registry)
    async def reconcile(spec, cluster):
        second = manifest("ConfigMap", "second", data={"a": "listed"})
        asyncio.get_running_loop().call_later(1, second["data"].clear)
        _, stored = await cluster.sync([deployment("first", **spec), second])
        assert stored["data"] == {"a": "listed"}
        results.append(op.get("configmaps", "second")["data"])

    results = []
    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    op.fail("apply", "deployments").delay(10)
    op.modify(app, {"spec": {"image": "web:2"}})
    op.advance(5)
    op.modify(("configmaps", "second"), {"data": {"a": "edited"}})
    op.advance(6)
    assert results == [{"a": "listed"}] * 3


@pytest.mark.parametrize("verb", ["sync", "apply"])
@pytest.mark.parametrize("unset", [{}, {"command": None}])
def test_a_changed_child_is_compared_once(registry, event_injector, mocker, verb, unset):
    @opkit.reconcile(APPS, owns=OWNS, registry=registry)
    async def reconcile(body, cluster):
        child = deployment("web", **body.spec, **unset)
        await (cluster.sync([child]) if verb == "sync" else cluster.apply(child, body))

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.drain()
    op.trigger(app)
    compare = mocker.spy(apply_comparison.KindModel, "is_no_op")
    op.modify(app, {"spec": {"image": "web:2"}})
    op.drain()
    assert op.get("deployments", "web").meta["generation"] == 2
    assert compare.call_count == 1


def test_a_child_is_not_compared_again_after_a_change_of_its_status(syncing, mocker):
    op = syncing(lambda name: [deployment(name)], ["a"])
    compare = mocker.spy(apply_comparison.KindModel, "is_no_op")
    calls = len(op.calls())
    op.modify_status(("deployments", "a"), {"replicas": 1})
    op.drain()
    assert len(op.calls()) == calls + 1
    assert not compare.called and len(op.writes()) == 1


@pytest.mark.parametrize("wanted", [1, True, 1.5])
@pytest.mark.parametrize("changed", ["manifest", "child"])
def test_a_verdict_ends_with_a_change_of_either_side(syncing, changed, wanted):
    spec = {"value": wanted if changed == "child" else "1"}
    op = syncing(lambda name: [manifest("Gadget", name, spec=spec)], ["a"])
    if changed == "manifest":
        spec["value"] = wanted
        op.trigger(("apps", "a"))
    else:
        # As admission can, change the value but not who owns it.
        child = manifest("Gadget", "a")
        stored = op.store.get(op.store.endpoint_of(child), "a", "default").body()
        op.modify(("gadgets", "a"), {"spec": {"value": "1"}})
        op.modify(("gadgets", "a"), {"metadata": {"managedFields": stored["metadata"]["managedFields"]}})
        op.drain()
    assert repr(op.get("gadgets", "a").spec["value"]) == repr(wanted)


def test_the_memory_of_shapes_is_bounded(syncing, monkeypatch, mocker):
    monkeypatch.setattr(apply_comparison, "_SHAPES_SIZE", 3000)
    monkeypatch.setattr(apply_comparison, "_NORMAL_FORMS", 3)
    compare = mocker.spy(apply_comparison.KindModel, "is_no_op")
    names = [f"app{number}" for number in range(10)]
    op = syncing(lambda name: [deployment(name, env=env(name), stdin=False)], names)
    op.trigger(("apps", names[0]))
    model = compare.call_args.args[0]
    assert 0 < len(model.shapes) < len(names) and len(model._normal_forms) == 3
    assert len(op.writes()) == len(names)


def test_a_skipped_write_shares_nothing_with_the_cache(syncing):
    op = syncing(lambda name: [deployment(name)], ["a"])
    op.skipped_writes()[-1].body["metadata"]["ownerReferences"][0]["uid"] = "edited"
    op.trigger(("apps", "a"))
    assert len(op.writes()) == 1


def test_a_run_with_nothing_to_prune_ends_a_series_of_postponements(registry, event_injector):
    @opkit.reconcile(APPS, owns=OWNS, registry=registry)
    async def reconcile(status, cluster):
        await asyncio.sleep(2)
        await cluster.sync([deployment("first"), None if status.get("idle") else deployment("second")])

    op = event_injector(registry)
    app = op.add("apps", "a")
    op.advance(10)
    for number in range(8):
        op.modify_status(app, {"idle": True})
        op.modify(app, {"spec": {"number": number}})
        op.advance(1)
        op.modify_status(app, {"idle": False})
        op.advance(40)
    assert [write.verb for write in op.writes()] == ["apply", "apply"]


def test_a_child_keeps_its_namespace_after_its_kind_has_become_namespaced(registry, event_injector):
    @opkit.reconcile(APPS, owns=OWNS, cross_namespace=True, registry=registry)
    async def reconcile(spec, cluster):
        gadget = {**manifest("Gadget", "g"), "metadata": {"name": "g", "namespace": "other"}}
        await cluster.sync([gadget] if spec["wanted"] else [])

    op = event_injector(registry)
    op.add("namespaces", "other")
    app = op.add("apps", "a", spec={"wanted": False})
    op.drain()
    crd = ("customresourcedefinitions", "gadgets.example.com")
    definition = dict(op.get(crd).spec)
    for scope in ("Cluster", "Namespaced"):
        op.delete(crd)
        op.advance(100)
        op.add(*crd, spec={**definition, "scope": scope})
        op.advance(400)
        for wanted in (True, False):
            op.modify(app, {"spec": {"wanted": wanted}})
            op.advance(30)
    assert {write.namespace for write in op.writes() if write.name == "g"} == {None, "other"}
