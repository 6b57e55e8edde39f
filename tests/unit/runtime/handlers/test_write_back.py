"""Test that what a handler has not edited in a model is written back as it was read."""

import asyncio
import copy
import dataclasses
import datetime
import gc
import random
import sys
import weakref
from typing import Annotated, NotRequired, TypedDict

import pydantic
import pytest
from pydantic import BaseModel

import opkit
from opkit.schema import Quantity
from tests.support.sizes import SEED

pytestmark = pytest.mark.rule("18.5")

APPS = "apps.v1.example.com"
TIMES = ["2030-01-01T00:00:00+00:00", "2030-01-01T00:00:00.5Z", "2030-01-01T02:00:00.000+02:00"]


class Port(BaseModel):
    number: int
    protocol: str = "TCP"


class Member(BaseModel):
    name: str
    number: int = 0
    since: datetime.datetime | None = None
    limits: dict[str, Quantity] = {}
    ports: list[Port] = []
    named: dict[str, Port] = {}


class Group(BaseModel):
    members: list[Member] = []


@dataclasses.dataclass(slots=True)
class DataPort:
    number: int
    protocol: str = "TCP"


@dataclasses.dataclass
class DataMember:
    name: str
    number: int = 0
    since: datetime.datetime | None = None
    limits: dict[str, Quantity] = dataclasses.field(default_factory=dict)
    ports: list[DataPort] = dataclasses.field(default_factory=list)
    named: dict[str, DataPort] = dataclasses.field(default_factory=dict)


@dataclasses.dataclass
class DataGroup:
    members: list[DataMember] = dataclasses.field(default_factory=list)


class DictPort(TypedDict):
    number: int
    protocol: NotRequired[str]


class DictMember(TypedDict, total=False):
    name: str
    number: int
    since: datetime.datetime
    limits: dict[str, Quantity]
    ports: list[DictPort]
    named: dict[str, DictPort]


class DictGroup(TypedDict, total=False):
    members: list[DictMember]


def get(value, name):
    return value[name] if isinstance(value, dict) else getattr(value, name)


def put(value, name, field):
    (dict.__setitem__ if isinstance(value, dict) else setattr)(value, name, field)


ROUTES = ["assign", "inside", "mutate", "mutate inside", "status", "edit_status", "patch", "patch_status", "replace"]


@pytest.fixture
def written(registry, event_injector):
    """Return a function that stores each value in an object, edits its model once, and returns the stored results."""

    def written(route, model, edit, *values):
        part = "status" if "status" in route else "spec"

        @opkit.resource(APPS, registry=opkit.Registry())  # without a CRD, which would prune the unknown fields
        class App(opkit.Object):
            spec: model
            status: model

        async def handler(app: App, patch, cluster):
            patch.metadata.labels["edited"] = "true"
            if route == "replace":
                app = await cluster.get(App, app.name)
            value = patch.edit_status(model) if route == "edit_status" else getattr(app, part)
            edit(value, int(app.name))
            if "inside" in route:
                patch.spec["members"] = get(value, "members")
            elif route == "patch":
                await cluster.patch(APPS, app.name, None, {"spec": value})
            elif route == "patch_status":
                await cluster.patch_status(APPS, app.name, None, value)
            elif route == "replace":
                await cluster.replace({**app.body, "spec": value})
            elif route != "edit_status":
                setattr(patch, part, value)

        decorator = opkit.mutate if "mutate" in route else opkit.reconcile
        decorator(APPS, when=lambda body: not body.labels, registry=registry)(handler)
        op = event_injector(registry)
        apps = [op.add(APPS, str(index), **{part: value}) for index, value in enumerate(values)]
        op.drain()
        assert [call.error for call in op.calls() if call.error] == []
        return [op.get(app)[part] for app in apps]

    return written


def random_group(rng):
    def port():
        return {"number": rng.randrange(2), "unknown": rng.random()}

    def member():
        optional = {"number": 0, "since": rng.choice(TIMES), "unknown": {"id": rng.random()}}
        return {
            "name": rng.choice("ab"),
            "limits": {"cpu": rng.choice([2, "2"])},
            "ports": [port() for _ in range(3)],
            "named": {"web": port()},
            **{key: value for key, value in optional.items() if rng.random() < 0.6},
        }

    return {"members": [member() for _ in range(4)], "unknown": 1}


