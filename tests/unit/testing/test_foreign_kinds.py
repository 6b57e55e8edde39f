"""Test classes with `crd=False` against the simulated cluster."""

import inspect
import operator

import pydantic
import pytest

import opkit


class Rule(pydantic.BaseModel):
    name: str
    weight: int = 1


class Spec(pydantic.BaseModel):
    host: str
    mode: str = "ours"
    rules: list[Rule] = []


class Status(pydantic.BaseModel):
    phase: str = "Unknown"
    seen: int | None = None
    rules: list[Rule] = []


GROUP = "gateway.networking.k8s.io"


@pytest.fixture
def registry():
    return opkit.Registry()


def route_class(registry, version="v1", **options):
    @opkit.resource(f"httproutes.{version}.{GROUP}", registry=registry, **{"crd": False, **options})
    class HTTPRoute(opkit.Object):
        spec: Spec
        status: Status | None = None

    return HTTPRoute


@pytest.mark.parametrize("namespaced", [True, False])
def test_a_partial_class_gets_a_permissive_crd(event_injector, registry, namespaced):
    cls = route_class(registry, namespaced=namespaced)

    @opkit.reconcile(cls, registry=registry, health=True)
    def reconcile(patch, conditions):
        conditions.set("Ready", True, "Done")

    op = event_injector(registry)
    route = op.add(cls, "web", spec={"host": "a", "other": 1})
    op.drain()
    stored = op.get(route)
    assert (stored["kind"], stored.spec, bool(stored.namespace)) == ("HTTPRoute", {"host": "a", "other": 1}, namespaced)
    assert opkit.is_ready(stored)
    assert registry.compile().definitions == ()


RULES = [{"name": "a", "filter": "x"}, {"name": "b", "filter": "y"}]
EDITED = [{"name": "a", "filter": "x", "weight": 5}, RULES[1]]


def run_once(event_injector, registry, act, **fields):
    """Call `act` in the first run of a route, and return the injector and the stored route."""
    cls = route_class(registry)
    runs = []

    @opkit.reconcile(cls, registry=registry, owns=[cls])
    async def reconcile(route: cls, patch, cluster):
        if not runs:
            runs.append("started")
            if inspect.isawaitable(result := act(route, patch, cluster)):
                await result
            runs.append("ended")

    op = event_injector(registry)
    route = op.add(cls, "web", **{"spec": {"host": "a"}, **fields})
    op.drain()
    assert runs == ["started", "ended"]
    return op, op.get(route)


def rebuilt(route, **fields):
    return type(route)(metadata={"name": "web"}, **fields)


SPEC_WRITES = {
    "assigned": lambda route, patch, cluster: setattr(patch, "spec", route.spec),
    "item": lambda route, patch, cluster: patch.update(spec=route.spec),
    "list": lambda route, patch, cluster: patch.spec.update(rules=route.spec.rules),
    "patch": lambda route, patch, cluster: cluster.patch(type(route), "web", None, {"spec": route.spec}),
    "replace": lambda route, patch, cluster: cluster.replace({**route.body, "spec": route.spec}),
    "apply": lambda route, patch, cluster: cluster.apply(rebuilt(route, spec=route.spec), force=True),
    "copy": lambda route, patch, cluster: cluster.apply(
        rebuilt(route, spec=route.spec.model_copy(deep=True)), force=True
    ),
}
STATUS_WRITES = {
    "assigned": lambda route, patch, cluster: setattr(patch, "status", route.status),
    "item": lambda route, patch, cluster: patch.update(status=route.status),
    "list": lambda route, patch, cluster: patch.status.update(rules=route.status.rules),
    "edit": lambda route, patch, cluster: setattr(patch.edit_status(Status).rules[0], "weight", 5),
    "patch": lambda route, patch, cluster: cluster.patch_status(type(route), "web", None, route.status),
}


