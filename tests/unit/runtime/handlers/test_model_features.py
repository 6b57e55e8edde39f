"""Test strict models and secrets in the whole runtime."""

import datetime
import enum
import uuid
from typing import Annotated

import pydantic
import pytest
from pydantic import BaseModel, ConfigDict, Field, SecretBytes, SecretStr

import opkit


class Tier(enum.Enum):
    GOLD = "gold"


class Strict(BaseModel):
    model_config = ConfigDict(strict=True)
    tier: Tier
    at: pydantic.AwareDatetime
    id: uuid.UUID
    pair: tuple[int, int]
    tags: set[str]
    every: opkit.schema.Duration
    size: opkit.schema.Quantity
    password: SecretStr
    count: int = 1


class Outer(BaseModel):
    config: Strict


class StrictField(BaseModel):
    tier: Annotated[Tier, Field(strict=True)]


VALID = {
    "tier": "gold",
    "at": "2030-01-01T00:00:00Z",
    "id": str(uuid.UUID(int=1)),
    "pair": [1, 2],
    "tags": ["a"],
    "every": "1h",
    "size": "1Gi",
    "password": "a",
}


@pytest.mark.parametrize(("model", "given"), [(Strict, VALID), (Outer, {"config": VALID}), (StrictField, VALID)])
def test_a_strict_model_reads_an_object_as_json(webapps, model, given):
    seen = []

    def reconcile(spec: model):
        seen.append(getattr(spec, "config", spec).tier)

    op = webapps(reconcile)
    op.add("webapps", "shop", spec=given)
    op.drain()
    assert seen == [Tier.GOLD]


def test_a_strict_model_stays_strict(webapps):
    def reconcile(spec: Strict): ...

    op = webapps(reconcile)
    op.add("webapps", "shop", spec={**VALID, "count": "2"})
    op.settle()
    assert "spec.count" in op.list("events")[0]["message"]


def test_an_unchanged_strict_model_is_not_written(webapps):
    def reconcile(spec: Strict, patch):
        assert spec.every == datetime.timedelta(hours=1)
        patch.spec = spec

    op = webapps(reconcile)
    op.add("webapps", "shop", spec=VALID)
    op.drain()
    assert ([call.error for call in op.calls()], op.writes()) == ([None], [])


class Secrets(BaseModel):
    text: SecretStr = SecretStr("a")
    data: SecretBytes = SecretBytes(b"b")
    many: set[SecretStr] = {SecretStr("d"), SecretStr("c")}
    named: dict[str, SecretStr] = {"key": SecretStr("e")}
    number: pydantic.Secret[int] = pydantic.Secret[int](1)


REVEALED = {"text": "a", "data": "b", "many": ["c", "d"], "named": {"key": "e"}, "number": 1}


def test_secret_defaults_reach_the_handler_and_are_written_unmasked(registry, event_injector):
    @opkit.resource("example.com", "v1", "webapps", registry=registry)
    class WebApp(opkit.Object):
        spec: Secrets
        status: Secrets | None = None

    @opkit.reconcile(WebApp, registry=registry)
    def reconcile(spec: Secrets, patch):
        patch.status = spec

    op = event_injector(registry)
    web = op.add("webapps", "shop", spec={})
    op.drain()
    assert (op.get(web).spec, op.get(web).status) == ({}, REVEALED)


def test_secrets_in_dicts_are_written_unmasked(webapps):
    def reconcile(name, patch, cluster):
        patch.status.update(bare=SecretStr("a"), model=Secrets())
        cluster.patch("webapps", name, None, {"spec": {"bare": SecretBytes(b"b")}})
        secret = {"metadata": {"name": name}, "stringData": {"password": SecretStr("c")}}
        cluster.apply({"apiVersion": "v1", "kind": "Secret", **secret})

    op = webapps(reconcile)
    web = op.add("webapps", "shop")
    op.drain()
    assert (op.get(web).status, op.get(web).spec) == ({"bare": "a", "model": REVEALED}, {"bare": "b"})
    assert op.get("secrets", "shop")["data"] == {"password": "Yw=="}


def test_binary_secret_bytes_are_rejected_without_their_value(webapps):
    key = SecretBytes(b"\xffnobody-may-see")

    def reconcile(name, cluster):
        cluster.patch("webapps", name, None, {"spec": {"key": key}})

    op = webapps(reconcile)
    op.add("webapps", "shop")
    op.drain()
    error = op.calls()[0].error
    assert "base64" in str(error) and error.__context__ is None


def test_a_secret_that_the_server_quotes_is_redacted(event_injector, caplog):
    registry = opkit.Registry()

    @opkit.reconcile("v1", "services", registry=registry)
    async def reconcile(cluster):
        meta = {"name": "child", "labels": {"token": pydantic.SecretStr("not a label!")}}
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta})

    op = event_injector(registry)
    service = op.add("services", "one", spec={"ports": [{"port": 80}]})
    op.drain()
    shown = str((op.calls("reconcile")[0].error, op.explain(service), op.list("events"), caplog.text))
    assert "metadata.labels" in shown and "<redacted>" in shown and "not a label!" not in shown