def edit_randomly(group, index):
    """Make the same edits in a model as in its JSON."""
    rng = random.Random(f"{SEED} {index}")
    members = get(group, "members")
    for step in range(rng.randrange(4)):
        member = rng.choice(members)
        ports = get(member, "ports")
        items = rng.choice([members, ports])
        match rng.choice(["edit", "rename", "shuffle", "remove", "move", "insert", "map"]):
            case "edit":
                put(rng.choice(items), "number", 10 + step)
            case "rename":
                put(member, "name", rng.choice("abc"))
            case "shuffle":
                rng.shuffle(items)
            case "remove":
                del items[rng.randrange(len(items))]
            case "move":
                get(rng.choice(members), "ports").append(ports.pop(0))
            case "insert":
                ports.insert(0, type(ports[0])(number=20 + step, protocol="UDP"))
                break  # with a later removal, a webhook could not tell it from a copy
            case "map":
                get(member, "limits")["memory"] = Quantity("1Gi")
                put(get(member, "named")["web"], "number", 30)
        if len(ports) < 3:
            break
    put(members[0], "number", 40)


@pytest.mark.parametrize("model", [Group, DataGroup, DictGroup])
@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.full(keep=6)
def test_editing_a_model_has_the_same_result_as_editing_its_json(written, route, model):
    rng = random.Random(f"{SEED} {route} {model.__name__}")
    groups = [random_group(rng) for _ in range(8)]
    results = written(route, model, edit_randomly, *copy.deepcopy(groups))
    for index, group in enumerate(groups):
        edit_randomly(group, index)
        if model is not DictGroup and ("inside" in route or "patch" in route):
            add_defaults(group)
    assert results == groups


def add_defaults(group):
    for member in group["members"]:
        member.setdefault("number", 0)
        for port in (*member["ports"], *member["named"].values()):
            port.setdefault("protocol", "TCP")


@pytest.mark.parametrize("is_dumped", [False, True])
def test_a_webhook_can_store_defaults_and_normalized_values(registry, event_injector, is_dumped):
    class Host(BaseModel):
        name: Annotated[str, pydantic.AfterValidator(str.lower)]
        port: int = 80

    class Hosts(BaseModel):
        hosts: list[Host]

    @opkit.mutate(APPS, registry=registry)
    def normalize(spec: Hosts, patch):
        patch.spec["hosts"] = spec.model_dump()["hosts"] if is_dumped else spec.hosts

    op = event_injector(registry)
    app = op.add(APPS, "a", spec={"hosts": [{"name": "Shop", "unknown": 1}]})
    assert op.get(app).spec == {"hosts": [{"name": "shop", "port": 80, "unknown": 1}]}


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.full(keep=2)
def test_kubernetes_models_keep_their_quantities_and_unknown_fields(written, route):
    k8s = pytest.importorskip("kubernetes", minversion="37").client

    class Containers(BaseModel):
        members: list[k8s.V1Container] = []

    def edit(spec, _):
        spec.members[0].image = "app:1"

    rest = {"resources": {"limits": {"cpu": 2}, "unknown": 1}, "readinessProbe": {"httpGet": {"port": "80"}}}
    first, second = ({"name": name, **rest} for name in "ab")
    (result,) = written(route, Containers, edit, {"members": [first, second]})
    assert result["members"] == [first | {"image": "app:1"}, second]


def members(names):
    return [{"name": name, "since": TIMES[0], "ports": [{"number": 1, "owner": name}], "owner": name} for name in names]


NEW = {"number": 1, "limits": {}, "ports": [], "named": {}}


@pytest.mark.parametrize("route", ["assign", "status", "edit_status", "mutate"])
@pytest.mark.parametrize("model", [Group, DataGroup, DictGroup])
@pytest.mark.full(keep=5)
def test_edited_copies_replace_their_originals(written, route, model):
    def edit(group, _):
        put(group, "members", copy.deepcopy(get(group, "members"))[:0:-1])
        put(get(group, "members")[0], "number", 1)

    (result,) = written(route, model, edit, {"members": members("abc")})
    assert result["members"] == [members("c")[0] | {"number": 1}, *members("b")]


@pytest.mark.parametrize(
    ("edit", "expected"),
    [
        (lambda old: [*old, Member(name="c", number=1)], [*members("ab"), {"name": "c", **NEW}]),
        (lambda old: [Member(name="a", number=1), old[1]], [{"name": "a", **NEW}, *members("b")]),
        (lambda old: [old[0].model_copy(update={"name": "b"})], [members("a")[0] | {"name": "b"}]),
        (lambda old: [old[0].model_copy(update={"number": 0})], [members("a")[0] | {"number": 0}]),
    ],
    ids=["appended", "new with an old name", "renamed copy", "assigned default"],
)
def test_an_item_has_only_its_own_unknown_fields(written, edit, expected):
    def assign(group, _):
        group.members = edit(group.members)

    assert written("edit_status", Group, assign, {"members": members("ab")}) == [{"members": expected}]