@pytest.mark.parametrize("way", SPEC_WRITES)
def test_a_spec_write_changes_only_the_edit(event_injector, registry, way):
    def act(route, patch, cluster):
        route.spec.rules[0].weight = 5
        return SPEC_WRITES[way](route, patch, cluster)

    _, stored = run_once(event_injector, registry, act, spec={"host": "a", "tls": True, "rules": RULES}, top=1)
    assert (stored.spec, stored["top"]) == ({"host": "a", "tls": True, "rules": EDITED}, 1)


@pytest.mark.parametrize("rejected", [[], [{"name": "c", "weight": "auto"}], [7]], ids=["valid", "field", "item"])
@pytest.mark.parametrize("way", STATUS_WRITES)
@pytest.mark.full(keep=3)
def test_a_status_write_changes_only_the_edit(event_injector, registry, way, rejected):
    def act(route, patch, cluster):
        route.status.rules[0].weight = 5
        return STATUS_WRITES[way](route, patch, cluster)

    others = {"theirs": 1, "seen": "never" if rejected else 1}
    _, stored = run_once(event_injector, registry, act, status={**others, "rules": RULES + rejected})
    assert stored.status == {**others, "rules": EDITED + rejected}


@pytest.mark.parametrize("assign", [setattr, operator.setitem])
def test_a_new_model_patches_only_its_given_fields(event_injector, registry, assign):
    cls = route_class(registry)

    @opkit.reconcile(cls, registry=registry)
    def reconcile(patch):
        assign(patch, "spec", Spec(host="b"))
        assign(patch, "status", Status(seen=1))

    op = event_injector(registry)
    route = op.add(cls, "web", spec={"host": "a", "mode": "theirs"}, status={"rules": RULES})
    op.drain()
    assert op.get(route).spec == {"host": "b", "mode": "theirs"}
    assert op.get(route).status == {"rules": RULES, "seen": 1}


def test_a_new_model_patches_only_its_given_fields_of_an_unread_object(event_injector, registry):
    cls = route_class(registry)

    @opkit.reconcile("gateways.v1.example.com", registry=registry)
    async def reconcile(cluster):
        await cluster.patch(cls, "web", None, {"spec": Spec(host="b")})
        await cluster.patch_status(cls, "web", None, Status(seen=1))

    op = event_injector(registry)
    route = op.add(cls, "web", spec={"host": "a", "mode": "theirs"}, status={"rules": RULES})
    op.add("gateways", "main")
    op.drain()
    assert op.get(route).spec == {"host": "b", "mode": "theirs"}
    assert op.get(route).status == {"rules": RULES, "seen": 1}


def test_a_mutating_webhook_changes_only_the_edit(event_injector, registry):
    cls = route_class(registry)

    @opkit.mutate(cls, registry=registry)
    def mutate(spec: Spec, patch):
        spec.rules[0].weight = 5
        patch.spec = spec

    op = event_injector(registry)
    route = op.add(cls, "web", spec={"host": "a", "tls": True, "rules": RULES})
    assert op.get(route).spec == {"host": "a", "tls": True, "rules": EDITED}


@pytest.mark.parametrize(
    "send",
    [
        lambda cluster, child: cluster.create(child),
        lambda cluster, child: cluster.apply(child),
        lambda cluster, child: cluster.sync([child]),
        lambda cluster, child: cluster.sync([opkit.retain(opkit.create_only(child))]),
    ],
)
def test_a_built_instance_is_a_manifest(event_injector, registry, send):
    def act(route, patch, cluster):
        child = type(route)(metadata={"name": "child"}, spec=Spec(host="a"))
        child.spec.host = "b"
        child.labels["app"] = "web"
        return send(cluster, child)

    op, _ = run_once(event_injector, registry, act)
    child = op.get("httproutes", "child")
    assert (child.spec, child.meta.labels["app"]) == ({"host": "b", "mode": "ours", "rules": []}, "web")


