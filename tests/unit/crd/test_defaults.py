"""Test which default factories and secrets become defaults in a CRD."""

import dataclasses
import datetime
import enum
import functools
import itertools
import os
import socket
import uuid

import pydantic
import pytest
from pydantic import BaseModel, Field, SecretBytes, SecretStr

from opkit._crd.schemas.json_schemas import json_schema
from opkit._crd.schemas.structural import StructuralSchema

PORTS = [80, 443]
NUMBERS = itertools.count()
IMAGE = "set by a startup handler"
TOKEN = SecretStr("change-me")


class Tier(enum.StrEnum):
    GOLD = "gold"


class Backup(BaseModel):
    enabled: bool = True
    days: list[int] = Field(default_factory=lambda: [1])


@dataclasses.dataclass
class Limits:
    cpu: int = 1


class Stamped(BaseModel):
    metadata: datetime.date = Field(default_factory=datetime.date.today)


class Login(BaseModel):
    password: SecretStr = SecretStr("change-me")


def imports_today():
    import datetime as module

    return module.date.today()


def schema_of(annotation, default):
    model = pydantic.create_model("Spec", field=(annotation, default), other=(annotation, ...))
    return StructuralSchema(json_schema(model), "Spec").schema["properties"]["field"]


@pytest.mark.parametrize(
    ("annotation", "factory", "default"),
    [
        (list[str], list, []),
        (dict[str, str], dict[str, str], {}),
        (Backup, Backup, {"enabled": True, "days": [1]}),
        (list[Backup], lambda: [Backup(enabled=False)], [{"enabled": False, "days": [1]}]),
        (Backup, functools.partial(Backup, days=[]), {"enabled": True, "days": []}),
        (Limits, Limits, {"cpu": 1}),
        (Tier, lambda: Tier.GOLD, "gold"),
        (set[str], lambda: {"b", "a"}, ["a", "b"]),
    ],
)
def test_a_constant_factory_is_a_default(annotation, factory, default):
    assert schema_of(annotation, Field(default_factory=factory))["default"] == default


@pytest.mark.parametrize(
    ("annotation", "factory"),
    [
        (uuid.UUID, uuid.uuid4),
        (str, lambda: str(uuid.uuid4())),
        (pydantic.AwareDatetime, lambda: datetime.datetime.now(datetime.UTC).replace(microsecond=0)),
        (datetime.date, datetime.date.today),
        (datetime.date, imports_today),
        (list[str], lambda: [socket.gethostname() for _ in range(1)]),
        (str, lambda: os.environ.get("IMAGE", "nginx")),
        (int, lambda: next(NUMBERS)),
        (list[int], lambda: PORTS.copy()),
        (str, lambda: IMAGE),
        (str, lambda: TOKEN.get_secret_value()),
        (Stamped, Stamped),
        (int, lambda data: data["other"]),
        (int, lambda: 1 // 0),
        (pydantic.conlist(str, min_length=1), list),
    ],
)
def test_a_varying_or_invalid_factory_is_no_default(annotation, factory):
    assert "default" not in schema_of(annotation, Field(default_factory=factory))


@pytest.mark.parametrize(
    ("annotation", "default"),
    [
        (SecretStr, SecretStr("change-me")),
        (SecretBytes, SecretBytes(b"change-me")),
        (list[SecretStr], [SecretStr("change-me")]),
        (SecretStr, Field(default_factory=lambda: SecretStr("change-me"))),
        (SecretStr, "change-me"),
        (SecretStr | None, Field(default_factory=lambda: "change-me")),
        (dict[str, SecretStr], {"a": "change-me"}),
        (Login, {"password": "change-me"}),
        (Login, Login()),
        (Login, Field(default_factory=Login)),
    ],
)
def test_neither_a_secret_nor_its_mask_is_a_default(annotation, default):
    assert "'default'" not in str(schema_of(annotation, default))