@pytest.mark.parametrize("hook", [pydantic.AfterValidator, pydantic.PlainSerializer])
def test_items_that_the_model_sorts_keep_their_own_fields(written, hook):
    class Sorted(BaseModel):
        members: Annotated[list[Member], hook(lambda items: sorted(items, key=lambda item: item.name))] = []

    def edit(group, _):
        group.members = [member for member in group.members if member.name != "b"]

    assert written("assign", Sorted, edit, {"members": members("cab")}) == [{"members": members("ac")}]


def test_an_item_without_a_required_field_gains_no_defaults(written):
    def append(group, _):
        group.members.append(Member(name="a", number=1))

    (result,) = written("edit_status", Group, append, {"members": [{"controller": "theirs"}]})
    assert result["members"] == [{"controller": "theirs"}, {"name": "a", **NEW}]


def test_a_model_in_another_place_has_its_defaults_and_no_unknown_fields(registry, event_injector):
    @opkit.reconcile(APPS, registry=registry)
    def reconcile(spec: Group, status: Group, patch):
        patch.status["ports"] = spec.members[0].ports

    op = event_injector(registry)
    app = op.add(APPS, "a", spec={"members": members("a")})
    op.drain()
    assert op.get(app).status == {"ports": [{"number": 1, "protocol": "TCP"}]}


def test_a_conversion_keeps_the_items_that_it_moves(registry, event_injector):
    class Team(BaseModel):
        players: list[Member] = []

    @opkit.convert("apps.example.com", from_="v1", to="v2", registry=registry)
    def up(spec: Group):
        return {"spec": Team(players=spec.members)}

    @opkit.convert("apps.example.com", from_="v2", to="v1", registry=registry)
    def down(spec: Team):
        return {"spec": {"members": spec.players}}

    op = event_injector(registry)
    op.add(APPS, "a", spec={"members": members("ab")})
    assert op.get("apps.v2.example.com", "a").spec == {"players": members("ab")}
    assert op.get(APPS, "a").spec == {"members": members("ab")}


def test_a_replaced_built_in_object_changes_only_in_the_edited_field(registry, event_injector):
    k8s = pytest.importorskip("kubernetes", minversion="37").client

    @opkit.reconcile(APPS, registry=registry)
    async def reconcile(cluster):
        deployment = await cluster.get(k8s.V1Deployment, "a")
        deployment.spec.replicas = 5
        await cluster.replace(deployment)

    container = {"name": "a", "image": "a:1", "resources": {"limits": {"cpu": 2}}}
    template = {"metadata": {"labels": {"app": "a"}}, "spec": {"containers": [container]}}
    op = event_injector(registry)
    child = op.add("deployments.apps", "a", spec={"selector": {"matchLabels": {"app": "a"}}, "template": template})
    before = op.get(child).spec
    op.add(APPS, "a")
    op.drain()
    assert op.get(child).spec == before | {"replicas": 5}


def test_a_task_that_outlives_its_run_accumulates_no_models(registry, event_injector):
    @opkit.resource(APPS, registry=registry)
    class App(opkit.Object):
        spec: Port

    tasks = []
    models = []

    async def keep_reading(cluster):
        for _ in range(5):
            await asyncio.sleep(1)
            models.append(weakref.ref((await cluster.get(App, "a")).spec))

    @opkit.reconcile(App, registry=registry)
    async def reconcile(cluster):
        tasks.append(asyncio.create_task(keep_reading(cluster)))

    op = event_injector(registry)
    op.add(APPS, "a", spec={"number": 1})
    op.advance(3.5)
    gc.collect()
    assert [model() for model in models] == [None] * 3
    op.advance(2)


def test_the_work_of_matching_grows_linearly():
    def calls(length):
        stored = [{"name": "same", "number": number, "owner": number} for number in range(length)]
        patch = opkit.Patch(stored={"spec": {"members": stored}})
        group = DataGroup([DataMember("same", number, limits={"cpu": "1"}) for number in reversed(range(length))])
        events = []
        previous = sys.getprofile()
        sys.setprofile(lambda frame, event, argument: events.append(event))
        try:
            patch.spec = group
        finally:
            sys.setprofile(previous)
        assert patch.spec["members"] == [member | {"limits": {"cpu": "1"}} for member in reversed(stored)]
        return len(events)

    calls(2)  # builds the schemas
    assert calls(200) < 4.5 * calls(50)