def test_a_test_adds_a_built_instance_with_undeclared_fields(event_injector, registry):
    cls = route_class(registry)
    opkit.reconcile(cls, registry=registry)(lambda: None)
    op = event_injector(registry)
    spec = {"host": "a", "tls": True, "rules": RULES}
    route = op.add(cls(metadata={"name": "web", "namespace": "shop"}, spec=spec, status={"seen": 1}))
    stored = op.get(route)
    assert (stored.namespace, stored.spec, stored.status) == ("shop", spec, {"seen": 1})
    op.check_converges()


def test_mistakes_with_a_built_instance_are_explained(event_injector, registry):
    async def act(route, patch, cluster):
        with pytest.raises(TypeError, match="needs metadata"):
            type(route)(spec=route.spec)
        with pytest.raises(TypeError, match="no field 'spek'"):
            rebuilt(route, spek=1)
        with pytest.raises(ValueError, match=r"spec\.host: Field required"):
            rebuilt(route, spec={})
        with pytest.raises(TypeError, match="would erase the fields"):
            await cluster.replace(rebuilt(route, spec=route.spec))

    run_once(event_injector, registry, act)


class Tree(pydantic.BaseModel):
    value: float | list[str] | None = None
    children: list[Tree] = []


def test_types_need_no_structural_schema_and_kinds_may_be_built_in(event_injector, registry):
    @opkit.resource("trees.v1.example.org", crd=False, registry=registry)
    class Forest(opkit.Object):
        spec: Tree

    @opkit.resource("v1", "configmaps", crd=False, registry=registry)
    class Settings(opkit.Object):
        data: dict[str, str]

    @opkit.reconcile(Forest, registry=registry, owns=[Settings])
    async def reconcile(spec: Tree, patch, cluster):
        spec.children[0].value = ["a"]
        patch.spec = spec
        await cluster.sync([Settings(metadata={"name": "oak"}, data={"a": "b"})])

    op = event_injector(registry)
    tree = op.add(Forest, "oak", spec={"children": [{"age": 3}]})
    op.drain()
    assert op.get(tree).spec == {"children": [{"age": 3, "value": ["a"]}]}
    assert op.get("configmaps", "oak")["data"] == {"a": "b"}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"crd": None}, "the same crd="),
        ({"crd": True}, "the same crd="),
        ({"crd": "no"}, "crd must be"),
        ({"deprecated": True}, "deprecated= only changes a generated CRD"),
        ({"namespaced": False}, "differ in namespaced"),
    ],
)
def test_contradicting_options_are_rejected(registry, options, message):
    opkit.reconcile(route_class(registry), registry=registry)(lambda: None)
    route_class(registry, "v2", **options)
    with pytest.raises(opkit.RegistrationError, match=message):
        registry.compile()


def test_versions_can_be_converted(event_injector, registry):
    old = route_class(registry)
    new = route_class(registry, "v2")

    @opkit.convert(from_=old, to=new, registry=registry)
    def upgrade(body):
        return {"spec": {"host": body.spec["host"].upper()}}

    @opkit.convert(from_=new, to=old, registry=registry)
    def downgrade(body):
        return {"spec": {"host": body.spec["host"].lower()}}

    op = event_injector(registry)
    op.add(old, "web", spec={"host": "a"})
    assert op.get(new, "web").spec == {"host": "A"}


@pytest.mark.parametrize(("exists", "error"), [(False, opkit.NotFound), (True, opkit.Forbidden)])
def test_a_role_for_only_the_status_still_shows_a_deleted_object(event_injector, registry, exists, error):
    @opkit.reconcile("proxies.v1.example.com", owns=["routes.v1.example.org"], registry=registry)
    async def reconcile(cluster):
        await cluster.patch_status("routes.v1.example.org", "cart", None, {"accepted": True})

    op = event_injector(registry)
    if exists:
        op.add("routes", "cart")
    op.fail("patch", "routes", "status").once(404)
    op.fail("patch", "routes").once(403)
    op.add("proxies", "edge")
    op.advance(0.01)
    assert type(op.calls()[0].error) is error
