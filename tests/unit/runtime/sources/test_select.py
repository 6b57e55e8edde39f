"""Test references by label selector."""

import random
import types

import pytest

import opkit
from opkit._core.api.selector import LabelSelector
from tests.support.sizes import seeds
from tests.unit.leaderelection.operators.test_ring import sharded
from tests.unit.runtime.sources.test_references import APPS, relabel, seen, triggered_by
from tests.unit.sharedqueue.group import Group

PUBLIC = {"selector": "n", "namespace_selector": "public"}


def declare(registry, resource="secrets", **options):
    """Declare a controller that follows `spec.refs`: names, and arguments of `select`."""

    @opkit.references(resource, of=APPS, registry=registry, **options)
    def secrets(spec):
        return tuple(ref if isinstance(ref, str) else opkit.select(**{"selector": None, **ref}) for ref in spec["refs"])

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(secondary, patch):
        patch.status["seen"] = [f"{body.namespace}/{body.name}={body.labels.get('n')}" for body in secondary(resource)]

    return registry


@pytest.fixture
def reader(registry):
    return declare(registry, namespace_selectors=True)


def add_app(op, *refs, name="a"):
    return op.add("apps", name, spec={"refs": list(refs)})


def add_teams(op):
    op.add("namespaces", "red", labels={"public": "yes"})
    op.add("namespaces", "blue")
    for namespace in ("default", "red", "blue"):
        op.add("secrets", "x", namespace=namespace, labels={"n": "1"})


def publish(op, namespace, value):
    op.modify(("namespaces", namespace), {"metadata": {"labels": {"public": value}}})


@pytest.mark.parametrize("metadata_only", [False, True])
def test_a_match_triggers_when_it_appears_changes_leaves_or_is_deleted(event_injector, registry, metadata_only):
    op = event_injector(declare(registry, opkit.watch("secrets", metadata_only=metadata_only)))
    add_app(op, {"selector": "n=1"})
    add_app(op, {"selector": "n=2"}, name="b")
    assert triggered_by(op, lambda: op.add("secrets", "x", labels={"n": "1"})) == ["a"]
    assert triggered_by(op, lambda: op.modify(("secrets", "x"), {"stringData": {"k": "v"}})) == ["a"]
    assert triggered_by(op, lambda: op.add("secrets", "other", labels={"n": "3"})) == []
    assert triggered_by(op, lambda: op.add("secrets", "y", namespace="kube-public", labels={"n": "1"})) == []
    assert triggered_by(op, lambda: relabel(op, "x", 2)) == ["a", "b"]
    assert (seen(op), seen(op, "b")) == ([], ["default/x=2"])
    assert triggered_by(op, lambda: op.delete(("secrets", "x"))) == ["b"]
    assert seen(op, "b") == []


@pytest.mark.parametrize(
    ("refs", "namespaces"),
    [
        ([{"selector": {}}], ["default"]),
        ([{"selector": ""}, "x"], ["default"]),
        ([{"all_namespaces": True}], []),
        ([{"selector": "!other", "namespace": "red"}], ["red"]),
        ([{"selector": "n>0", "all_namespaces": True}], ["blue", "default", "red"]),
        ([{"selector": "n", "namespace_selector": {}}], ["blue", "default", "red"]),
        ([PUBLIC, "x"], ["default", "red"]),
    ],
)
def test_the_matches_come_from_the_cache(event_injector, reader, refs, namespaces):
    op = event_injector(reader)
    add_teams(op)
    op.settle()
    for resource in ("secrets", "namespaces"):
        op.fail("list", resource).times(100, 500)
    add_app(op, *refs)
    op.drain()
    assert seen(op) == [f"{namespace}/x=1" for namespace in namespaces]


def test_a_namespace_triggers_only_when_it_starts_or_stops_matching(event_injector, reader):
    op = event_injector(reader)
    add_teams(op)
    add_app(op, PUBLIC, {"selector": "n=9", "namespace_selector": {}})
    add_app(op, {"selector": "n"}, name="b")
    assert triggered_by(op, lambda: relabel(op, "x", 2, "blue")) == []
    assert triggered_by(op, lambda: publish(op, "blue", "yes")) == ["a"]
    assert triggered_by(op, lambda: publish(op, "blue", "still")) == []
    assert triggered_by(op, lambda: publish(op, "red", None)) == ["a"]
    assert seen(op) == ["blue/x=2"]


