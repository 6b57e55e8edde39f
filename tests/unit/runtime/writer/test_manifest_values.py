"""Test `None`, subclasses of plain values, and unparsable values in the manifests of handlers."""

import collections
import enum

import pydantic
import pytest

import opkit
from opkit._apiserver.writes.options import Options
from opkit.schema import Quantity
from tests.support import manifest_checks
from tests.support.drift_cases import deployment, manifest, put
from tests.support.internals import ProcessConnection
from tests.support.manifest_checks import GEARS, container, gear, plural

APPS = "apps.v1.example.com"
APP = ("apps", "a")
CRD = ("customresourcedefinitions", "gears.example.com")


class Scene(manifest_checks.Scene):
    def __init__(self, registry, event_injector):
        super().__init__(registry, APPS)
        self.op = event_injector(registry)
        self.op.modify(CRD, {"spec": {"versions": GEARS["spec"]["versions"]}})
        self.op.add(*APP)
        self.op.drain()

    def reconcile(self):
        self.op.trigger(APP)
        self.op.drain()

    def edit(self, child, operations):
        store = self.op.store
        store.patch(store.endpoint_of(child), "web", "default", operations, "json", Options("kubectl-edit"))
        self.op.drain()

    def stored(self, child):
        return self.op.get(plural(child), "web")

    def requests(self):
        return len(self.op.writes())


@pytest.fixture
def scene(registry, event_injector):
    return Scene(registry, event_injector)


class TestUnparsable(manifest_checks.UnparsableChecks):
    def test_a_failure_of_the_server_is_not_invalid(self, scene):
        scene.op.fail("apply").times(1, status=500)
        with pytest.raises(opkit.ApiError) as caught:
            scene.write(deployment())
        assert (type(caught.value), caught.value.status) == (opkit.ApiError, 500)


class TestNone(manifest_checks.NoneChecks):
    def test_a_schema_is_requested_again_only_for_a_write(self, scene, monkeypatch):
        requested = []
        original = ProcessConnection.schema
        monkeypatch.setattr(ProcessConnection, "schema", lambda *args: requested.append(1) or original(*args))
        scene.write(gear(name="a", mode=None))
        scene.edit(gear(), [put("/spec/mode", "slow")])
        scene.op.advance(3600)
        assert scene.is_skipped(gear(name="a", mode=None)) and len(requested) == 1
        versions = scene.op.get(*CRD).spec["versions"]
        versions[0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["name"]["nullable"] = True
        scene.op.modify(CRD, {"spec": {"versions": versions}})
        assert scene.write(gear(name=None, mode=None))["spec"] == {"name": None, "mode": "slow"}

    def test_without_a_schema_the_rejected_nulls_are_omitted(self, scene, monkeypatch, caplog):
        async def forbidden(self, resource):
            raise opkit.Forbidden

        monkeypatch.setattr(ProcessConnection, "schema", forbidden)
        child = gear(name=None, maybe=None, teeth=[{"name": "a", "shape": None}, None])
        assert scene.write(child)["spec"] == {"mode": "fast", "maybe": None, "teeth": [{"name": "a"}]}
        assert scene.is_skipped(child) and "WARNING" not in caplog.text

    def test_a_free_form_field_of_a_built_in_kind_keeps_null(self, scene):
        child = manifest("apps/v1", "ControllerRevision", revision=1, data={"a": None})
        assert scene.write(child, "create")["data"] == {"a": None}

    def test_none_clears_a_field_that_a_webhook_objects_to(self, registry, event_injector):
        @opkit.validate("deployments.v1.apps", registry=registry)
        def validate(spec):
            if spec.get("paused") and spec.get("minReadySeconds"):
                raise opkit.Denied("set only one")

        scene = Scene(registry, event_injector)
        scene.write(deployment())
        scene.op.modify(("deployments", "web"), {"spec": {"paused": True}})
        assert "paused" not in scene.write(deployment({"paused": None, "minReadySeconds": 5}))["spec"]

    def test_a_blocking_handler_omits_none(self, registry, event_injector):
        @opkit.reconcile(APPS, owns=["configmaps"], registry=registry)
        def reconcile(cluster):
            cluster.sync([manifest("v1", "ConfigMap", data={"a": "1", "b": None})])

        op = event_injector(registry)
        op.add(*APP)
        op.drain()
        assert op.get("configmaps", "web")["data"] == {"a": "1"}


Text = enum.Enum("Text", {"CPU": "cpu", "HALF": "0.5"}, type=str)
Plain = enum.Enum("Plain", {"CPU": "cpu", "HALF": 0.5})
Count = enum.IntEnum("Count", {"TWO": 2})


class Share(float):
    pass


class Limits(pydantic.BaseModel):
    cpu: str = Quantity("0.5")


@pytest.mark.full(keep=2)
@pytest.mark.rule("7.25")
@pytest.mark.parametrize(
    "limits",
    [
        {"cpu": Quantity("0.5")},
        {Text.CPU: Text.HALF},
        {Plain.CPU: Plain.HALF},
        collections.OrderedDict(cpu=Share(0.5)),
        {"cpu": pydantic.SecretStr("0.5")},
        Limits(),
    ],
)
def test_subclasses_of_plain_values_do_not_prevent_a_skipped_apply(scene, limits):
    child = deployment({"replicas": Count.TWO}, resources={"limits": limits}, args=(pydantic.SecretStr("a"), Text.CPU))
    stored = container(scene.write(child))
    assert (stored["resources"], stored["args"]) == ({"limits": {"cpu": "500m"}}, ["a", "cpu"])
    assert scene.is_skipped(child)


@pytest.mark.full(keep=2)
@pytest.mark.parametrize("verb", ["sync", "merge"])
@pytest.mark.parametrize("wrap", [Quantity, pydantic.SecretStr])
def test_another_spelling_of_a_quantity_is_written_to_a_string_field(scene, verb, wrap):
    child = manifest("v1", "ConfigMap", data={"size": wrap("1Gi")})
    scene.write(child)
    assert scene.is_skipped(child)
    assert scene.write({**child, "data": {"size": wrap("1024Mi")}}, verb)["data"] == {"size": "1024Mi"}


def test_a_marked_secret_is_redacted_from_a_parse_error(scene):
    variable = {"name": pydantic.SecretStr("swordfish"), "value": None}
    with pytest.raises(opkit.Invalid, match="<redacted>") as caught:
        scene.write(deployment(env=[variable, variable]))
    assert "sword" not in str(vars(caught.value))
