"""Test that API servers accept the CRDs of typed classes, and validate objects as the models do."""

import datetime
import decimal
import enum
import ipaddress
import uuid
from typing import Annotated, Any, Literal

import pydantic
import pytest
from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

import opkit
from opkit import schema
from tests.support.client import eventually

from .definitions import CRDS


class Model(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)


class Tier(enum.Enum):
    GOLD = "gold"
    SILVER = "silver"


class Port(Model):
    name: str
    container_port: Annotated[int, Field(ge=1, le=65535)]
    protocol: Literal["TCP", "UDP"] = "TCP"


class Http(Model):
    kind: Literal["http"]
    path: str = "/"


class Tcp(Model):
    kind: Literal["tcp"]
    port: int


@schema.rule("self.replicas <= self.limit", message="no more replicas than the limit")
class Spec(Model):
    title: Annotated[str, Field(min_length=1, max_length=63, pattern="^[a-z]+$", description="The title.")]
    replicas: Annotated[int, Field(ge=0, le=100)] = 1
    limit: int = 10
    tier: Tier = Tier.SILVER
    other_tier: Tier | None = None
    nothing: str | None
    surge: int | str = "10%"
    labels: dict[str, str] = {}
    ports: Annotated[list[Port], schema.list_map("name")] = []
    sidecars: Annotated[list[Port], schema.atomic()] = []
    tags: set[str] = set()
    names: Annotated[
        list[Annotated[str, Field(max_length=20)]],
        Field(max_length=10),
        schema.list_set(),
        schema.rule("self.all(name, name.size() > 1)"),
    ] = []
    probe: Annotated[Http | Tcp, Field(discriminator="kind")] | None = None
    anything: Any = None
    free: dict[str, Any] = {}
    template: Annotated[dict, schema.embedded()] = {}
    when: pydantic.AwareDatetime | None = None
    day: datetime.date | None = None
    every: schema.Duration = datetime.timedelta(minutes=90)
    memory: schema.Quantity = schema.Quantity("1Gi")
    address: ipaddress.IPv4Address | None = None
    network: ipaddress.IPv4Network | None = None
    token: uuid.UUID | None = None
    url: pydantic.AnyUrl | None = None
    secret: pydantic.SecretStr | None = None
    price: decimal.Decimal | None = None
    ratio: Annotated[float, Field(gt=0, lt=1)] = 0.5


class Status(Model):
    ready_replicas: int = 0
    selector: str | None = None
    conditions: Annotated[list[opkit.Condition], schema.conditions()] = []


# A separate group, so that its versions do not show in the discovery tests.
GROUP = "typed.opkit.dev"
REGISTRY = opkit.Registry()


@opkit.resource(
    GROUP, "v1alpha1", "typeds", kind="Typed", storage=False, deprecated="use v1", categories=["all"], registry=REGISTRY
)
class Older(opkit.Object):
    spec: Model


@opkit.resource(
    GROUP,
    "v1",
    "typeds",
    categories=["all"],
    registry=REGISTRY,
    columns=[opkit.column("Ready", ".status.readyReplicas", type="integer")],
    scale=opkit.scale(".spec.replicas", ".status.readyReplicas", ".status.selector"),
)
class Typed(opkit.Object):
    """Something typed."""

    spec: Spec
    status: Status | None = None


@pytest.fixture(scope="package")
def typeds(api):
    """Create the CRD of the typed resource and return its collection path."""
    opkit.reconcile(Typed, registry=(registry := opkit.Registry()))(lambda: None)
    opkit.reconcile(Older, registry=registry)(lambda: None)
    (body,) = registry.compile().definitions
    api.post(CRDS, body).ok(201)
    path = f"/apis/{GROUP}/v1/namespaces/default/typeds"
    eventually(lambda: api.get(path).status == 200)
    return path


def judged(api, path, spec):
    body = {"apiVersion": f"{GROUP}/v1", "kind": "Typed", "metadata": {"generateName": "it-"}, "spec": spec}
    return api.post(path, body, dryRun="All")


GOOD = {"title": "shop", "nothing": None}


def test_server_defaults_match_the_model(api, typeds):
    stored = judged(api, typeds, GOOD).ok(201)["spec"]
    assert stored == {
        "title": "shop",
        "nothing": None,
        "replicas": 1,
        "limit": 10,
        "tier": "silver",
        "surge": "10%",
        "labels": {},
        "ports": [],
        "sidecars": [],
        "tags": [],
        "names": [],
        "free": {},
        "every": "1h30m",
        "memory": "1Gi",
        "ratio": 0.5,
    }
    assert Spec(**stored) == Spec(**GOOD)


@pytest.mark.parametrize(
    "fields",
    [
        {"ports": [{"name": "a", "containerPort": 1}, {"name": "b", "containerPort": 1}]},
        {"probe": {"kind": "http"}},
        {"probe": {"kind": "tcp", "port": 80}},
        {"otherTier": None, "token": None},
        {"surge": 5, "anything": [1, {"a": None}], "free": {"a": {"b": 1}}},
        {"when": "2030-01-02T03:04:05Z", "day": "2030-01-02", "every": "5m", "memory": 5, "price": "1.50"},
        {"address": "10.0.0.1", "network": "10.0.0.0/8", "url": "https://example.com/a", "secret": "x"},
        {"token": "6e2e02f9-0000-4000-8000-000000000000", "names": ["ab", "cd"]},
    ],
)
def test_server_accepts_what_the_model_accepts(api, typeds, fields):
    Spec(**GOOD, **fields)
    judged(api, typeds, {**GOOD, **fields}).ok(201)


@pytest.mark.parametrize(
    "fields",
    [
        {"title": "Shop"},
        {"replicas": 101},
        {"tier": "bronze"},
        {"ports": [{"name": "a"}]},
        {"probe": {"kind": "tcp"}},
        {"probe": {"kind": "udp"}},
        {"address": "10.0.0.1000"},
        {"token": "mine"},
        {"ratio": 1},
        {"surge": []},
        {"memory": "much"},
        {"when": "soon"},
    ],
)
def test_server_rejects_what_the_model_rejects(api, typeds, fields):
    with pytest.raises(pydantic.ValidationError):
        Spec(**{**GOOD, **fields})
    assert judged(api, typeds, {**GOOD, **fields}).status == 422


@pytest.mark.kube_version("==1.37")
@pytest.mark.parametrize(
    ("fields", "message"),
    [({"replicas": 11}, "no more replicas than the limit"), ({"names": ["a"]}, "failed rule: self.all(name")],
)
def test_cel_rules_are_enforced(api, typeds, fields, message):
    """This needs Kubernetes 1.25 or later."""
    answer = judged(api, typeds, {**GOOD, **fields})
    assert answer.status == 422 and message in answer.body["message"]