def test_a_match_may_arrive_before_its_namespace(event_injector, reader):
    op = event_injector(reader)
    add_app(op, PUBLIC)
    op.settle()
    op.watch("namespaces").hold()
    add_teams(op)
    op.drain()
    op.watch("namespaces").release()
    op.drain()
    assert seen(op) == ["red/x=1"]


@pytest.mark.parametrize("resource", ["secrets", "namespaces"])
def test_a_failed_list_is_not_an_empty_result(event_injector, reader, resource):
    op = event_injector(reader)
    add_teams(op)
    add_app(op, PUBLIC)
    op.settle()
    op.fail("list", resource).times(3, 403)
    op.restart()
    op.advance(60)
    assert {type(call.error) for call in op.calls() if call.error} == {opkit.NotSynced}
    assert len(op.writes()) == 1 and op.calls()[-1].outcome == "success"


def test_a_forbidden_namespace_fails_only_the_object_that_names_it(event_injector, reader, mocker):
    op = event_injector(reader, namespaces=["default", "red", "blue"])
    add_teams(op)
    list_objects = op.store.list

    def list_unless_forbidden(endpoint, selection, *arguments, **options):
        if selection.namespace == "blue":
            raise opkit.Forbidden("forbidden", status=403)
        return list_objects(endpoint, selection, *arguments, **options)

    mocker.patch.object(op.store, "list", list_unless_forbidden)
    op.restart()
    add_app(op, PUBLIC)
    add_app(op, {"selector": "n", "all_namespaces": True}, name="b")
    add_app(op, PUBLIC, {"selector": "n", "namespace": "blue"}, name="c")
    op.advance(60)
    assert (seen(op), seen(op, "b")) == (["red/x=1"], ["default/x=1", "red/x=1"])
    assert {call.name for call in op.calls() if isinstance(call.error, opkit.NotSynced)} == {"c"}


@pytest.mark.parametrize(
    ("ref", "options", "cause"),
    [
        ({"selector": "n in 1"}, {}, "expected '('"),
        ({"selector": {"matchExpressions": [{"key": "n", "operator": "Is"}]}}, {}, "'Is' is not one of In"),
        ({"selector": {"matchLabel": {"n": "1"}}}, {}, "'matchLabel' must be a string"),
        ({"selector": {"matchExpressions": [{"key": "n", "operator": "Exists", "values": ["1"]}]}}, {}, "no values"),
        ({"selector": {"matchLabels": ""}}, {}, "matchLabels must map"),
        ({"selector": []}, {}, "must be a string in Kubernetes' syntax"),
        ({"selector": "n", "namespace": "../a"}, {}, "the name of one namespace"),
        ({"selector": "n", "all_namespaces": "false"}, {}, "True or False"),
        ({"selector": "n", "namespace": "a", "all_namespaces": True}, {}, "only one of"),
        ({"selector": "n", "namespace_selector": "="}, {}, "invalid namespace selector"),
        (PUBLIC, {}, "add namespace_selectors=True"),
        (PUBLIC, {"resource": "nodes", "namespace_selectors": True}, "are cluster-scoped"),
        ({"selector": "n"}, {"protect": True}, "protect=True can't be combined"),
    ],
)
@pytest.mark.full(keep=3)
def test_a_mistake_fails_only_its_object(event_injector, registry, ref, options, cause):
    op = event_injector(declare(registry, **options))
    add_app(op, ref)
    add_app(op, "x", name="b")
    op.advance(10)
    errors = {call.name: call.error for call in op.calls()}
    assert cause in str(errors["a"]) and errors["b"] is None


@pytest.mark.parametrize("selector", [{"n": "1"}, types.SimpleNamespace(match_labels={"n": "1"})])
def test_the_error_for_a_bare_selector_names_select(event_injector, registry, selector):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: selector)
    opkit.reconcile(*APPS, registry=registry)(lambda secondary: secondary("secrets"))
    op = event_injector(registry)
    add_app(op)
    op.advance(1)
    assert "wrap a label selector in opkit.select()" in str(op.calls()[0].error)


def test_namespace_selectors_cannot_protect(registry):
    with pytest.raises(opkit.RegistrationError, match="only named objects can be protected"):
        declare(registry, protect=True, namespace_selectors=True).compile()


def test_cluster_scoped_objects_are_selected_without_a_namespace(event_injector, registry):
    op = event_injector(declare(registry, "nodes"))
    add_app(op, {"selector": "n"})
    assert triggered_by(op, lambda: op.add("nodes", "x", labels={"n": "1"})) == ["a"]
    assert seen(op) == ["None/x=1"]


def test_a_cluster_scoped_object_must_say_where_to_select(event_injector, registry):
    opkit.references("secrets", of="nodes", registry=registry)(lambda: opkit.select("n"))

    @opkit.reconcile("nodes", registry=registry)
    async def reconcile(secondary):
        secondary("secrets")

    op = event_injector(registry)
    op.add("nodes", "x")
    op.advance(1)
    assert "or all_namespaces=True" in str(op.calls()[0].error)


def test_a_handler_reads_its_own_writes(event_injector, registry):
    opkit.references("secrets", of=APPS, registry=registry)(lambda: opkit.select("n=1"))

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(cluster, secondary, patch):
        await cluster.patch("secrets", "x", None, {"metadata": {"labels": {"n": "2"}}})
        await cluster.patch("secrets", "y", None, {"metadata": {"labels": {"n": "1"}}})
        patch.status["seen"] = [secret.name for secret in secondary("secrets")]

    op = event_injector(registry)
    op.add("secrets", "x", labels={"n": "1"})
    op.add("secrets", "y")
    op.settle()
    op.watch("secrets").hold()
    add_app(op)
    op.drain()
    assert seen(op) == ["y"]


def test_a_source_tells_two_functions_apart(event_injector, registry):
    selected = opkit.references("secrets", of=APPS, registry=registry)(lambda: opkit.select("n"))
    mapped = opkit.secondary("secrets", of=APPS, registry=registry)(lambda labels: labels.get("app"))

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(secondary, patch):
        results = [secondary("secrets", source=source) for source in (selected, mapped, None)]
        patch.status["seen"] = [[secret.name for secret in result] for result in results]
        with pytest.raises(LookupError, match="must be the function itself"):
            secondary("secrets", source="selected")

    op = event_injector(registry)
    op.add("secrets", "x", labels={"n": "1"})
    op.add("secrets", "y", labels={"app": "a"})
    add_app(op)
    op.settle()
    assert seen(op) == [["x"], ["y"], ["x", "y"]]


def test_a_chain_continues_from_the_matches(event_injector, registry):
    opkit.references("configmaps", of=APPS, registry=registry)(lambda: opkit.select("n"))
    opkit.references("secrets", of="configmaps", protect=True, registry=registry)(lambda: "x")
    wide = opkit.references("secrets", of="configmaps", namespace_selectors=True, registry=registry)
    wide(lambda: opkit.select(**PUBLIC))

    @opkit.reconcile(*APPS, registry=registry)
    async def reconcile(secondary, patch):
        patch.status["seen"] = [[body.namespace, "finalizers" in body.metadata] for body in secondary("secrets")]

    op = event_injector(registry)
    add_teams(op)
    op.add("configmaps", "middle", labels={"n": "1"})
    add_app(op)
    assert triggered_by(op, lambda: publish(op, "blue", "yes")) == ["a"]
    assert seen(op) == [["blue", False], ["default", True], ["red", False]]


@pytest.mark.parametrize("role", ["watch", "all"])
def test_shared_queue(reader, role):
    with Group(reader, role=role) as group:
        group.start("worker")
        add_teams(group)
        add_app(group, PUBLIC, {"selector": "n"})
        group.advance(10)
        assert seen(group) == ["default/x=1", "red/x=1"]
        publish(group, "blue", "yes")
        relabel(group, "x", 2, "red")
        group.advance(10)
        assert seen(group) == ["blue/x=1", "default/x=1", "red/x=2"]


def test_shards_keep_the_matches_through_a_handover(replicas, reader):
    group = replicas(reader, n=2, settings=sharded())
    add_teams(group)
    apps = [add_app(group, PUBLIC, name=f"a{number}").name for number in range(6)]
    group.advance(60)
    group[0].kill()
    group.advance(60)
    publish(group, "blue", "yes")
    group.advance(10)
    assert [seen(group, app) for app in apps] == [["blue/x=1", "red/x=1"]] * len(apps)


def test_the_work_for_a_change_is_independent_of_other_objects_and_selectors(event_injector, reader, mocker):
    op = event_injector(reader)
    comparisons = mocker.spy(LabelSelector, "matches")
    counts = []
    for numbers in (range(10), range(10, 100)):
        for number in numbers:
            op.add("secrets", f"x{number}", labels={"app": "shop", "n": str(number)})
            add_app(op, {"selector": f"app=shop,n={number}"}, name=f"a{number}")
        op.settle()
        comparisons.reset_mock()
        relabel(op, f"x{numbers[-1]}", numbers[-2])
        op.settle()
        op.modify(("apps", f"a{numbers[-1]}"), {"spec": {"refs": [{"selector": f"n={numbers[-3]}"}]}})
        op.settle()
        counts.append(comparisons.call_count)
    assert 0 < counts[1] < 2 * counts[0]  # with ten times as many


VALUES = {"": "012", "n": "012", "!n": "", "n=0": "0", "n!=0": "12", "n in (1,2)": "12", "n<2,n!=0": "1"}
"""The values of the label `n` that each selector matches."""
NAMESPACES = ("blue", "default", "red")


def random_ref(rng):
    scopes = [{}, {"namespace": "red"}, {"all_namespaces": True}, {"namespace_selector": "public"}]
    return {"selector": rng.choice(list(VALUES)), **rng.choice([*scopes, {"namespace_selector": "!public"}])}


def is_selected(op, ref, secret):
    if secret.labels["n"] not in VALUES[ref["selector"]]:
        return False
    if "namespace_selector" in ref:
        return ("public" in op.get("namespaces", secret.namespace).labels) == (ref["namespace_selector"] == "public")
    return "all_namespaces" in ref or secret.namespace == ref.get("namespace", "default")


def change_something(op, rng):
    namespace = rng.choice(NAMESPACES)
    name = rng.choice("xy")
    match rng.choice(["app", "namespace", "label", "label", "delete"]):
        case "app":
            op.modify(("apps", rng.choice("abc")), {"spec": {"refs": [random_ref(rng), random_ref(rng)]}})
        case "namespace":
            publish(op, namespace, rng.choice(["yes", None]))
        case _ if not op.exists("secrets", name, namespace):
            op.add("secrets", name, namespace=namespace, labels={"n": rng.choice("012")})
        case "label":
            relabel(op, name, rng.choice("012"), namespace)
        case "delete":
            op.delete(("secrets", name, namespace))


@pytest.mark.parametrize("seed", seeds(5))
@pytest.mark.usefixtures("either_cache")
@pytest.mark.full(keep=2)
def test_every_object_ends_with_its_current_matches(event_injector, reader, seed):
    rng = random.Random(seed)
    op = event_injector(reader, **rng.choice([{}, {"namespaces": NAMESPACES}]))
    add_teams(op)
    for name in "abc":
        add_app(op, random_ref(rng), name=name)
    for _ in range(10):
        late = op.watch(rng.choice(["secrets", "namespaces", "apps"]))
        interrupt, resume = rng.choice([(late.hold, late.release), (late.silence, late.expire)])
        interrupt()
        for _ in range(rng.randint(1, 5)):
            change_something(op, rng)
            op.advance(rng.choice([0, 1]))
        resume()
        op.advance(60)
        for app in op.list("apps"):
            matches = [
                body for body in op.list("secrets") if any(is_selected(op, ref, body) for ref in app.spec["refs"])
            ]
            assert app.status["seen"] == sorted(f"{body.namespace}/{body.name}={body.labels['n']}" for body in matches)
